"""The workflows that the conductor runs (create, delete, resize and others), and their engine."""
