"""Runs on a node: `database_client.py postgres|mariadb|sqlite [REST]` lists the rows, and then keeps committing."""
# ruff: noqa: PLC0415, S608 (a node has only one of the drivers; all values are our own)

import os
import sys
import time
from contextlib import suppress

POSTGRES = "setpriv --reuid nobody --regid nogroup --clear-groups /usr/lib/postgresql/*/bin"
"""What precedes the name of one of its programs."""
ROW_BYTES = 60_000
"""So large that the files keep growing."""


def connect(kind):
    """A connection that commits each statement; None while the server starts."""
    if kind == "sqlite":
        import sqlite3

        connection = sqlite3.connect("/srv/vm/db/file", isolation_level=None)
        connection.execute("pragma journal_mode=wal")
        return connection
    if kind == "postgres":
        import psycopg2

        with suppress(psycopg2.OperationalError):
            connection = psycopg2.connect(host="/run/db", user="nobody", dbname="postgres")
            connection.autocommit = True
            return connection
    else:
        import pymysql

        with suppress(pymysql.OperationalError):
            return pymysql.connect(unix_socket="/run/db/socket", database="mysql", autocommit=True)
    return None


def main(kind, rest="0"):
    while not (connection := connect(kind)):
        time.sleep(0.5)
    cursor = connection.cursor()
    cursor.execute("create table if not exists t (n bigint primary key, body text)")
    cursor.execute(f"select n from t where length(body) = {ROW_BYTES}")
    print(*(f"HAS {row[0]}" for row in cursor.fetchall()), "LISTED", sep="\n", flush=True)
    while True:
        number = time.time_ns()
        cursor.execute(f"insert into t values ({number}, '{os.urandom(ROW_BYTES // 2).hex()}')")
        print(f"SAVED {number}", flush=True)
        time.sleep(float(rest))


if __name__ == "__main__":
    main(*sys.argv[1:])
