"""The differences from Nova's domains, as patterns for the lines of `compare.list_differences`.

Each entry is (pattern of the cases, pattern of the lines), by its reason.
"""

ALL = ".*"

ON_THE_HOST = {
    "Kilonova's own record, its version, and the time": (
        ALL,
        r". /(title|metadata/(guest|instance/(package|creationTime)))\b.*",
    ),
    "the metadata has properties as the image spells them": (
        ALL,
        r". /metadata/instance/image/properties/\S+\]=(True|true|yes)",
    ),
    "libvirt takes credentials and keys in either place": (
        ALL,
        r"(- /devices/disk\S+\]|\+ /devices/disk\S+/source)/(auth|encryption)/.*",
    ),
    "a host without the CPU model refuses the guest": ("cpu model", r". /cpu/model/@fallback=.*"),
    "the console log survives a start": (ALL, r". /devices/(serial|console)/log/@append=.*"),
    "volumes are found by their serial numbers": (ALL, r"- /devices/disk\S+/alias/@name=ua-.*"),
    "ports without a tap are found by their aliases": ("macvtap|vdpa", r"\+ /devices/interface\S+/alias/@name=ua-.*"),
    "the agent creates the tap": (ALL, r"\+ /devices/interface\S+/target/@managed=no"),
    "the agent adds the tap to the bridge": ("hybrid port", r". /devices/interface\S+/(@type=|source/@bridge=).*"),
    "Open vSwitch applies the outbound limit": ("port quota", r"- /devices/interface\S+/bandwidth/outbound/@.*"),
    "libvirt chooses the same back end": ("multiqueue", r"- /devices/interface\S+/driver/@name=.*"),
    "the agent sets the tap's MTU": ("e1000", r"- /devices/interface\S+/mtu/@size=.*"),
    "libvirt chooses the socket": ("guest agent", r"- /devices/channel\S+/source/@.*"),
    "the agent moves the state of a TPM": ("tpm", r"\+ /devices/tpm/backend/@persistent_state=yes"),
    "UEFI variables are in the guest's directory": (ALL, r"\+ /os/nvram=.*"),
    "libvirt selects the same firmware": (ALL, r"\+ /(os/firmware/feature\[enrolled-keys\]|features/smm)/@.*"),
}

IN_THE_GUEST = {
    "SMBIOS": (ALL, r". /sysinfo/system/entry\[(manufacturer|product|version)\].*"),
    "Boot order": (ALL, r"\+ /devices/disk\S+/boot/@order=1|- /os/boot\[hd\]/@dev=hd"),
    "BIOS messages": (ALL, r"\+ /os/bios/@useserial=yes"),
    "Kernel arguments": (
        "direct kernel boot",
        r". /os/cmdline=root=/dev/vda console=tty0 console=ttyS0( console=hvc0)?",
    ),
    "PCIe ports": ("q35 with default ports", r". /devices/(controller\[pci \d+\]/|.*/address/@(bus|slot)=).*"),
    "CD-ROMs on q35": ("config drive on q35", r". /devices/(controller\[scsi 0\]/|disk\[sda\]/|.*/address/@bus=).*"),
    "SCSI units": ("scsi disks|lun", r". /devices/disk\S+/address/@unit=\d"),
    "SPICE": (
        "spice",
        r". /devices/(channel\[com.redhat.spice.0\]|input\[tablet usb\]"
        r"|controller\[(usb|virtio-serial) 0\]|.*/address)/.*",
    ),
    "vhost-user": ("vhost-user", r"\+ /devices/interface\S+/mtu/@size=1442"),
    "Without KVM": (
        "emulated",
        r". /(cpu/(?!topology)|clock/timer\[hpet|features/tcg"
        r"|devices/(\S+/(driver/@cache|rom)|input\[tablet|controller\[usb)).*",
    ),
}
"""Each key names a row under "Guest hardware" in docs/compatibility/nova.md."""
