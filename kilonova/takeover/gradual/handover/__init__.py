"""The commands that share a cloud with Nova, hand its hosts over in both directions, and end that."""
