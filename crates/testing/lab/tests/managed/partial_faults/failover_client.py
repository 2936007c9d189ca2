"""Writes numbered rows on one connection until a file exists, and prints each acknowledged row with its primary and its times.

The arguments are the engine, the database's address, the first number and the file. A statement has no timeout, so the client stays
with a former primary for as long as that connection lasts.
"""

import os
import sys
import threading
import time

engine, address, first, stop_file = sys.argv[1:]
LOGIN = {"host": address, "user": "ann", "password": "secret", "database": "shop", "connect_timeout": 2}

if engine == "mysql":
    import pymysql as driver

    # The end of MariaDB's UUIDs is the container's MAC address, or else constant while the server runs.
    IDENTITY = "SELECT CONCAT(@@server_id, '-', RIGHT(UUID(), 12))"
else:
    import psycopg2 as driver

    IDENTITY = "SELECT host(inet_server_addr())"


def now():
    return time.time_ns() // 1_000_000


def write_rows():
    row = int(first)
    while True:
        try:
            connection = driver.connect(**LOGIN)
            cursor = connection.cursor()
            cursor.execute(IDENTITY)
            (primary,) = cursor.fetchone()
            while True:
                row, began = row + 1, now()
                cursor.execute("INSERT INTO t VALUES (%s)", [row])
                connection.commit()
                print(row, primary, began, now(), flush=True)
                time.sleep(0.05)
        except driver.Error:
            time.sleep(0.1)


threading.Thread(target=write_rows, daemon=True).start()
while not os.path.exists(stop_file):
    time.sleep(0.1)
os._exit(0)
