"""Clients of every engine, which know nothing of the console's diagnosis.

Usage: clients.py write HOST…       writes through each host, and prints START HOST SECONDS ok|failed for each write
       clients.py fill HOST COUNT   stores large values; `0 SECONDS` stores one after each such pause, for ever
       clients.py read HOST COUNT   runs that many clients that read the large values again and again
       clients.py poll HOST         reads the first large value 100 times a second
       clients.py churn HOST        creates and deletes things
       clients.py careless HOST     hangs up on its writes, on the engines that use HTTP
"""

import base64
import http.client
import itertools
import json
import os
import random
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable

TIMEOUT = float(os.environ.get("CLIENT_TIMEOUT", "5"))
LARGE = base64.b64encode(os.urandom(45_000)).decode()


class Client:
    def __init__(self, host: str) -> None:
        self.address = f"10.9.0.{host}"

    def put(self, key: str, value: str) -> None:
        raise NotImplementedError

    def delete(self, key: str) -> None:
        raise NotImplementedError

    def read_large(self, number: int) -> None:
        raise NotImplementedError


class Http(Client):
    def __init__(self, host: str) -> None:
        super().__init__(host)
        port = int(os.environ["API_PORT"])
        self.link = http.client.HTTPConnection(self.address, port, timeout=TIMEOUT)
        if os.environ["DEPLOYMENT"] == "production":
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            tls.load_verify_locations("ca.crt")
            if os.path.exists("client.crt"):
                tls.load_cert_chain("client.crt", "client.key")
            self.link = http.client.HTTPSConnection(self.address, port, timeout=TIMEOUT, context=tls)

    def call(self, method: str, path: str, body: object = None) -> None:
        headers = {"X-Vault-Token": os.environ.get("VAULT_TOKEN", ""), "Accept-Encoding": "identity"}
        if "ROOT_TOKEN" in os.environ:
            headers[f"X-{os.environ['ENGINE']}-Token"] = os.environ["ROOT_TOKEN"]
        self.link.request(method, path, None if body is None else json.dumps(body), headers)
        reply = self.link.getresponse()
        text = reply.read()
        if reply.status >= 300:
            raise OSError(text[:200])


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Etcd(Http):
    def put(self, key: str, value: str) -> None:
        self.call("POST", "/v3/kv/put", {"key": encoded(key), "value": encoded(value)})

    def delete(self, key: str) -> None:
        self.call("POST", "/v3/kv/deleterange", {"key": encoded(key)})

    def read_large(self, number: int) -> None:
        self.call("POST", "/v3/kv/range", {"key": encoded("large"), "range_end": encoded("largf")})


class Vault(Http):
    def put(self, key: str, value: str) -> None:
        self.call("PUT", f"/v1/cubbyhole/{key}", {"value": value})

    def delete(self, key: str) -> None:
        self.call("DELETE", f"/v1/cubbyhole/{key}")

    def read_large(self, number: int) -> None:
        self.call("GET", f"/v1/cubbyhole/large{number}")


class Nomad(Http):
    def put(self, key: str, value: str) -> None:
        self.call("PUT", f"/v1/namespace/{key}", {"Name": key, "Meta": {"value": value}})

    def delete(self, key: str) -> None:
        self.call("DELETE", f"/v1/namespace/{key}")

    def read_large(self, number: int) -> None:
        self.call("GET", "/v1/namespaces?stale")


class Consul(Http):
    def put(self, key: str, value: str) -> None:
        self.call("PUT", f"/v1/kv/{key}", value)

    def delete(self, key: str) -> None:
        self.call("DELETE", f"/v1/kv/{key}")

    def read_large(self, number: int) -> None:
        self.call("GET", "/v1/kv/large?recurse&stale")


class Nats(Client):
    def __init__(self, host: str) -> None:
        super().__init__(host)
        self.link = socket.create_connection((self.address, 4222), TIMEOUT)
        self.lines = self.link.makefile("rb")
        self.inbox = f"in{os.urandom(8).hex()}"
        self.link.sendall(f'CONNECT {{"verbose":false}}\r\nSUB {self.inbox} 1\r\n'.encode())

    def request(self, subject: str, body: str) -> None:
        self.link.sendall(f"PUB {subject} {self.inbox} {len(body)}\r\n{body}\r\n".encode())
        while not (line := self.lines.readline()).startswith(b"{"):
            if not line:
                raise OSError("closed")
            if line.startswith(b"PING"):
                self.link.sendall(b"PONG\r\n")
        if b'"error"' in line[:200]:
            raise OSError(line[:200])

    def put(self, key: str, value: str) -> None:
        if key.startswith("brief"):
            consumer = {"stream_name": "ORDERS", "config": {"durable_name": key}}
            self.request(f"$JS.API.CONSUMER.CREATE.ORDERS.{key}", json.dumps(consumer))
        else:
            self.request("ORDERS", value)

    def delete(self, key: str) -> None:
        self.request(f"$JS.API.CONSUMER.DELETE.ORDERS.{key}", "")

    def read_large(self, number: int) -> None:
        self.request("$JS.API.STREAM.MSG.GET.ORDERS", json.dumps({"last_by_subj": "ORDERS"} if number == 0 else {"seq": 300 + number}))


class Native(Client):
    def __init__(self, host: str) -> None:
        super().__init__(host)
        command = ["raft-tui", "client", "--endpoints", f"{self.address}:7101"]
        command += ["--token-file", "token", "--tls-ca", "certs/ca.pem"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)

    def request(self, operation: dict[str, str]) -> None:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(json.dumps({"op": 1, **operation}) + "\n")
        if '"e":"ok"' not in (reply := self.process.stdout.readline()):
            self.process.kill()
            self.process.wait()
            raise OSError(reply)

    def put(self, key: str, value: str) -> None:
        self.request({"f": "set", "k": key, "a": value})

    def delete(self, key: str) -> None:
        self.request({"f": "del", "k": key})

    def read_large(self, number: int) -> None:
        self.request({"f": "get", "k": f"large{number}"})


CLIENTS: dict[str, Callable[[str], Client]] = {
    "etcd": Etcd,
    "vault": Vault,
    "nomad": Nomad,
    "consul": Consul,
    "nats": Nats,
    "native": Native,
}


def repeat(host: str, action: Callable[[Client, int], None], pause: float, is_logged: bool = False) -> None:
    client = None
    chance = random.Random(host)
    for number in itertools.count():
        began = time.time()
        try:
            client = client or CLIENTS[os.environ["ENGINE"]](host)
            action(client, number)
        except (OSError, http.client.HTTPException):
            client = None
        if is_logged:
            os.write(1, f"{began:.3f} {host} {time.time() - began:.3f} {'ok' if client else 'failed'}\n".encode())
        # A regular pause could fall into step with a fault.
        time.sleep(pause * chance.uniform(0.5, 1.5) if client else 0.2)


def create_and_delete(client: Client, number: int) -> None:
    client.put(f"brief{number}", "x")
    time.sleep(0.3)
    client.delete(f"brief{number}")


def abandon_write(client: Client, number: int) -> None:
    if isinstance(client, Http):
        client.link.close()
        client.link.connect()
        client.link.sock.settimeout(0.0005 * (1 + number % 4))
    client.put("abandoned", "x")


def main(task: str, host: str, *more: str) -> None:
    if task == "write":
        for each in (host, *more):
            threading.Thread(target=repeat, args=(each, lambda it, n: it.put("key", str(n)), 0.2, True)).start()
    elif task == "read":
        for _ in range(int(more[0])):
            threading.Thread(target=repeat, args=(host, lambda it, n: it.read_large(n % 50), 0)).start()
    elif task == "poll":
        repeat(host, lambda it, _: it.read_large(0), 0.01)
    elif task == "careless":
        repeat(host, abandon_write, 0.5)
    elif task == "churn":
        repeat(host, create_and_delete, 0.02)
    elif more[0] == "0":
        repeat(host, lambda it, n: it.put(f"large{n}", LARGE), float(more[1]))
    else:
        client = CLIENTS[os.environ["ENGINE"]](host)
        for number in range(int(more[0])):
            client.put(f"large{number}", LARGE)


main(*sys.argv[1:])
