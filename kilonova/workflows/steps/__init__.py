"""Steps, and parts of steps, that several workflows share."""
