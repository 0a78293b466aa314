"""Supervised threads, thread pools and queues."""
