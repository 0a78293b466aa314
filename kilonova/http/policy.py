"""The policy engine: oslo.policy reads the rules, and this module compiles them to fast functions.

oslo.policy parses the default rules and the operator's policy files. Its own enforcement takes a hundred times as long
as the check itself, so this module compiles the parsed rules to closures. They are recompiled whenever a file changes.
Unknown check classes are called in the same way as oslo.policy calls them.

This module must not depend on any API resource.
"""

from __future__ import annotations

import ast
import logging
import threading
import warnings
from collections.abc import Callable, Iterable, Mapping
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path
from typing import Any

from oslo_policy import _checks, policy

from kilonova.conf.errors import ConfigError
from kilonova.core import clock, json
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden
from kilonova.http import policy_files

LOG = logging.getLogger(__name__)

RELOAD_SECONDS = 5.0

Target = Mapping[str, Any]
Compiled = Callable[[Context, Target], bool]

_CHECK_ENTRY_POINTS = "oslo.policy.rule_checks"
_REASON = "The default now tells readers, members, managers and administrators of a project apart."


class PolicyNotAuthorized(Forbidden):
    code, message = "policy_forbids", "Policy doesn't allow {rule} to be performed."


class RuleNotRegistered(LookupError):
    """The code checks a policy rule that has no registered default."""

    def __init__(self, rule: str) -> None:
        super().__init__(f"policy rule {rule} has no default (see kilonova/http/compute_policies.json)")


@dataclass(frozen=True, slots=True)
class Rule:
    """A policy rule with its default. deprecated: the previous name and default, and the release of the change."""

    name: str
    default: str
    scopes: tuple[str, ...] = ()
    operations: tuple[str, ...] = ()
    deprecated: tuple[str, str, str] | None = None
    deprecated_for_removal: bool = False


def read_rules(path: Path) -> tuple[Rule, ...]:
    """Read rules from a JSON file: a list of objects with the fields of `Rule`."""
    return tuple(
        Rule(
            row["name"],
            row["default"],
            tuple(row.get("scopes", ())),
            tuple(row.get("operations", ())),
            tuple(row["deprecated"]) if "deprecated" in row else None,
            row.get("deprecated_for_removal", False),
        )
        for row in json.loads(path.read_bytes())
    )


def load_compute_rules() -> tuple[Rule, ...]:
    """Load the default policy rules of the Compute API, which are the same as Nova's."""
    return read_rules(Path(__file__).with_name("compute_policies.json"))


class Policy:
    """The policy engine of one application. Thread-safe.

    conf: provides `[oslo_policy]`.
    policy_file: overrides the option of that name.
    administrators: the rule that defines administrators.

    Raises ConfigError if a policy file is missing or malformed. If that happens later, the old rules stay in force.
    """

    def __init__(
        self,
        rules: Iterable[Rule],
        conf: Any,
        *,
        policy_file: str | None = None,
        administrators: str = "context_is_admin",
    ) -> None:
        _register_extension_checks()
        self._administrators = administrators
        self.enforcer = policy.Enforcer(conf, policy_file=policy_file)
        self.enforcer.suppress_default_change_warnings = True
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)
            self.enforcer.register_defaults([_to_rule_default(rule) for rule in rules])
        self._lock = threading.Lock()
        self._compiled: dict[str, Compiled] = {}
        self._seen: Any = None
        self._checked_files: tuple[policy_files.Version, ...] = ()
        self._last_error = ""
        self._next_check = 0.0
        self._load()

    @property
    def has_files(self) -> bool:
        """Whether an operator's policy file is in force."""
        return bool(self._checked_files)

    def allowed(self, rule: str, ctx: Context, target: Target | None = None) -> bool:
        """Return whether the rule allows the caller to act on the target (default: their own project and user)."""
        check = self._compiled.get(rule)
        if check is None:
            raise RuleNotRegistered(rule)
        if target is None:
            target = {"project_id": ctx.project_id, "user_id": ctx.user_id}
        return check(ctx, target)

    def authorize(self, rule: str, ctx: Context, target: Target | None = None) -> None:
        """Raise PolicyNotAuthorized, naming the rule, unless the rule allows the caller to act on the target."""
        if not self.allowed(rule, ctx, target):
            raise PolicyNotAuthorized(rule=rule)

    def is_admin(self, ctx: Context) -> bool:
        """Return whether the caller is an administrator.

        Every request calls this once, so it also reloads changed policy files periodically.
        """
        if clock.monotonic() >= self._next_check:
            self.refresh()
        return self.allowed(self._administrators, ctx)

    def refresh(self) -> None:
        """Reload the policy files if they have changed."""
        if not self._lock.acquire(blocking=False):
            return
        try:
            self._next_check = clock.monotonic() + RELOAD_SECONDS
            self._load()
            self._last_error = ""
        except ConfigError as error:
            if self._last_error != str(error):
                self._last_error = str(error)
                LOG.error("The policy files could not be read; the rules stay as they were: %s", error)
        except Exception:
            LOG.exception("The policy files could not be read; the rules stay as they were")
        finally:
            self._lock.release()

    def _check_files(self) -> None:
        files = policy_files.list_files(self.enforcer.conf, self.enforcer.policy_file)
        if files != self._checked_files:
            own = set(self.enforcer.registered_rules)
            others = {name for rule in load_compute_rules() for name in (rule.name, *(rule.deprecated or ())[:1])}
            kinds = {*_CREDENTIALS, *filter(None, _checks.registered_checks), *_checks.get_extensions()}
            kinds |= {"roles", "service_roles", "system", "True", "False", "None"}
            policy_files.check(files, own, own | others, kinds)
            self._checked_files = files

    def _load(self) -> None:
        self._check_files()
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            self.enforcer.load_rules()
        snapshot = {name: str(check) for name, check in self.enforcer.rules.items()}
        if snapshot != self._seen:
            self._compiled = _Compiler(self.enforcer).compile_all()
            self._seen = snapshot
        self._next_check = clock.monotonic() + RELOAD_SECONDS


def _register_extension_checks() -> None:
    """Tell oslo.policy the kinds of checks that packages provide, so that it imports only those that rules use.

    It would import all of them, and with its own kind `http` the library requests.
    """

    def load_later(entry: EntryPoint) -> Callable[[str, str], Any]:
        return lambda kind, match: entry.load()(kind, match)

    if _checks.extension_checks is None:
        _checks.extension_checks = {entry.name: load_later(entry) for entry in entry_points(group=_CHECK_ENTRY_POINTS)}


def _to_rule_default(rule: Rule) -> policy.RuleDefault:
    deprecated = None
    if rule.deprecated is not None:
        name, check, since = rule.deprecated
        deprecated = policy.DeprecatedRule(name, check, deprecated_reason=_REASON, deprecated_since=since)
    return policy.RuleDefault(
        rule.name,
        rule.default,
        description=", ".join(rule.operations) or f"Base rule {rule.name}",
        deprecated_rule=deprecated,
        scope_types=list(rule.scopes) or None,
        **(
            {"deprecated_for_removal": True, "deprecated_reason": _REASON, "deprecated_since": "21.0.0"}
            if rule.deprecated_for_removal
            else {}
        ),
    )


def _allow(ctx: Context, target: Target) -> bool:
    return True


def _deny(ctx: Context, target: Target) -> bool:
    return False


# Names of the caller's attributes in policy checks, and the attribute of the context.
_CREDENTIALS = {
    "user_id": "user_id", "user_domain_id": "user_domain_id", "system_scope": "system_scope", "domain_id": "domain_id",
    "project_id": "project_id", "project_domain_id": "project_domain_id", "is_admin_project": "is_admin_project",
    "is_admin": "is_admin", "service_user_id": "service_user_id", "service_user_domain_id": "service_user_domain_id",
    "service_project_id": "service_project_id", "service_project_domain_id": "service_project_domain_id",
}  # fmt: skip


def to_credentials(ctx: Context) -> dict[str, Any]:
    """Return the caller's credentials in the form that oslo.policy's own checks take."""
    values = {name: getattr(ctx, attribute) for name, attribute in _CREDENTIALS.items()}
    values["roles"] = ctx.roles
    values["service_roles"] = ctx.service_roles
    if ctx.system_scope:
        values["system"] = ctx.system_scope
    return values


class _Compiler:
    """A compiler from an enforcer's check trees to closures that take (context, target)."""

    def __init__(self, enforcer: policy.Enforcer) -> None:
        self._enforcer = enforcer
        self._rules = enforcer.rules
        self._done: dict[str, Compiled] = {}
        self._in_progress: set[str] = set()

    def compile_all(self) -> dict[str, Compiled]:
        """Compile all registered rules and all rules from policy files, each with its scope check."""
        return {name: self._add_scope_check(name, self._compile_named(name)) for name in [*self._rules]}

    def _add_scope_check(self, name: str, check: Compiled) -> Compiled:
        registered = self._enforcer.registered_rules.get(name)
        options = self._enforcer.conf.oslo_policy
        if registered is None or not registered.scope_types or not getattr(options, "enforce_scope", True):
            return check
        scopes = frozenset(registered.scope_types)

        def scoped(ctx: Context, target: Target) -> bool:
            scope = "system" if ctx.system_scope else "domain" if ctx.domain_id else "project"
            return scope in scopes and check(ctx, target)

        return scoped

    def _compile_named(self, name: str) -> Compiled:
        if name in self._done:
            return self._done[name]
        if name in self._in_progress:
            LOG.error("The policy rule %s refers to itself; it allows nobody", name)
            return _deny
        self._in_progress.add(name)
        compiled: Compiled = _deny  # an undefined rule allows nobody
        try:
            compiled = self._compile(self._rules[name], name)
        except KeyError:
            LOG.warning("The policy rule %s is referred to and not defined", name)
        self._in_progress.discard(name)
        self._done[name] = compiled
        return compiled

    def _compile(self, check: Any, name: str) -> Compiled:
        kind = type(check)
        maker = _COMPILERS.get(kind)
        if maker is not None:
            return maker(self, check, name)
        return self._delegate_to_oslo(check, name)

    def _delegate_to_oslo(self, check: Any, name: str) -> Compiled:
        enforcer = self._enforcer
        return lambda ctx, target: bool(_checks._check(check, target, to_credentials(ctx), enforcer, name))

    def _compile_and(self, check: Any, name: str) -> Compiled:
        return _all([self._compile(inner, name) for inner in check.rules])

    def _compile_or(self, check: Any, name: str) -> Compiled:
        return _any([self._compile(inner, name) for inner in check.rules])

    def _compile_not(self, check: Any, name: str) -> Compiled:
        inner = self._compile(check.rule, name)
        return lambda ctx, target: not inner(ctx, target)

    def _compile_rule(self, check: Any, name: str) -> Compiled:
        return self._compile_named(check.match)

    def _compile_role(self, check: Any, name: str) -> Compiled:
        if "%" in check.match:
            return self._delegate_to_oslo(check, name)
        required_role = check.match.lower()

        def has_role(ctx: Context, target: Target) -> bool:
            roles = ctx.roles
            return required_role in roles or any(required_role == role.lower() for role in roles)

        return has_role

    def _compile_generic(self, check: Any, name: str) -> Compiled:
        attribute = _CREDENTIALS.get(check.kind)
        if attribute is None:
            return _compile_constant(check) or self._delegate_to_oslo(check, name)
        match = check.match
        if "%" not in match:
            return lambda ctx, target: match == str(getattr(ctx, attribute))
        key = match[2:-2]
        if match != f"%({key})s" or "%" in key:
            return self._delegate_to_oslo(check, name)

        def equal(ctx: Context, target: Target) -> bool:
            try:
                return str(target[key]) == str(getattr(ctx, attribute))
            except KeyError:
                return False

        return equal


def _compile_constant(check: Any) -> Compiled | None:
    """Compile a comparison of a literal with the target, such as `True:%(shared)s`; None for other checks."""
    try:
        literal = str(ast.literal_eval(check.kind))
    except ValueError:
        return None
    except (SyntaxError, TypeError, OverflowError, MemoryError, RecursionError):  # oslo.policy would raise it each time
        LOG.error("The policy check %.200s is malformed; it allows nobody", check)
        return _deny

    def compare(ctx: Context, target: Target) -> bool:
        try:
            return bool(check.match % target == literal)
        except KeyError:
            return False

    return compare


def _all(checks: list[Compiled]) -> Compiled:
    if len(checks) == 2:
        first, second = checks
        return lambda ctx, target: first(ctx, target) and second(ctx, target)
    return lambda ctx, target: all(check(ctx, target) for check in checks)


def _any(checks: list[Compiled]) -> Compiled:
    if len(checks) == 2:
        first, second = checks
        return lambda ctx, target: first(ctx, target) or second(ctx, target)
    return lambda ctx, target: any(check(ctx, target) for check in checks)


_COMPILERS: dict[type, Callable[[_Compiler, Any, str], Compiled]] = {
    _checks.TrueCheck: lambda compiler, check, name: _allow,
    _checks.FalseCheck: lambda compiler, check, name: _deny,
    _checks.AndCheck: _Compiler._compile_and,
    _checks.OrCheck: _Compiler._compile_or,
    _checks.NotCheck: _Compiler._compile_not,
    _checks.RuleCheck: _Compiler._compile_rule,
    _checks.RoleCheck: _Compiler._compile_role,
    _checks.GenericCheck: _Compiler._compile_generic,
}
