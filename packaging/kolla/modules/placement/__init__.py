"""The name under which kolla-ansible loads Placement. Only the images have this package."""
