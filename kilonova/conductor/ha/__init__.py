"""The detection and fencing of failed hosts. The workflow `recover_host` then evacuates them."""
