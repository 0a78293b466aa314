"""The conductor service: runs workflows and reconcilers, and processes the reports of compute agents."""
