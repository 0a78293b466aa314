"""Database URLs: accepted forms, default drivers, and errors for invalid ones."""

from __future__ import annotations

import socket

import pytest

from kilonova.sql import connectivity
from kilonova.sql.engine import Database
from kilonova.sql.urls import DatabaseUrlInvalid, derive_url, parse
from tests.deploy.temporary_databases import databases


@pytest.mark.parametrize(
    ("text", "driver"),
    [
        ("sqlite:////x.db", "sqlite"),
        ("postgresql://u:p@h/d", "postgresql+psycopg"),
        ("mysql://u:p@h/d", "mysql+pymysql"),
        ("mariadb://u:p@h/d", "mariadb+pymysql"),
        ("mysql+pymysql://u:p@h/d?charset=utf8mb4", "mysql+pymysql"),
    ],
)
def test_the_driver_need_not_be_named(text: str, driver: str) -> None:
    assert parse(text).drivername == driver


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("", "form"),
        ("nonsense", "form"),
        ("mysql://u:secret@h:port/d", "form"),
        ("oracle://u:secret@h/d", "none of"),
        ("postgresql://u:secret@h", "names no database"),
        ("mysql:/u:secret@h/d", "form"),
        ("mysql://u:p@secret@h/d", "%40"),
        ("mysql://u:secret@h:99999999999999999999/d", "its port"),
        ("mysql+a+b://u:secret@h/d", "more than one driver"),
        ("mysql://u:secret@h/d?connect_timeout=x", "options is invalid"),
        ("mysql://u:secret@h/d?read_timeout=1&read_timeout=2", "options is invalid"),
        pytest.param("postgresql://u:secret@h/d?prepare_threshold=" + "9" * 5000, "neither", id="long number"),
        ("sqlite:///a.db?timeout=x", "options is invalid"),
        ("sqlite:///a%00.db", "null character"),
        ("sqlite:///a\udcff.db", "not UTF-8"),
        ("postgresql+magic://u:secret@h/d", "plugin|driver"),
        ("mysql+aiomagic://u:secret@h/d", "plugin|driver"),
    ],
)
def test_what_is_no_address_of_ours_is_refused_without_its_password(text: str, words: str) -> None:
    with pytest.raises(DatabaseUrlInvalid, match=words) as refused:
        Database(text)
    assert "secret" not in refused.value.text


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("mysql://u:secret@{here}/d?sslmode=require", "sslmode"),
        ("mysql://u:secret@{here}/d?charset=utf9", "charset is unknown"),
        ("mysql://u:secret@{here}/d?compress=1", "not supported"),
        ("mysql://u:secret@{here}/d?ssl_ca={file}.missing", "No such file"),
        ("mysql://u:secret@{here}/d?ssl_ca={file}", "certificate"),
        ("mysql://u:secret@{here}/d?read_default_file={file}", "malformed"),
        ("mysql://u:secret€@{here}/d", "latin-1 lacks"),
        ("postgresql://u:secret@{here}/d?charset=utf8", "charset"),
    ],
)
@pytest.mark.integration
def test_an_option_that_the_driver_refuses_when_it_connects_is_named(text, words, tmp_path):
    (file := tmp_path / "my.cnf").write_text("password = secret\n")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        database = Database(text.format(here=f"127.0.0.1:{closed.getsockname()[1]}", file=file))
        with pytest.raises(connectivity.DatabaseUnreachable, match=f"cannot use the address.*{words}") as refused:
            connectivity.wait(database)
        database.dispose()
    assert "secret" not in refused.value.text


def test_a_driver_that_is_not_there_is_named_with_what_brings_it() -> None:
    with pytest.raises(DatabaseUrlInvalid, match=r"psycopg2 is not installed; `pip install 'psycopg\[binary\]'`"):
        Database("postgresql+psycopg2://u:p@h/d")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("mysql+pymysql://u:p%40@h/nova?charset=utf8", "mysql+pymysql://u:p%40@h/nova_cell0?charset=utf8"),
        ("postgresql+psycopg://u:p@h:1/nova.x", "postgresql+psycopg://u:p@h:1/nova.x_cell0"),
        ("sqlite:////var/lib.d/nova.db", "sqlite:////var/lib.d/nova_cell0.db"),
        ("sqlite:////var/lib.d/nova", "sqlite:////var/lib.d/nova_cell0"),
    ],
)
def test_a_database_beside_another_has_an_ending_after_its_name(text: str, expected: str) -> None:
    assert derive_url(text, "_cell0") == expected


def test_a_prepare_threshold_that_is_neither_a_number_nor_none_is_refused() -> None:
    with pytest.raises(DatabaseUrlInvalid, match="prepare_threshold"):
        Database("postgresql://127.0.0.1/db?prepare_threshold=never")


@pytest.mark.parametrize("kind", ["postgresql"])
def test_a_database_without_an_encoding_is_refused_with_the_remedy(kind):
    with databases(kind, ("ascii",)) as url:
        database = Database(url("ascii") + "?client_encoding=SQL_ASCII")  # the default of such a database
        with pytest.raises(DatabaseUrlInvalid, match="createdb -E UTF8"), database.read():
            pass
        database.dispose()
