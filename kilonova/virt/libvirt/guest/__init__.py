"""Operations on one libvirt guest: lifecycle, power, devices and consoles."""
