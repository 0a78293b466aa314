"""The checks of `kilonova doctor`, a module for each subject. They change nothing, except those of `trial_server`."""
