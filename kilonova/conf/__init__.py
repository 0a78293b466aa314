"""The oslo.config options of all services, the code that loads them, and the formats of other files."""
