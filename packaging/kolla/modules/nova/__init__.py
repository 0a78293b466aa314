"""The names under which kolla-ansible loads the Compute API. Only the images have this package."""
