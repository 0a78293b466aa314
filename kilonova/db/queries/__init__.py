"""Queries of the API database and the cell databases, one module for each subject."""
