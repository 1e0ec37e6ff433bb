"""Carries Ethernet frames between two interfaces, late or not at all. Not every kernel has netem.

Usage: wire.py ONE OTHER ROUND_TRIP_MS LOSS_PERCENT peers|all ON_SECONDS PERIOD_SECONDS SEED
With `peers`, only the frames between two members are affected.
"""

import collections
import random
import select
import socket
import sys
import time

SOL_PACKET = 263
PACKET_VNET_HDR = 15
PACKET_IGNORE_OUTGOING = 23
ALL_PROTOCOLS = 3
# Each frame starts with the kernel's offload header, so that large segments pass unchanged.
ETHER_TYPE = slice(22, 24)
HOST_NUMBERS = (39, 43)


def open_link(name: str) -> socket.socket:
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS))
    link.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    link.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
    link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
    link.bind((name, 0))
    return link


def is_affected(frame: bytes, scope: str) -> bool:
    if frame[ETHER_TYPE] != b"\x08\x00":
        return False
    return scope == "all" or all(frame[at] <= 5 for at in HOST_NUMBERS)


def carry(one: str, other: str, round_trip_ms: str, loss: str, scope: str, on: str, period: str, seed: str) -> None:
    links = [open_link(one), open_link(other)]
    chance = random.Random(seed)
    delayed: collections.deque[tuple[float, socket.socket, bytes]] = collections.deque()
    began = time.monotonic()
    print("ready", flush=True)
    while True:
        wait = max(0, delayed[0][0] - time.monotonic()) if delayed else None
        for link in select.select(links, [], [], wait)[0]:
            frame = link.recv(1 << 17)
            to = links[1 - links.index(link)]
            now = time.monotonic()
            if (now - began) % float(period) >= float(on) or not is_affected(frame, scope):
                to.send(frame)
            elif chance.random() * 100 >= float(loss):
                delayed.append((now + float(round_trip_ms) / 2000, to, frame))
        while delayed and delayed[0][0] <= time.monotonic():
            _, to, frame = delayed.popleft()
            to.send(frame)


carry(*sys.argv[1:])
