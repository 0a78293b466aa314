"""The handlers of `POST /servers/{id}/action`, grouped by topic."""
