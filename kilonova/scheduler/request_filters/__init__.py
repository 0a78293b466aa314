"""The built-in request filters. Each module defines a REQUEST_FILTER; `registry` fixes their order."""
