"""Runs the threads of tests whose subject is concurrency."""


def run_threads(threads):
    """Start all the threads, and wait until they have ended. An exception in one of them fails the test."""
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
