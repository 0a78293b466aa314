"""The switch from Nova one host at a time: the copy that follows Nova, the front, and the handovers."""
