"""The workflow engine: runs declared steps, journals their progress and undoes them after a failure."""
