"""MkDocs hooks for the manual's site: navigation from docs/index.md, and links to files outside docs/."""

from __future__ import annotations

import logging
import re
from pathlib import Path
from typing import Any, Final

LOG = logging.getLogger("mkdocs.hooks")  # a warning of this logger fails a strict build

_LINK: Final = re.compile(r"(?<!!)\[([^\]]+)\]\(([^)#:\s]+)(#[^)]*)?\)")


def on_config(config: Any) -> None:
    """Build the navigation from the sections and links of the index, which is the only table of contents."""
    docs = Path(config.docs_dir)
    config.nav = [{"Home": "index.md"}]
    for section in (docs / "index.md").read_text(encoding="utf-8").split("\n## ")[1:]:
        pages: list[Any] = []
        for title, target, _ in _LINK.findall(section):
            if target.endswith("/README.md") and not target.startswith(".."):  # the index of a folder
                pages.append({title: [target, *_list_siblings(docs, target)]})
            elif not target.startswith(".."):
                pages.append({title: target})
        config.nav.append({section.partition("\n")[0]: pages})


def _list_siblings(docs: Path, target: str) -> list[str]:
    paths = (docs / target).parent.glob("*.md")
    return sorted(path.relative_to(docs).as_posix() for path in paths if path.name != "README.md")


def on_page_markdown(markdown: str, page: Any, config: Any, **_: Any) -> str:
    """Replace each link to a file of the repository outside docs/, which the site lacks, by that file's path."""
    docs = Path(config.docs_dir).resolve()

    def replace(link: re.Match[str]) -> str:
        target = (docs / page.file.src_uri).parent.joinpath(link[2]).resolve()
        if target.is_relative_to(docs):
            return link[0]
        if not target.exists():
            LOG.warning("%s links to %s, which does not exist", page.file.src_uri, link[2])
            return link[1]
        path = target.relative_to(docs.parent).as_posix()
        return f"`{path}`" if path.endswith(link[1].strip("`/")) else f"{link[1]} (`{path}`)"

    return _LINK.sub(replace, markdown)
