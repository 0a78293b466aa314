"""Runs with Nova's Python: runs nova_objects.py for each line of input, in a fork that has Nova's modules already.

Arguments: the nova.conf.
"""

import json
import os
import runpy
import sys
import traceback
from pathlib import Path

if __name__ == "__main__":
    read_servers = runpy.run_path(Path(__file__).parents[1] / "nova_objects.py")["main"]
    while sys.stdin.readline():
        if os.fork() == 0:
            try:
                read_servers()
            except Exception:
                print(json.dumps({"error": traceback.format_exc(limit=-4)}))
            sys.stdout.flush()
            os._exit(0)
        if os.wait()[1]:
            sys.exit("The fork has failed.")
