"""The differences from Nova that docs/compatibility/nova.md lists, and how to recognize them."""

import re
from dataclasses import dataclass


@dataclass(frozen=True)
class Known:
    """A listed difference. Several entries may have one title, which is the first cell of a row on the page.

    The other fields are regular expressions. case: is searched in the case's label and its request. path, nova,
    kilonova: match the whole of `Difference.path` and of the two values as text.
    """

    title: str
    case: str
    path: str
    nova: str = ".*"
    kilonova: str = ".*"

    def matches(self, difference):
        values = (difference.path, difference.nova, difference.kilonova)
        return all(
            re.fullmatch(pattern, str(value), re.DOTALL)
            for pattern, value in zip((self.path, self.nova, self.kilonova), values, strict=True)
        ) and bool(re.search(self.case, f"{difference.case.label} {difference.request}"))


KNOWN = ()
