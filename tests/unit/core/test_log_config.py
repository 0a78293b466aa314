"""Logging configurations that were written for Nova work, and mistakes in them are explained."""

from __future__ import annotations

import logging
import sys

import pytest
from oslo_log import log as oslo_log

from kilonova.conf.load import load
from kilonova.core import log, log_config
from kilonova.core.log_config import LoggingConfigInvalid, check_file

pytestmark = pytest.mark.slow(sample=2)
FOR_NOVA = """[loggers]
keys = root, nova
[handlers]
keys = discard, screen
[formatters]
keys = context
[logger_root]
level = WARNING
handlers = discard
[logger_nova]
qualname = nova
level = INFO
handlers = screen
[handler_discard]
class = logging.NullHandler
[handler_screen]
class = StreamHandler
args = (sys.stdout,)
formatter = context
[formatter_context]
class = oslo_log.formatters.ContextFormatter
"""


@pytest.fixture
def set_up(tmp_path, monkeypatch):
    """A function that sets up logging from options and a file. The loggers are restored afterwards."""
    for name in ("kilonova", "nova"):
        logging.getLogger(name)
    loggers = [
        logging.root,
        *(one for one in logging.root.manager.loggerDict.values() if isinstance(one, logging.Logger)),
    ]
    before = [(logger, logger.level, list(logger.handlers), logger.propagate) for logger in loggers]
    factory = logging.getLogRecordFactory()
    monkeypatch.setattr(sys, "excepthook", sys.excepthook)
    monkeypatch.setattr(logging.config, "_clearExistingHandlers", lambda: None)  # it closes those of pytest
    monkeypatch.setattr(oslo_log._load_log_config, "old_time", 0, raising=False)
    monkeypatch.chdir(tmp_path)

    def set_up(text="", options="log_config_append = log.ini"):
        (tmp_path / "log.ini").write_text(text)
        (tmp_path / "nova.conf").write_text(f"[DEFAULT]\n{options}\n")
        log.setup(load(["nova.conf"], warn=False), "kilonova-api")

    yield set_up
    logging.setLogRecordFactory(factory)
    for logger, level, handlers, propagate in before:
        logger.handlers, logger.propagate = handlers, propagate
        logger.setLevel(level)


def test_the_settings_of_novas_logger_apply(set_up, capsys):
    set_up(FOR_NOVA)
    logging.getLogger("kilonova.api").info("shown")
    logging.getLogger("kilonova.api").debug("too detailed")
    (line,) = capsys.readouterr().out.splitlines()
    assert "INFO kilonova.api" in line
    assert "shown" in line


def test_a_file_that_discards_the_log_is_reported(set_up, capsys):
    set_up(FOR_NOVA.replace("qualname = nova", "qualname = neutron"))
    check_file("log.ini")
    assert "log.ini discards the log" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("old", "new", "text"),
    [
        ("[loggers]\n", "", "log.ini:1: a line with a section"),
        ("[loggers]", "\ufeff[loggers]", ".* log.ini:1: save the file as UTF-8"),
        ("level = INFO", "level INFO", "log.ini:12: the line has no ="),
        ("level = INFO", "level = LOUD", r"log.ini:10: in \[logger_nova\], Unknown level: 'LOUD'"),
        ("handlers = screen", "handlers = scren", r"log.ini:10: in \[logger_nova\], 'scren' is missing"),
        ("class = StreamHandler", "class = Stream", r"log.ini:16: in \[handler_screen\], No module named 'Stream'"),
        ("(sys.stdout,)", "(sys.stdout,", r"log.ini:16: in \[handler_screen\], "),
        ("keys = context", "keys = other", r"log.ini:6: the section \[formatter_other\] is missing"),
        ("ContextFormatter", "ContextFormatter\nformat = %(message", r"log.ini:20: in \[formatter_context\], Invalid"),
        ("[formatters]", "[formaters]", "log.ini: 'formatters' is missing"),
    ],
)
def test_a_mistake_in_the_file_is_reported_with_its_line(set_up, old, new, text):
    with pytest.raises(LoggingConfigInvalid, match=f"^{text}"):
        set_up(FOR_NOVA.replace(old, new))
    with pytest.raises(LoggingConfigInvalid, match=f"^{text}"):
        check_file("log.ini")


def test_a_missing_file_is_named(set_up):
    with pytest.raises(LoggingConfigInvalid, match=r"none\.ini: no such file"):
        set_up(options="log_config_append = none.ini")


def test_without_the_package_for_the_journal_the_log_goes_to_the_output(set_up, monkeypatch, capsys):
    monkeypatch.setattr(log_config, "has_journal", lambda: False)
    set_up(options="use_journal = true\nuse_json = true")
    assert "use_journal needs the Python package systemd-python" in "".join(capsys.readouterr())
