"""The request handlers of the Placement API."""
