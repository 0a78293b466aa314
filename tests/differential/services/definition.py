"""Types that declare the comparison of one embedded service with the real one."""

import importlib
import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

FOLDER = Path(__file__).parent
SERVICE_NAMES = sorted(file.parent.name for file in FOLDER.glob("*/service.py"))


@dataclass(frozen=True)
class Difference:
    """One value that differs. path: where it is in the response, such as `body.port.name`; `*` is a list's item."""

    case: str
    request: str
    path: str
    real: object
    embedded: object

    def __str__(self):
        return (
            f"{self.case}: {self.request:.400}\n    {self.path}: real {self.real!r:.300}, here {self.embedded!r:.300}"
        )


@dataclass(frozen=True)
class Known:
    """A listed difference. Several entries may have one title, which is the first cell of a row on the service's page.

    The other fields are regular expressions. request: is searched in `CASE: USER METHOD PATH BODY`. path, real,
    embedded: match the whole of `Difference.path` and of the two values as text.
    """

    title: str
    request: str
    path: str
    real: str = ".*"
    embedded: str = ".*"

    def matches(self, difference):
        pairs = (self.path, difference.path), (self.real, difference.real), (self.embedded, difference.embedded)
        return all(re.fullmatch(pattern, str(value), re.DOTALL) for pattern, value in pairs) and bool(
            re.search(self.request, f"{difference.case}: {difference.request}")
        )


@dataclass(frozen=True)
class Service:
    """A compared service. Its cases are the functions `case_*` of the modules `*_cases.py` in its folder.

    name: that of its folder, and of its page in docs/compatibility. endpoint: a key of `Cloud.endpoints`.
    reduce_error: returns what clients use of an error's body. headers: the compared headers, in lower case.
    by_type: members of which only the type is compared. ordered: members whose lists are compared in their order.
    patterns: regular expressions with replacements, for text that changes from run to run.
    adjust: changes a response's body before it is normalized, to remove what depends on the deployment.
    delete: deletes a case's resource as the administrator, given the client and the path, and returns the response.
    """

    name: str
    endpoint: str
    known: tuple[Known, ...] = ()
    reduce_error: Callable = lambda body: None
    headers: tuple[str, ...] = ()
    by_type: frozenset[str] = frozenset()
    ordered: frozenset[str] = frozenset()
    patterns: tuple[tuple[str, str], ...] = ()
    adjust: Callable = lambda body: body
    delete: Callable = lambda admin, path: admin.delete(path)

    @cached_property
    def cases(self):
        """The case functions, by a name such as `ports.fixed_ips`."""
        found = {}
        for file in sorted((FOLDER / self.name).glob("*_cases.py")):
            for name, case in vars(importlib.import_module(f"{__package__}.{self.name}.{file.stem}")).items():
                if name.startswith("case_"):
                    found[f"{file.stem.removesuffix('_cases')}.{name.removeprefix('case_')}"] = case
        return found

    @property
    def page(self):
        return FOLDER.parents[2] / f"docs/compatibility/{self.name}.md"

    def find_unlisted(self, differences):
        return [found for found in differences if not any(known.matches(found) for known in self.known)]


def get_service(name):
    return importlib.import_module(f"{__package__}.{name}.service").SERVICE
