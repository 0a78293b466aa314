"""Applies a cloud file (`conf.cloud_file`) to an all-in-one cloud.

Each step compares what the file declares with what exists, and makes only the requests that are needed.
"""
