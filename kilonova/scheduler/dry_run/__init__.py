"""Scheduling without claims: simulated requests, remaining capacity and host eligibility."""
