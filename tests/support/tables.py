"""Generated tables that tests compare with. Under `make tables`, the same tests write them instead."""

import os

WRITE = bool(os.environ.get("KILONOVA_TEST_WRITE_TABLES"))
ADVICE = "If this is intended, run `make tables`, review the diff and commit it."


def read_table(path):
    """Return the rows of a table: the first column to a list of the others."""
    rows = (line.split(" | ") for line in path.read_text(encoding="utf-8").splitlines() if not line.startswith("#"))
    return {name: values for name, *values in rows}


def write_table(path, rows):
    """Replace the rows of a table, and keep its heading."""
    heading = path.read_text(encoding="utf-8").partition("\n")[0]
    lines = [" | ".join(map(str, (name, *values))) for name, values in sorted(rows.items())]
    path.write_text("\n".join([heading, *lines, ""]), encoding="utf-8")


def check_counts(path, name, counts, names):
    """Fail if a count is higher than in the table's row `name`. names: all rows that the table is to have."""
    rows = read_table(path)
    if WRITE:
        write_table(path, {other: row for other, row in rows.items() if other in names} | {name: counts})
        return
    assert rows.get(name), f"{path.name} has no counts for {name!r}. {ADVICE}"
    limits = tuple(map(int, rows[name]))
    higher = any(count > limit for count, limit in zip(counts, limits, strict=True))
    assert not higher, f"{name!r} costs {counts}, and {path.name} allows {limits}. {ADVICE}"
