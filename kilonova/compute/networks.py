"""Networks of the network service, as far as the caller may see them."""

from __future__ import annotations

from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context


def every(api: ApiContext, ctx: Context) -> list[dict[str, Any]]:
    """For a project its own, shared and external networks; for administrators all."""
    return api.network.as_user(ctx).list_networks()


def find(api: ApiContext, ctx: Context, network_id: str) -> dict[str, Any]:
    """Return one network. Raises NetworkNotFound."""
    return api.network.as_user(ctx).show_network(network_id)
