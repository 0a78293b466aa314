"""Types and rules of scheduling that the API, the conductor, the scheduler and agents share."""

from kilonova.core import aliases

aliases.install(globals())
