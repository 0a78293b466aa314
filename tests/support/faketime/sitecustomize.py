"""libfaketime 0.9.10 makes `time.sleep` raise EINVAL if the monotonic clock is real."""

import threading
import time

time.sleep = threading.Event().wait
