"""Runs the threads of tests whose subject is concurrency."""


def run_threads(threads):
    """Start all the threads, and wait until they have ended."""
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
