"""Reconcilers: periodic checks that each repair one kind of inconsistency or run one kind of overdue task.

They are idempotent, and can run at any time on any number of conductors.
"""
