"""Cinder's LVM driver with a target for NVMe/TCP that writes the kernel's configfs on the storage server.

Cinder's own target does that through nvmetcli, which is neither in Debian nor on PyPI.
"""

from cinder import utils
from cinder.volume.drivers import lvm
from cinder.volume.targets import nvmeof

EXPORT = """
cd /sys/kernel/config/nvmet
[ ! -e ports/1/subsystems/{nqn} ] || exit 0
mkdir -p ports/1 subsystems/{nqn}/namespaces/{namespace}
if [ -z "$(ls ports/1/subsystems)" ]; then
    (cd ports/1; echo ipv4 >addr_adrfam; echo tcp >addr_trtype; echo {address} >addr_traddr; echo {port} >addr_trsvcid)
fi
echo 1 >subsystems/{nqn}/attr_allow_any_host
(cd subsystems/{nqn}/namespaces/{namespace}; printf {path} >device_path; echo {uuid} >device_uuid; echo 1 >enable)
ln -s $PWD/subsystems/{nqn} ports/1/subsystems/
"""
REMOVE = """
cd /sys/kernel/config/nvmet
rm -f ports/1/subsystems/{nqn}
[ ! -e subsystems/{nqn} ] || rmdir subsystems/{nqn}/namespaces/* subsystems/{nqn}
"""


def _run(script, **values):
    utils.execute("on-storage", "sh", "-ec", script.format(**values))


def _nqn(volume_id):
    return f"nqn.2010-10.org.openstack.{volume_id}"


class Target(nvmeof.NVMeOF):
    def _get_nvme_uuid(self, volume):
        return volume.id

    def create_export(self, context, volume, volume_path):
        nqn, namespace, port = _nqn(volume.id), self.nvmet_ns_id, self.target_port
        _run(
            EXPORT,
            nqn=nqn,
            namespace=namespace,
            address=self.target_ips[0],
            port=port,
            path=volume_path,
            uuid=volume.id,
        )
        return {"location": self.get_nvmeof_location(nqn, self.target_ips, port, "tcp", namespace), "auth": ""}

    def remove_export(self, context, volume):
        _run(REMOVE, nqn=_nqn(volume.id))


class Driver(lvm.LVMVolumeDriver):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.target_driver = Target(configuration=self.configuration, executor=self._execute)
        self.protocol = self.target_driver.protocol
