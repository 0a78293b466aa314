"""The health checks of `kilonova doctor`, one module per topic. All are read-only except the `boot_test` modules."""
