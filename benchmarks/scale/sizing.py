"""The sizing table: measured costs per host and per operation, multiplied by the number of hosts."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

HOSTS = (1000, 5000, 10_000, 50_000)
SERVERS_PER_HOUR = 1  # created and deleted, per host


@dataclass(frozen=True, slots=True)
class Costs:
    """The costs, by resource, of an idle host per minute, of creating a server, and of deleting one."""

    idle: Mapping[str, float]
    create: Mapping[str, float]
    delete: Mapping[str, float]

    def per_second(self, name: str) -> float:
        """Return one host's cost per second, with its share of new servers."""
        return self.idle[name] / 60 + (self.create[name] + self.delete[name]) * SERVERS_PER_HOUR / 3600


def format_tables(objects: Mapping[str, float], costs: Costs) -> str:
    """Format the measured costs and the calculated table. objects: what each host occupies in the broker."""
    lines = ["| Measured | Idle host, per minute | Create | Delete |", "|---|---|---|---|"]
    lines += [
        f"| {name} | {idle:.1f} | {costs.create[name]:.1f} | {costs.delete[name]:.1f} |"
        for name, idle in costs.idle.items()
    ]
    per_host = dict(objects)
    for name in costs.idle:
        is_cpu = name.endswith(", ms")
        label = name.replace(", ms", ", cores") if is_cpu else f"{name} per second"
        per_host[label] = costs.per_second(name) / (1000 if is_cpu else 1)
    lines += [
        "",
        f"| Calculated | {' | '.join(f'{count:,} hosts' for count in HOSTS)} |",
        "|---" * (len(HOSTS) + 1) + "|",
    ]
    lines += [f"| {name} | {' | '.join(_format(each * count) for count in HOSTS)} |" for name, each in per_host.items()]
    return "\n".join(lines)


def _format(value: float) -> str:
    """Round to two significant digits."""
    rounded = float(f"{value:.2g}")
    return f"{rounded:,.0f}" if rounded >= 10 else f"{rounded:g}"
