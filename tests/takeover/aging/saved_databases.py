"""Saves databases of the test cloud's MariaDB in the same server, and restores only the tables that have changed."""

from collections import defaultdict

import sqlalchemy as sa

from tests.takeover.deployment import get_url

_COLUMNS = """SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = %s
ORDER BY table_name, ordinal_position"""
_HEARTBEATS = {("cinder", "services"), ("neutron", "agents")}


class MariaDb:
    """A connection to the server. The saved copy of a database has the prefix `saved_`."""

    def __init__(self):
        self._engine = sa.create_engine(get_url(""), isolation_level="AUTOCOMMIT", poolclass=sa.NullPool)
        self._connection, self._saved = self._engine.connect(), {}
        self.sql("SET foreign_key_checks = 0, sql_mode = 'NO_AUTO_VALUE_ON_ZERO'")

    def close(self):
        self._connection.close()

    def sql(self, statement, *values):
        result = self._connection.exec_driver_sql(statement, values)
        return result.fetchall() if result.returns_rows else []

    def create(self, database, options=""):
        self.sql(f"DROP DATABASE IF EXISTS {database}")
        self.sql(f"CREATE DATABASE {database} {options}")

    def is_saved(self, database):
        return bool(self._list_columns(f"saved_{database}"))

    def save(self, *databases):
        for database in databases:
            self._saved.pop(database, None)
            self.create(f"saved_{database}")
            for table in self._list_columns(database):
                if self.sql(f"SELECT 1 FROM {database}.`{table}` LIMIT 1"):
                    self.sql(f"CREATE TABLE saved_{database}.`{table}` LIKE {database}.`{table}`")
                    self.sql(f"INSERT INTO saved_{database}.`{table}` SELECT * FROM {database}.`{table}`")
                else:  # without the indexes, which take most of the time
                    self.sql(f"CREATE TABLE saved_{database}.`{table}` SELECT * FROM {database}.`{table}`")

    def restore(self, *databases):
        """Bring back the saved rows, and drop the tables and columns that were added."""
        for database in databases:
            if database not in self._saved:
                self._saved[database] = self._list_columns(f"saved_{database}"), self.checksum(f"saved_{database}")
            columns, checksums = self._saved[database]
            for table, present in self._list_columns(database).items():
                if table not in columns:
                    self.sql(f"DROP TABLE {database}.`{table}`")
                for column in set(present) - set(columns.get(table, present)):
                    self.sql(f"ALTER TABLE {database}.`{table}` DROP COLUMN `{column}`")
            for table, checksum in self.checksum(database).items():
                if checksum != checksums[table] and (database, table) not in _HEARTBEATS:
                    self.sql(f"DELETE FROM {database}.`{table}`")
                    self.sql(f"INSERT INTO {database}.`{table}` SELECT * FROM saved_{database}.`{table}`")

    def checksum(self, database):
        """Return a checksum of each table's rows."""
        tables = [f"{database}.`{table}`" for (table,) in self.sql(f"SHOW TABLES FROM {database}")]
        return {name.partition(".")[2]: value for name, value in self.sql(f"CHECKSUM TABLE {', '.join(tables)}")}

    def _list_columns(self, database):
        columns = defaultdict(list)
        for table, column in self.sql(_COLUMNS, database):
            columns[table].append(column)
        return dict(columns)
