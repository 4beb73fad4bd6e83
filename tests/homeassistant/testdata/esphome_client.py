"""Uses a device that is offered through ESPHome, with aioesphomeapi.

    esphome_client.py HOST PORT KEY

It sets 4800 8N1, writes "ping" and reads four bytes. It then prints what it has seen as JSON. KEY may be empty.
"""

import asyncio
import json
import sys

from aioesphomeapi import APIClient


async def main(host: str, port: str, key: str) -> None:
    client = APIClient(host, int(port), noise_psk=key or None)
    await client.connect(login=True)
    device, entities, _ = await client.device_info_and_list_entities()
    capabilities = await client.device_capabilities_compat(device)

    received = asyncio.StreamReader()
    client.subscribe_serial_proxy_data(lambda message: received.feed_data(message.data))
    responses = [
        await client.serial_proxy_subscribe_await_response(0),
        await client.serial_proxy_configure_await_response(0, 4800),
    ]
    client.serial_proxy_write(0, b"ping")
    responses.append(await client.serial_proxy_flush(0))
    data = await received.readexactly(4)
    await client.disconnect()

    seen = {
        "ports": [proxy.name for proxy in capabilities.serial_proxies],
        "entities": len(entities),
        "statuses": [response.status for response in responses],
        "data": data.decode(),
    }
    print(json.dumps(seen))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
