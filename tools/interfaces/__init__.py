"""Records the interfaces of a release, and finds what a later version has removed from them or changed."""
