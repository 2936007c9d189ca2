"""Clients that curl cannot play. Each fails with an exception.

Arguments: the name of a client, an address, a port, the certificate of app.example or - for no TLS, and a pause in seconds.
"""

import queue
import socket
import ssl
import sys
import time
from pathlib import Path

import grpc

CLIENT, ADDRESS, PORT, ROOT, PAUSE = sys.argv[1:]
HOST = "app.example"


def calls():
    """Makes a unary call, a failing one, a large one, and a stream in both directions with a pause."""
    target, options = f"{ADDRESS}:{PORT}", [("grpc.ssl_target_name_override", HOST), ("grpc.enable_http_proxy", 0)]
    if ROOT == "-":
        channel = grpc.insecure_channel(target, options)
    else:
        channel = grpc.secure_channel(target, grpc.ssl_channel_credentials(Path(ROOT).read_bytes()), options)
    unary = channel.unary_unary("/test.Echo/Unary")
    answer, call = unary.with_call(b"hello", timeout=20)
    assert dict(call.trailing_metadata())["cost"] == "7"
    error = unary.future(b"fail", timeout=20).exception()
    assert (error.code(), error.details()) == (grpc.StatusCode.NOT_FOUND, "no such thing"), error
    assert len(unary(b"x" * 3_000_000, timeout=20)) > 3_000_000
    requests = queue.Queue()
    answers = channel.stream_stream("/test.Echo/Stream")(iter(requests.get, None), timeout=20 + float(PAUSE))
    for word, pause in ((b"one", 0), (b"two", float(PAUSE)), (b"three", 0)):
        time.sleep(pause)
        requests.put(word)
        assert next(answers) == word.upper()
    requests.put(None)
    assert list(answers) == []
    assert answers.code() == grpc.StatusCode.OK
    print(answer.decode())


def connect():
    connection = socket.create_connection((ADDRESS, int(PORT)), timeout=20)
    return ssl.create_default_context(cafile=ROOT).wrap_socket(connection, server_hostname=HOST).makefile("rwb")


def send(stream, text):
    stream.write(text.encode())
    stream.flush()


def read_head(stream):
    return b"".join(iter(lambda: stream.readline().strip(), b"")).decode().lower()


def websocket():
    stream = connect()
    # HAProxy refuses a handshake that has no key.
    key = "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: cm9vc3Qtd2Vic29ja2V0IQ=="
    send(stream, f"GET / HTTP/1.1\r\nHost: {HOST}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n{key}\r\n\r\n")
    head = read_head(stream)
    assert head.startswith("http/1.1 101"), head
    assert head.count("upgrade: websocket") == 1, head
    time.sleep(float(PAUSE))
    send(stream, "ping\n")
    assert stream.readline() == b"PING\n"


def upload():
    stream = connect()
    send(stream, f"POST / HTTP/1.1\r\nHost: {HOST}\r\nContent-Length: 4\r\n\r\nab")
    time.sleep(float(PAUSE))
    send(stream, "cd")
    head = read_head(stream)
    assert head.startswith("http/1.1 200"), head


{"grpc": calls, "websocket": websocket, "upload": upload}[CLIENT]()
