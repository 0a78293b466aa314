"""The readable account of a run, and its first violation of a rule."""

import re

_UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


class Violation(AssertionError):
    """A rule is broken."""


class Story:
    """The lines of the account. on_violation: is called at the first violation."""

    def __init__(self, runner):
        self._runner, self._lines = runner, []
        self._names, self.violation, self.on_violation = {}, None, lambda: None

    def add_server(self, uuid):
        self._names.setdefault(uuid, f"s{len(self._names) + 1}:{uuid[:4]}")

    def shorten(self, text):
        """Replace the ids of servers by their names, and abbreviate other ids."""
        return _UUID.sub(lambda match: self._names.get(match[0], match[0][:8]), text)

    def tell(self, text):
        if self.violation is None:
            self._lines.append((self._runner.seconds, text))

    def fail(self, rule, text):
        if self.violation is None:
            self.tell(f"RULE {rule} IS BROKEN: {text}")
            self.violation = Violation(self.shorten(f"rule {rule} at {self._runner.seconds:.1f} s: {text}"))
            self.on_violation()

    def format(self):
        return "\n".join(f"{seconds:7.2f}  {self.shorten(text)}" for seconds, text in self._lines)
