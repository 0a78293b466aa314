"""The Compute API (Nova's REST API), with one module for each resource."""
