"""Statements about a database server and its sessions: whether it accepts writes, and which sessions are working.

The functions take a connection of the driver, raise the driver's errors, and leave no transaction open.
"""

from __future__ import annotations

from typing import Any, Final

from kilonova.core import tcp

APPLICATION: Final = "kilonova"
"""The word in PostgreSQL's `application_name` that precedes the key of a session."""
IDLE_TRANSACTION_TIMEOUT: Final = 15
"""Seconds for which a transaction may wait for its client, before it is rolled back to release its locks."""
STANDBY_TIMEOUT: Final = 10
"""Seconds for which a commit may wait for a synchronous standby, before the server counts as unavailable."""
READ_ONLY: Final = "the server is read-only"
NOT_READY: Final = "the Galera node is not ready"
LAGGING: Final = "the Galera node is desynced and lags behind"
NO_STANDBY: Final = "commits wait for a synchronous standby"
PROBLEMS: Final = (READ_ONLY, NOT_READY, LAGGING, NO_STANDBY)

_SYNCED: Final = "4"  # wsrep_local_state
_MAX_LAG: Final = 16  # write sets; a synced node with a longer queue makes the cluster wait for it
_WAITS_FOR_CLIENT: Final = "(state LIKE 'idle%' OR COALESCE(wait_event, '') IN ('ClientRead', 'ClientWrite'))"
_MARIADB_KEY: Final = "CONCAT(id, '@', host)"  # the nodes of a cluster use the same ids


def find_problem(driver: Any, dialect: str) -> str | None:
    """Return why the server cannot be the one that takes all reads and writes, or None if it can."""
    if dialect == "postgresql":
        return READ_ONLY if _query(driver, "SHOW transaction_read_only")[0][0] == "on" else None
    variables = dict(_query(driver, "SHOW GLOBAL VARIABLES WHERE variable_name IN ('read_only', 'wsrep_on')"))
    if variables.get("wsrep_on") == "ON":
        status = dict(_query(driver, "SHOW GLOBAL STATUS LIKE 'wsrep%'"))
        if (status.get("wsrep_ready"), status.get("wsrep_cluster_status")) != ("ON", "Primary"):
            return NOT_READY
        # A donor that has applied all write sets stays in use: it may be the last node.
        if status["wsrep_local_state"] != _SYNCED and int(status["wsrep_local_recv_queue"]) > _MAX_LAG:
            return LAGGING
    return None if variables["read_only"] == "OFF" else READ_ONLY


def find_stalled_commits(driver: Any, dialect: str) -> str | None:
    """Return NO_STANDBY if a commit has waited for STANDBY_TIMEOUT, or else None."""
    stalled = f"wait_event = 'SyncRep' AND {_has_lasted(STANDBY_TIMEOUT)}"
    if dialect == "postgresql" and _query(driver, f"SELECT 1 FROM pg_stat_activity WHERE {stalled} LIMIT 1"):
        return NO_STANDBY
    return None


def limit_idle_transactions(driver: Any, dialect: str) -> None:
    """Make the server roll back this session's transaction if the client vanishes or freezes.

    A limit that the server already has is kept. Behind a PostgreSQL pooler the session is shared, and stays unchanged.
    """
    if dialect == "postgresql":
        settings = (
            f"('idle_in_transaction_session_timeout', '{IDLE_TRANSACTION_TIMEOUT}s'),"
            f" ('tcp_user_timeout', '{IDLE_TRANSACTION_TIMEOUT}s'), ('tcp_keepalives_idle', '{tcp.PEER_TIMEOUT}s'),"
            " ('tcp_keepalives_interval', '2s')"
        )
        _query(
            driver,
            f"SELECT set_config(name, value, false) FROM (VALUES {settings}) AS wanted (name, value)"
            f" WHERE pg_backend_pid() = {driver.info.backend_pid}"
            " AND (name LIKE 'tcp_keepalives%' OR current_setting(name) = '0')",
        )
        return
    current = dict(_query(driver, "SHOW VARIABLES LIKE 'idle_transaction_timeout'"))
    if current.get("idle_transaction_timeout", "0") == "0":
        name = next(iter(current), "wait_timeout")  # MySQL can only limit all idle time
        _query(driver, f"SET {name} = {IDLE_TRANSACTION_TIMEOUT}, net_write_timeout = {IDLE_TRANSACTION_TIMEOUT}")


def read_mariadb_key(driver: Any) -> str | None:
    """Return the key of this session, or None behind a proxy that shares sessions between its clients."""
    own = f"id = CONNECTION_ID() AND id = {driver.thread_id()}"
    rows = _query(driver, f"SELECT {_MARIADB_KEY} FROM information_schema.processlist WHERE {own}")
    return str(rows[0][0]) if rows else None


def list_working(driver: Any, dialect: str) -> set[str]:
    """Return the keys of the sessions that execute a statement or wait for a lock, or did so within a second."""
    if dialect == "postgresql":
        key = f"substring(application_name from '{APPLICATION}-[0-9a-f]+')"
        text = f"SELECT {key} FROM pg_stat_activity WHERE NOT ({_WAITS_FOR_CLIENT} AND {_has_lasted(1)})"
    else:
        waits = "command = 'Sleep' OR COALESCE(state, '') IN ('Writing to net', 'Sending to client')"
        text = f"SELECT {_MARIADB_KEY} FROM information_schema.processlist WHERE NOT (({waits}) AND time >= 1)"
    return {row[0] for row in _query(driver, text)}


def end_abandoned_blockers(driver: Any, dialect: str) -> int:
    """End Kilonova's PostgreSQL sessions that block others while they wait for their client, and return their number.

    The server's own limit applies neither behind a pooler nor in the middle of a pipeline of statements. If the
    operator has set a longer one, that counts.
    """
    if dialect != "postgresql":
        return 0
    own_limit = "SELECT reset_val::float / 1000 FROM pg_settings WHERE name = 'idle_in_transaction_session_timeout'"
    abandoned = (
        f"SELECT pid FROM pg_stat_activity WHERE usename = current_user AND application_name LIKE '%{APPLICATION}-%'"
        f" AND {_WAITS_FOR_CLIENT} AND {_has_lasted(f'GREATEST({IDLE_TRANSACTION_TIMEOUT}, ({own_limit}))')}"
    )
    blockers = "SELECT unnest(pg_blocking_pids(pid)) FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
    return len(_query(driver, f"SELECT pg_terminate_backend(pid) FROM ({abandoned} INTERSECT {blockers}) AS found"))


def _has_lasted(seconds: float | str) -> str:
    return f"state_change < clock_timestamp() - make_interval(secs => {seconds})"


def _query(driver: Any, text: str) -> list[Any]:
    cursor = driver.cursor()
    cursor.execute(text)
    rows = list(cursor.fetchall()) if cursor.description else []
    cursor.close()
    if hasattr(driver, "pgconn"):  # psycopg begins a transaction even for these statements
        driver.commit()
    return rows
