"""Settings of gunicorn for the APIs of the OpenStack services."""

import gc
import os
import sys

workers = 1
threads = 8
timeout = 0
graceful_timeout = 5
keepalive = 0
limit_request_line = 8190  # Nova lists the ports of up to 150 servers in one request
control_socket_disable = True
accesslog = "-"
access_log_format = "HTTP %(t)s %(s)s %(m)s %(U)s?%(q)s %(a)s"

# SQLAlchemy creates many short-lived objects, and the default threshold would run the collector all the time.
gc.set_threshold(200_000)


def post_fork(server, worker):
    """The services parse the command line, which is gunicorn's."""
    sys.argv[1:] = ["--config-file", os.environ["SERVICE_CONFIG_FILE"]]
