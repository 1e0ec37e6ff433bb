"""A stand-in for the kubelet that serves only `kubectl port-forward`, over SPDY/3.

Usage: kubelet.py CERTIFICATE KEY KUBECTL

Pod mN is the network namespace hN. Like a container runtime, this connects to 127.0.0.1 inside the
pod, and reports a failure on the request's error stream.
"""

import asyncio
import contextlib
import ctypes
import socket
import ssl
import struct
import sys
import zlib
from pathlib import Path

CONTROL = 0x8003_0000
SYN_STREAM, SYN_REPLY, RST_STREAM, PING = (CONTROL + kind for kind in (1, 2, 3, 6))
FIN = 1


def read_dictionary(kubectl: str) -> bytes:
    """Returns SPDY's fixed dictionary for header compression, which every client contains."""
    program = Path(kubectl).read_bytes()
    start = program.index(b"\0\0\0\x07options\0\0\0\x04head")
    return program[start : start + 1423]


def socket_in(pod: str) -> socket.socket:
    """Returns a socket in the pod's namespace. Existing sockets stay in theirs."""
    with open(f"/run/netns/h{int(pod[1:])}") as namespace:
        if ctypes.CDLL(None).setns(namespace.fileno(), 0) != 0:
            raise OSError(f"cannot enter {pod}")
    return socket.socket()


def parse_headers(block: bytes) -> dict[str, str]:
    words: list[str] = []
    block = block[4:]
    while block:
        end = 4 + int.from_bytes(block[:4], "big")
        words.append(block[4:end].decode())
        block = block[end:]
    return dict(zip(words[::2], words[1::2]))


class Session:
    """The connection of one `kubectl port-forward`."""

    def __init__(self, pod: str, client: asyncio.StreamWriter, dictionary: bytes) -> None:
        self.pod = pod
        self.client = client
        self.compressor = zlib.compressobj(zdict=dictionary)
        self.decompressor = zlib.decompressobj(zdict=dictionary)
        self.error_streams: dict[str, int] = {}
        self.targets: dict[int, tuple[asyncio.StreamWriter, asyncio.Task[None]]] = {}

    def send(self, head: int, body: bytes = b"", flags: int = 0) -> None:
        self.client.write(struct.pack(">II", head, flags << 24 | len(body)) + body)

    async def copy(self, source: asyncio.StreamReader, stream: int, errors: int) -> None:
        with contextlib.suppress(OSError):
            while data := await source.read(32768):
                self.send(stream, data)
        self.send(stream, flags=FIN)
        self.send(errors, flags=FIN)

    async def open_stream(self, frame: bytes) -> None:
        stream = int.from_bytes(frame[:4], "big")
        headers = parse_headers(self.decompressor.decompress(frame[10:]))
        self.send(SYN_REPLY, frame[:4] + self.compressor.compress(bytes(4)) + self.compressor.flush(zlib.Z_SYNC_FLUSH))
        if headers["streamtype"] == "error":
            self.error_streams[headers["requestid"]] = stream
            return
        errors, port = self.error_streams.pop(headers["requestid"]), int(headers["port"])
        target = socket_in(self.pod)
        if target.connect_ex(("127.0.0.1", port)) == 0:
            reader, writer = await asyncio.open_connection(sock=target)
            self.targets[stream] = writer, asyncio.create_task(self.copy(reader, stream, errors))
            return
        target.close()
        reason = f"dial tcp4 127.0.0.1:{port}: connect: connection refused"
        self.send(errors, f"error forwarding port {port} to pod {self.pod}, uid : {reason}".encode(), FIN)
        self.send(stream, flags=FIN)

    def close_stream(self, stream: int) -> None:
        if stream in self.targets:
            self.targets.pop(stream)[0].close()

    async def handle(self, head: int, flags: int, body: bytes) -> None:
        if head == SYN_STREAM:
            await self.open_stream(body)
        elif head == PING:
            self.send(PING, body)
        elif head == RST_STREAM:
            self.close_stream(int.from_bytes(body[:4], "big"))
        elif head in self.targets:
            self.targets[head][0].write(body)
            if flags & FIN:
                self.close_stream(head)


async def main(certificate: str, key: str, kubectl: str) -> None:
    dictionary = read_dictionary(kubectl)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
        writer.write(
            b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n"
            b"X-Stream-Protocol-Version: portforward.k8s.io\r\n\r\n"
        )
        session = Session(path.split("?")[0].split("/")[3], writer, dictionary)
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while True:
                head, rest = struct.unpack(">II", await reader.readexactly(8))
                await session.handle(head, rest >> 24, await reader.readexactly(rest & 0xFF_FFFF))
        for stream in list(session.targets):
            session.close_stream(stream)
        writer.close()

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    server = await asyncio.start_server(serve, "10.9.0.9", 10250, ssl=tls)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
