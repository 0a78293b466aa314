"""A simulated load balancer service (Octavia v2). It shares the network service's database and forwards no traffic."""
