"""The image service of commands that run without one."""


class ProtectedImages:
    """Every image exists, and Kilonova has protected it. unprotected: those that were changed since."""

    def __init__(self):
        self.unprotected = set()

    def show(self, image):
        return {"protected": True, "protected_while_shelved": image}

    def update(self, image, changes, remove):
        assert (changes, remove) == ({"protected": False}, ["protected_while_shelved"])
        self.unprotected.add(image)


SHELVED_IMAGES = (
    "SELECT value FROM instance_system_metadata JOIN instances ON uuid = instance_uuid WHERE instances.deleted = 0 AND"
    " instance_system_metadata.deleted = 0 AND instance_system_metadata.key = 'shelved_image_id' AND value <> ''"
)
"""The statement that lists the images of shelved servers in a cell of Nova."""
