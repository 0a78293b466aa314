"""The HTTP operations of the Compute API and the scheduler API: request schemas, handlers and views."""
