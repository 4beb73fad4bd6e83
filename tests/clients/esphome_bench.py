"""Measures a device that echoes at 115,200 baud, through aioesphomeapi or through a tty.

    esphome_bench.py HOST PORTNAME KEY
    esphome_bench.py TTY

It prints the median round trip of 16 bytes in seconds, and the bytes per second of an echoed stream.
"""

import asyncio
import os
import statistics
import sys
import time
import tty
from collections.abc import Callable

import aioesphomeapi

POLLS, POLL_INTERVAL = 100, 0.05
BYTES_PER_SECOND, STREAM_SECONDS, CHUNK = 11520, 5, 128

type Write = Callable[[bytes], object]


async def open_proxy(received: asyncio.StreamReader, host: str, name: str, key: str) -> Write:
    client = aioesphomeapi.APIClient(host, 6053, None, noise_psk=key)
    await client.connect(login=True)
    instance = [port.name for port in (await client.device_info()).serial_proxies].index(name)
    client.subscribe_serial_proxy_data(lambda message: received.feed_data(message.data))
    await client.serial_proxy_subscribe_await_response(instance)
    return lambda data: client.serial_proxy_write(instance, data)


async def open_tty(received: asyncio.StreamReader, path: str) -> Write:
    fd = os.open(path, os.O_RDWR | os.O_NOCTTY)
    tty.setraw(fd)
    asyncio.get_running_loop().add_reader(fd, lambda: received.feed_data(os.read(fd, 4096)))
    return lambda data: os.write(fd, data)


async def echo(received: asyncio.StreamReader, write: Write, size: int) -> float:
    """Writes at the speed of the line, and returns the time until the last byte is back."""
    data, began = os.urandom(size), time.monotonic()
    for at in range(0, size, CHUNK):
        await asyncio.sleep(began + at / BYTES_PER_SECOND - time.monotonic())
        write(data[at : at + CHUNK])
    if await asyncio.wait_for(received.readexactly(size), 30) != data:
        sys.exit("the echo differs from the data")
    return time.monotonic() - began


async def main() -> None:
    received = asyncio.StreamReader(limit=1 << 20)
    write = await (open_tty if len(sys.argv) == 2 else open_proxy)(received, *sys.argv[1:])
    await echo(received, write, 16)

    times = []
    for _ in range(POLLS):
        await asyncio.sleep(POLL_INTERVAL)
        times.append(await echo(received, write, 16))
    size = BYTES_PER_SECOND * STREAM_SECONDS
    print(statistics.median(times), size / await echo(received, write, size))


asyncio.run(main())
