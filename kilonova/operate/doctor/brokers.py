"""Checks that the message brokers are reachable, and that conductors and schedulers respond through them."""

from __future__ import annotations

from contextlib import ExitStack
from functools import partial
from typing import Any

from kilonova.bus import calls
from kilonova.bus.interface import Bus, NoConsumer, RpcTimeout
from kilonova.bus.rpc_method import Call
from kilonova.bus.transport_url import parse_location
from kilonova.cells.cell_urls import ConfiguredUrls
from kilonova.conf.load import ConfigError
from kilonova.core.context import service_context
from kilonova.core.url_masking import mask_transport_url
from kilonova.operate.doctor.cells import RegionInfo, get_display_name
from kilonova.operate.doctor.report import CheckFailed, Report
from kilonova.wiring.broker import open_bus

_OPTION = "[DEFAULT] transport_url"


def check(report: Report, closing: ExitStack, conf: Any, region: RegionInfo | None) -> None:
    """Check that the configured message broker and the brokers of other cells work, adding results to `report`.

    closing: closes the opened connections later.
    region: the cells found by earlier checks; None on a compute host.
    """
    configured_url = conf.transport_url or ""
    brokers = {parse_location(configured_url): ("", configured_url, _OPTION)}
    for cell in region.cells if region else ():
        url = ConfiguredUrls(transport=configured_url).show_transport_url(cell.transport_url)
        if url.startswith("rabbit:"):
            fix = f"kilonova cell update_cell --cell_uuid {cell.uuid} --transport-url"
            brokers.setdefault(parse_location(url), (f" of {get_display_name(cell)}", url, fix))
    for address, (suffix, url, fix) in brokers.items():
        opened: list[Bus] = []
        if not report.check(f"broker{suffix}", fix, partial(_connect, closing, conf, url, opened)):
            continue
        probes: list[Call[Any, Any]] = [calls.list_reconcilers]
        if region and address == parse_location(region.transport_url or configured_url):
            probes.append(calls.list_filters)
        for call in probes:
            start = f"Start `kilonova {call.topic}` with this broker and virtual host, or correct them: {fix}"
            report.check(f"{call.topic}{suffix}", start, partial(_ping, opened[0], call))


def _connect(closing: ExitStack, conf: Any, url: str, opened: list[Bus]) -> str:
    try:
        bus = open_bus(conf, url, for_clients=True)
        closing.callback(bus.close)
        bus.connect()
    except ConfigError as error:
        group = "[oslo_messaging_rabbit]"
        raise CheckFailed(str(error), group if group in str(error) else None) from error
    opened.append(bus)
    return mask_transport_url(url)


def _ping(bus: Bus, call: Call[Any, Any]) -> str:
    try:
        bus.call(call, call.request(), ctx=service_context(overwrite=False))
    except (RpcTimeout, NoConsumer) as error:
        # The conductors of a cell with its own broker run no reconcilers, and respond with this error.
        if not (isinstance(error, NoConsumer) and error.is_response):
            raise CheckFailed(f"No {call.topic} answers.") from error
    return "answers"
