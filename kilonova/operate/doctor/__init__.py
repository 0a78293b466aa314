"""The checks of `kilonova doctor`, one module per subject. All are read-only except `boot_test`."""
