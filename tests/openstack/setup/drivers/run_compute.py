"""nova-compute with the drivers of this directory. Nova loads a driver only from the package `nova.virt`."""

import sys
from pathlib import Path

from nova.cmd import compute

if __name__ == "__main__":
    sys.modules["nova.virt"].__path__.append(str(Path(__file__).parent))
    sys.exit(compute.main())
