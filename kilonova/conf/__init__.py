"""The oslo.config options of all services, one module per option group, and the code that loads them."""
