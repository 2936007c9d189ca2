"""client.py CONNINFO STOP_FILE: tries to commit a row on a new connection every 50 ms, until the file exists.

It prints the microseconds at which each acknowledged attempt began and ended. Attempts overlap, so one that waits for a dead
server does not delay the next.
"""

import os
import sys
import threading
import time

import psycopg2

INTERVAL = 0.05
# libpq's shortest timeout for a connection is two seconds. The replica refuses an attempt, so that libpq tries the next host.
OPTIONS = "connect_timeout=2 tcp_user_timeout=2000 sslmode=disable target_session_attrs=read-write"
# Commits that wait for a replica must not use up the server's 100 connections.
SLOTS = threading.Semaphore(60)


def attempt(conninfo):
    began = time.time_ns() // 1000
    try:
        connection = psycopg2.connect(f"{conninfo} {OPTIONS}")
        connection.autocommit = True
        connection.cursor().execute("INSERT INTO writes DEFAULT VALUES")
        os.write(1, f"{began} {time.time_ns() // 1000}\n".encode())
        connection.close()
    except psycopg2.Error as error:
        os.write(2, f"{began} {' '.join(str(error).split())}\n".encode())
    finally:
        SLOTS.release()


def main(conninfo, stop_file):
    while not os.path.exists(stop_file):
        if SLOTS.acquire(blocking=False):
            threading.Thread(target=attempt, args=[conninfo], daemon=True).start()
        time.sleep(INTERVAL)


if __name__ == "__main__":
    main(*sys.argv[1:])
