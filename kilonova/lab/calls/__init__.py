"""Recordings of API calls: how they are made, compared and replayed."""
