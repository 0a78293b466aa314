"""The privileged helper process of an agent without root."""
