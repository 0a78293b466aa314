"""The message bus: RPC between Kilonova's processes (in-process or over RabbitMQ), and notifications."""
