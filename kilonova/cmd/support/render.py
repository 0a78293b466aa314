"""Terminal output of scheduling decisions and capacity, rendered from the JSON of the scheduler's API."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final
from urllib.parse import unquote_plus

from rich import box
from rich.console import Console, Group, RenderableType
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from kilonova.core.escaping import to_printable, to_printable_document
from kilonova.core.humanize import format_count, format_list

Doc = dict[str, Any]

MAX_RANKED_HOSTS: Final = 5


def print_paragraph(text: str) -> None:
    """Print a text, wrapped to the terminal's width."""
    _create_console().print(Text(to_printable(text)))


def print_decision(doc: Doc, *, stages: bool, note: str = "") -> None:
    """Print a scheduling decision: its summary, then either the host counts after each filter or all stages.

    stages: print all stages.
    note: an extra line after the summary.
    """
    console, doc, note = _create_console(), to_printable_document(doc), to_printable(note)
    console.print(Text(doc["answer"], "bold" if doc["outcome"] == "placed" else "bold red"))
    if note:
        console.print(Text(note, "yellow"))
    if "fate" in doc:
        console.print(Text.assemble((f"Host {doc['fate']['host']}: ", "bold"), doc["fate"]["text"]))
    console.print()
    for part in _render_stages(doc) if stages else _render_funnel(doc):
        console.print(part)
    console.print(Text("\n".join(_format_footer(doc, stages)), "dim"))


def print_capacity(doc: Doc) -> None:
    """Print how many more servers fit."""
    console, doc = _create_console(), to_printable_document(doc)
    limits = ", ".join(f"{row['name']} on {format_count(row['hosts'], 'host')}" for row in doc["limits"])
    console.print(Text(doc.get("answer") or f"{doc['fits']} more fit.", "bold"))
    if not doc["fits"]:
        return
    if limits:
        console.print(Text(f"Runs out first: {limits}."))
    for kind, rows in (("Zone", doc["zones"]), ("Aggregate", doc["aggregates"])):
        if len(rows) > 1 or any(row["fits"] != doc["fits"] for row in rows):
            console.print(
                _build_table(
                    (kind, "Fits", "Hosts", "Runs out first"),
                    [(row["name"], row["fits"], row["hosts"], row["runs_out_first"]) for row in rows],
                )
            )


def print_comparison(head: Sequence[str], rows: Sequence[Sequence[Any]]) -> None:
    """Print a table that compares two runs of `kilonova replay`; print nothing if it has no rows."""
    if rows:
        _create_console().print(_build_table(head, to_printable_document(rows)))


def _create_console() -> Console:
    return Console(highlight=False)


def _render_funnel(doc: Doc) -> Iterator[RenderableType]:
    """Yield a line with the number of hosts left after each scheduling stage that rejected any.

    For a failed request, the numbers are those of the server that found no host.
    """
    stages = {stage["name"]: stage for stage in doc["stages"]}
    total, offered = stages["candidates"]["all_hosts"], stages["host states"]["hosts"]
    steps = [] if total is None else [f"{total:,} in the cloud", f"{offered:,} offered by Placement"]
    filters = [row for last in stages["filters"]["rounds"][-1:] for row in last["filters"]]
    steps += [f"{row['after']:,} after {row['name']}" for row in filters if row["after"] < row["before"]]
    if steps:
        yield Text("Hosts: " + " → ".join(steps))


def _render_stages(doc: Doc) -> Iterator[RenderableType]:
    for stage in doc["stages"]:
        timing = "" if stage["milliseconds"] is None else f"  {stage['milliseconds']:.1f} ms"
        yield Text.assemble((f"{stage['number']}  {stage['name']}", "bold"), (timing, "dim"))
        yield Padding.indent(Group(*(list(_STAGE_RENDERERS[stage["name"]](stage)) or [Text("nothing to do")])), 3)
    yield Text()


def _format_footer(doc: Doc, stages: bool) -> Iterator[str]:
    servers = format_count(doc["server_count"], "server") + (f" of flavor {doc['flavor']}" if doc["flavor"] else "")
    yield f"Decision {doc['id']} at {doc['at']} for {servers}." if "id" in doc else f"Simulation for {servers}."
    if doc.get("older"):
        yield f"Earlier decisions: {', '.join(map(str, doc['older']))}."
    if not stages:
        yield "Add --all for every stage, or --host NAME for one host."
        return
    yield f"Outcome: {doc['outcome']}, after {doc['milliseconds']:.1f} ms"
    for name in ("image", "request_id", "project_id", "scheduler"):
        if doc[name]:
            yield f"{name.removesuffix('_id').capitalize()}: {doc[name]}"


def _render_request(stage: Doc) -> Iterator[RenderableType]:
    spec = stage["spec"]
    if spec is None:
        yield Text("too large to be stored")
        return
    flavor = spec["flavor"]
    parts = [f"{flavor['name']}: {flavor['vcpus']} VCPU, {flavor['memory_mb']} MB, {flavor['root_gb']} GB"]
    parts += [f"{key}={value}" for key, value in flavor.get("extra_specs", {}).items()]
    if spec.get("availability_zone"):
        parts.append(f"zone {spec['availability_zone']}")
    parts += [
        f"{name.replace('_', ' ')} {', '.join(spec[name])}"
        for name in ("force_hosts", "force_nodes", "ignore_hosts")
        if spec.get(name)
    ]
    if spec.get("group"):
        parts.append(f"group {spec['group']['uuid']} ({spec['group']['policy']})")
    parts += [f"hint {key}={','.join(values)}" for key, values in spec.get("scheduler_hints", {}).items()]
    yield Text("; ".join(parts))


def _render_request_filters(stage: Doc) -> Iterator[RenderableType]:
    for row in stage["added"]:
        yield Text(f"{row['name']} added {row['text'] or 'nothing'}")


def _render_query(stage: Doc) -> Iterator[RenderableType]:
    yield Text(to_printable(unquote_plus(stage["query"].replace("&", "  "))) or "not sent")


def _render_candidates(stage: Doc) -> Iterator[RenderableType]:
    yield Text(format_count(stage["candidates"], "allocation candidate"))
    if stage["shortage"]:
        yield from _render_filter(stage["shortage"])


def _render_host_states(stage: Doc) -> Iterator[RenderableType]:
    yield Text(format_count(stage["hosts"], "host"))
    if listed_at := stage.get("listed_at"):
        again = format_count(stage["looked_at"], "host")
        yield Text(f"All were filtered and weighed at {listed_at} for an equal request, {again} again for this one.")


def _render_filters(stage: Doc) -> Iterator[RenderableType]:
    for row in stage["rounds"]:
        if len(stage["rounds"]) > 1:
            yield Text(f"for server {row['server']}", "dim")
        for filter_row in row["filters"]:
            yield from _render_filter(filter_row)


def _render_filter(row: Doc) -> Iterator[RenderableType]:
    rejected = row["before"] - row["after"]
    style = "bold red" if row["before"] and not row["after"] else "yellow" if rejected else ""
    yield Text.assemble(
        (f"{row['name']}: {row['before']} → {row['after']}", style), f", {rejected} rejected" if rejected else ""
    )
    for reason in row["reasons"]:
        yield Text(f"  {format_count(reason['hosts'], 'host')}: {reason['text']}")


def _render_weighers(stage: Doc) -> Iterator[RenderableType]:
    ranking = stage["ranking"]
    if not ranking:
        return
    names = [name for name in ranking[0]["shares"] if any(row["shares"][name] for row in ranking)]
    rows = [
        (row["host"], f"{row['total']:.3f}", *(f"{row['shares'][name]:+.3f}" for name in names))
        for row in ranking[:MAX_RANKED_HOSTS]
    ]
    yield _build_table(("Host", "Weight", *(name.removesuffix("Weigher") for name in names)), rows)
    if len(ranking) > MAX_RANKED_HOSTS:
        yield Text(f"and {len(ranking) - MAX_RANKED_HOSTS} more")


def _render_claim(stage: Doc) -> Iterator[RenderableType]:
    tries, shown = stage["tries"], 5
    for row in tries[:shown]:
        yield Text(f"{row['host']} for {row['server']}: {'claimed' if row['taken'] else 'refused'}")
    if stage["try_count"] > shown:
        yield Text(f"and {stage['try_count'] - shown} more claims")
    if stage["winners"]:
        hosts = list(dict.fromkeys(stage["winners"].values()))
        yield Text.assemble("winner ", (format_list(hosts), "bold green"))
    if stage["released"]:
        yield Text("All claims were released, because the request failed as a whole.")
    if stage["alternates"]:
        yield Text(f"alternates {format_list(stage['alternates'])}")


_STAGE_RENDERERS = {
    "request": _render_request, "request filters": _render_request_filters, "query": _render_query,
    "candidates": _render_candidates, "host states": _render_host_states,
    "filters": _render_filters, "weighers": _render_weighers, "claim": _render_claim,
}  # fmt: skip


def _build_table(head: Sequence[str], rows: Sequence[Sequence[Any]]) -> Table:
    table = Table(box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False, padding=(0, 1))
    for number, name in enumerate(head):
        table.add_column(name, justify="left" if number == 0 else "right", overflow="fold")
    for row in rows:
        table.add_row(*(Text(str(value)) for value in row))
    return table
