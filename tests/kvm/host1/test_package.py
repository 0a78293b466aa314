"""The Debian package replaces the host's manual installation, is upgraded and is removed, while a guest runs."""

import pytest

from kilonova import __version__
from tests.kvm.guests import Guest
from tests.kvm.hosts import AGENT, AGENT_FILE, INSTANCES
from tests.kvm.packages import NEXT_REVISION, NEXT_VERSION, PACKAGE, build_next_version
from tests.openstack.access import read_manual, wait_long

PLACEMENT, PLACEMENT_FILE = "kilonova-placement", "/etc/kilonova/placement.conf"
DATABASE = "/var/lib/kilonova/placement.db"
HELPER = "/etc/apparmor.d/usr.lib.libvirt.virt-aa-helper"
INCLUDES = "/etc/apparmor.d/local/usr.lib.libvirt.virt-aa-helper /etc/apparmor.d/local/abstractions/libvirt-qemu"
SAVED = "/var/backups/kilonova"
UNITS = "systemctl list-units --plain --no-legend --state=active,activating 'kilonova-*' | cut -d ' ' -f 1"


def get_pid(host, unit):
    return int(host.run(f"systemctl show -P MainPID {unit}"))


def await_placement(host):
    invocation = f"_SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID {PLACEMENT})"
    wait_long(
        lambda: host.run(f"journalctl -q --grep ready: {invocation} || true"),
        interval=10,
        explain=lambda: host.run(f"journalctl -n 30 -u {PLACEMENT}"),
    )


def read_qemu(guest, host):
    """Return the id of the guest's QEMU process, which AppArmor must confine."""
    pid, *label = host.run(f"ps -o pid=,label= -p $(cat /run/libvirt/qemu/{guest.domain}.pid)").split()
    assert label == [f"libvirt-{guest.id}", "(enforce)"]
    return pid


def restore_manual_installation(host):
    if host.run(f"ls -d {SAVED} 2>/dev/null || true"):
        host.run(f"""dpkg --purge kilonova; rm -f {PLACEMENT_FILE} {DATABASE}*
            mv {SAVED}/kilonova /opt/; mv {SAVED}/*.service /etc/systemd/system/; rmdir {SAVED}
            ln -sf /opt/kilonova/bin/kilonova /usr/local/bin/; cd /usr/src/kilonova
            {read_manual("libvirt-hosts", "1. Install", 3)}
            systemctl daemon-reload; systemctl enable --now {AGENT}""")
        host.await_agent()


@pytest.fixture(scope="module")
def guest(project, host):
    host.copy(PACKAGE, "/srv/kilonova_this.deb")
    yield Guest.start(project, host)
    restore_manual_installation(host)


@pytest.fixture
def undisturbed_guest(guest, host):
    """The guest, whose QEMU must be the same process after the test."""
    before = read_qemu(guest, host)
    yield guest
    assert read_qemu(guest, host) == before


def test_it_is_not_installed_over_a_manual_installation(undisturbed_guest, host):
    agent = get_pid(host, AGENT)
    printed = host.run("dpkg --install /srv/kilonova_this.deb 2>&1 || echo failed")
    assert "/opt/kilonova has a manual installation" in printed
    assert printed.endswith("failed")
    assert host.run("dpkg-query -W -f '${db:Status-Status}' kilonova") == "not-installed"
    assert get_pid(host, AGENT) == agent


def test_its_trigger_is_a_conffile_of_libvirt(guest, host):
    path = host.run("dpkg-deb --info /srv/kilonova_this.deb triggers").split()[-1]
    assert path in host.run("dpkg-query -W -f '${Conffiles}' libvirt-daemon-system").split()


def test_it_replaces_a_manual_installation_and_starts_nothing_by_itself(undisturbed_guest, host):
    """The host first loses the AppArmor rules of the manual, so that those of the package are tested."""
    host.run(f"rm /etc/apparmor.d/local/kilonova-*; truncate -s 0 {INCLUDES}; apparmor_parser -r -T {HELPER}")
    install, _, start = read_manual("debian-package", "Replace a manual installation").rpartition("\n")
    assert host.run(f"cd /srv; {{ {install}\n}} >&2; echo $units") == f"{AGENT}.service"
    assert host.run(f"{UNITS}; find /etc/systemd/system -name 'kilonova-*'") == ""
    host.run(f"units={AGENT}; {start}")
    host.await_agent()
    verify = "dpkg --verify kilonova | sed '\\|^missing */usr/share/doc/|d'"  # the host's dpkg excludes documentation
    assert host.run(f"kilonova --version; {verify}") == f"kilonova {__version__}"
    assert host.run(f"systemctl show -P FragmentPath {AGENT}") == f"/lib/systemd/system/{AGENT}.service"


def test_a_guest_starts_with_its_agent_and_its_apparmor_rules(guest, host):
    before = read_qemu(guest, host)
    guest.act("reboot", {"type": "HARD"})
    assert read_qemu(guest.booted(), host) != before
    checks = host.doctor()
    results = [check["result"] for name, check in checks.items() if name.startswith("apparmor: ")]
    assert results == ["success"] * 3, checks


def test_an_upgrade_restarts_the_agent_but_no_service_that_needs_another_schema(undisturbed_guest, host, tmp_path):
    host.run(f"""install -m 0640 -g kilonova /usr/share/kilonova/examples/config/placement.conf {PLACEMENT_FILE}
        sed -i 's|^connection = .*|connection = sqlite:///{DATABASE}|' {PLACEMENT_FILE}
        systemctl enable --now {PLACEMENT}""")
    host.copy(build_next_version(tmp_path), "/srv/next.deb")
    await_placement(host)
    read_files = f"ls -l {AGENT_FILE} {PLACEMENT_FILE}; cat {AGENT_FILE} {PLACEMENT_FILE} {INCLUDES}"
    agent, placement, files = get_pid(host, AGENT), get_pid(host, PLACEMENT), host.run(read_files)

    printed = host.run("apt-get install /srv/next.deb 2>&1")

    assert "Database placement: older: run `kilonova db sync`" in printed
    assert get_pid(host, PLACEMENT) == placement
    assert get_pid(host, AGENT) not in (0, agent)
    assert host.run(UNITS).split() == [f"{AGENT}.service", f"{PLACEMENT}.service"]
    assert host.run(read_files) == files
    host.await_agent()
    assert host.run("kilonova --version") == f"kilonova {NEXT_VERSION}"
    asked = "query_kernel('virt-aa-helper', Path('/srv/next/_base/image'))"
    imports = "from kilonova.operate.doctor.host.apparmor_policy import Path, query_kernel"
    assert host.run(f'/opt/kilonova/bin/python -c "{imports}; print({asked})"') == "True"


def test_the_commands_of_the_manual_finish_the_upgrade(undisturbed_guest, host):
    placement = get_pid(host, PLACEMENT)
    commands = read_manual("debian-package", "Upgrade").replace(" --config-file /etc/kilonova/kilonova.conf", "")
    printed = host.run(f"exec 2>&1; {commands}")
    assert f"to {NEXT_REVISION}" in printed
    assert printed.index(f"Restarting {PLACEMENT}") < printed.index(f"Restarting {AGENT}")
    assert get_pid(host, PLACEMENT) not in (0, placement)
    await_placement(host)
    host.await_agent()
    undisturbed_guest.act("pause", then="PAUSED")
    undisturbed_guest.act("unpause")


def test_removal_stops_the_services(undisturbed_guest, host):
    host.run("apt-get remove kilonova")
    assert host.run(f"{UNITS}; ls -A /opt; ps -e -o args= | grep '/opt/[k]ilonova' || true") == ""


def test_a_purge_keeps_disks_databases_and_configuration(undisturbed_guest, host):
    list_kept = f"find {INSTANCES} {DATABASE} {AGENT_FILE} -printf '%p %i %u %g %m\\n' | sort"
    kept = host.run(list_kept)
    assert f"{undisturbed_guest.id}/disk " in kept
    host.run("apt-get purge kilonova")
    assert host.run(list_kept) == kept
    assert host.run("ls -A /opt") == ""
    assert host.run(f"cat {INCLUDES}; find /etc/apparmor.d /etc/systemd /etc/logrotate.d -name 'kilonova*'") == ""
    host.run(f"apparmor_parser --skip-kernel-load --skip-cache {HELPER}")


def test_a_manual_installation_takes_the_guest_back(undisturbed_guest, host):
    restore_manual_installation(host)
    undisturbed_guest.act("pause", then="PAUSED")
    undisturbed_guest.act("unpause")
