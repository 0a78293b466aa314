"""Manila's dummy driver, with CephFS shares and with access lists that the hosts' `mount` (../mount) enforces.

exports/SHARE/clients has a line for each access rule: an address, or a CephFS user and its key.
While exports/SHARE/broken exists, all changes of the share's rules fail.
"""

import hashlib
import shutil
from pathlib import Path

from manila import exception
from manila.tests.share.drivers import dummy
from oslo_config import cfg


def get_directory(share):
    return Path(cfg.CONF.state_path).parents[1] / "exports" / share["share_id"]


def derive_key(rule):
    return hashlib.sha256(rule["access_id"].encode()).hexdigest() if rule["access_type"] == "cephx" else None


class Driver(dummy.DummyDriver):
    def get_share_stats(self, refresh=False):
        return super().get_share_stats(refresh) | {"storage_protocol": "NFS_CEPHFS_CIFS"}

    def create_share(self, context, share, share_server=None):
        """Return an export for administrators, and one for users. Like many drivers, it prefers neither."""
        (get_directory(share) / "data").mkdir(parents=True)
        return [
            {"path": f"{host}:/{share['share_id']}", "is_admin_only": host != "controller"}
            for host in ("admin-network.invalid", "controller")
        ]

    def delete_share(self, context, share, share_server=None):
        shutil.rmtree(get_directory(share), ignore_errors=True)

    @dummy.slow_me_down
    def update_access(self, context, share, access_rules, add_rules, delete_rules, update_rules, share_server=None):
        directory = get_directory(share)
        if (directory / "broken").exists():
            raise exception.ShareBackendException(msg="The test has broken this share.")
        lines = (f"{rule['access_to']} {derive_key(rule) or ''}".strip() for rule in access_rules)
        (directory / "clients").write_text("".join(f"{line}\n" for line in lines))
        return {rule["access_id"]: {"access_key": derive_key(rule)} for rule in access_rules if derive_key(rule)}
