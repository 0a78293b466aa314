"""Checks of the configuration files: ineffective options, the password encryption key and the metadata secret."""

from __future__ import annotations

from typing import Any

from kilonova.compute.servers.password_encryption import PasswordCipher
from kilonova.conf.review import review
from kilonova.conf.unsupported_options import PROCESSES
from kilonova.operate.doctor.report import CheckWarning, Report
from kilonova.wiring.drivers import find_factory


def check_files(report: Report, conf: Any, *, is_agent: bool) -> None:
    """Report the unsupported and unknown options in the files of an agent or of a controller."""

    def probe() -> str:
        findings = review(conf, ("agent",) if is_agent else [name for name in PROCESSES if name != "agent"])
        findings.require_usable()
        if is_agent and conf.compute_driver:
            find_factory(conf.compute_driver)
        if findings.warnings:
            raise CheckWarning(" ".join(findings.warnings))
        return ", ".join(conf.config_file)

    report.check("configuration", "Correct or remove these options", probe)


def check_secrets(report: Report, conf: Any) -> None:
    """Check that a controller has a password encryption key and, if needed, a metadata proxy secret."""
    report.check("sealing key", "[DEFAULT] password_keys", lambda: _check_password_keys(conf))
    if conf.neutron.service_metadata_proxy:
        report.check("metadata secret", "[neutron] metadata_proxy_shared_secret", lambda: _check_metadata_secret(conf))


def _check_password_keys(conf: Any) -> str:
    if not PasswordCipher(conf.password_keys):
        raise CheckWarning(
            "There is no key. Servers get no administrator password, and workflows cannot act as the user: new volumes"
            " are created during the request, the project's image quota does not apply to snapshots, and Designate does"
            " not publish the names of new servers."
        )
    return "set"


def _check_metadata_secret(conf: Any) -> str:
    if not conf.neutron.metadata_proxy_shared_secret:
        raise CheckWarning(
            "It is empty, so whoever reaches the metadata service can read the metadata of every server."
        )
    return "set"
