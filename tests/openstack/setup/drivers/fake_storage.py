"""A driver for Cinder whose volumes have no data, and which accepts every connector."""

from cinder.volume import driver


def _do_nothing(self, *args, **kwargs):
    return None


class Driver(driver.VolumeDriver):
    VERSION = "1"

    check_for_setup_error = _do_nothing
    create_volume = create_cloned_volume = create_volume_from_snapshot = extend_volume = delete_volume = _do_nothing
    create_snapshot = revert_to_snapshot = delete_snapshot = copy_image_to_volume = _do_nothing
    create_export = ensure_export = remove_export = terminate_connection = _do_nothing

    def clone_image(self, *args, **kwargs):
        """Report success, so that Cinder does not download the image."""
        return None, True

    def retype(self, *args, **kwargs):
        return True

    def initialize_connection(self, volume, connector, **kwargs):
        return {"driver_volume_type": "fake", "data": {"volume_id": volume.id}}

    def get_volume_stats(self, refresh=False):
        return {
            "volume_backend_name": "fake",
            "vendor_name": "Kilonova",
            "driver_version": self.VERSION,
            "storage_protocol": "fake",
            "total_capacity_gb": "infinite",
            "free_capacity_gb": "infinite",
            "reserved_percentage": 0,
            "multiattach": True,
        }
