"""The HTTP server: uvicorn for connections, and a thread pool for WSGI applications."""
