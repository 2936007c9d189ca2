"""Adds a row to each store for every request, and answers with its version and their numbers of rows."""

import os
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg2
import redis


def add_row(store):
    if store == "redis":
        return redis.Redis(store).rpush("entries", "row")
    with closing(psycopg2.connect(host=store, user="postgres")) as connection, connection, connection.cursor() as cursor:
        cursor.execute("create table if not exists entries (n int); insert into entries values (1); select count(*) from entries")
        return cursor.fetchone()[0]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        counts = {str(add_row(store)) for store in os.environ["STORES"].split()}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(" ".join(["v1", *counts]).encode())


ThreadingHTTPServer(("", 8000), Handler).serve_forever()
