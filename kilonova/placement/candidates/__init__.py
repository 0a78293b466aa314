"""The search for allocation candidates, and the in-memory provider snapshot that it runs on."""
