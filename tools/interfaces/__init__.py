"""Records the public interfaces of a release, and finds incompatible changes in later versions."""
