"""Compares the records with what hosts know, and decides the removals that no user has just asked for."""
