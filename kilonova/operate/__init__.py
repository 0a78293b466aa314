"""The logic of operators' commands: health checks, audits, Placement import and scheduler replay."""
