"""Code that several commands share: credentials, the state directory, processes and output."""
