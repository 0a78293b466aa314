"""What an agent without root does through a privileged helper process."""
