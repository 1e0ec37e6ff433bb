"""Sends a request to a NATS server, and fails if the reply is an error.

Usage: nats_request.py HOST USER SUBJECT [BODY [TIMES]]
The body `-` means 20 kB that do not compress well. `%n` in the subject and the body is the number of the request.
"""

import json
import random
import socket
import ssl
import sys


def request(host: str, user: str, subject: str, body: str = "", times: str = "1") -> None:
    link = socket.create_connection((host, 4222), 5)
    if b'"tls_required":true' in link.recv(65536):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations("ca.crt")
        link = context.wrap_socket(link, server_hostname=host)
    lines = link.makefile()
    login = {"user": user, "pass": "secret"} if user else {}
    link.sendall(f"CONNECT {json.dumps({'verbose': False, **login})}\r\nSUB reply 1\r\n".encode())
    noise = random.Random(0)
    for number in range(int(times)):
        message = noise.randbytes(10_000).hex() if body == "-" else body.replace("%n", str(number))
        numbered = subject.replace("%n", str(number))
        link.sendall(f"PUB {numbered} reply {len(message)}\r\n{message}\r\n".encode())
        reply = next(line for line in lines if line.startswith("{"))
        if "error" in json.loads(reply):
            sys.exit(reply)
    print(reply)


request(*sys.argv[1:])
