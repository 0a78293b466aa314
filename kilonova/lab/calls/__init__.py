"""Recording, comparison and replay of a cloud's API calls."""
