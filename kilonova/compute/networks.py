"""Neutron networks visible to the caller, for the Compute API's network proxy."""

from __future__ import annotations

from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context


def list_all(api: ApiContext, ctx: Context) -> list[dict[str, Any]]:
    """List the networks visible to the caller: own, shared and external networks, or all for an administrator."""
    return api.network.as_user(ctx).list_networks()


def find(api: ApiContext, ctx: Context, network_id: str) -> dict[str, Any]:
    """Return one network. Raises NetworkNotFound."""
    return api.network.as_user(ctx).show_network(network_id)
