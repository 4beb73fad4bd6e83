"""Uses a device that is offered through ESPHome, with aioesphomeapi.

    esphome_client.py serial|zwave HOST PORT KEY

With "serial", it sets 4800 8N1, writes "ping" and reads four bytes. With "zwave", it asks the stick for its home ID.
It then prints what it has seen as JSON. KEY may be empty.
"""

import asyncio
import json
import sys

from aioesphomeapi import APIClient
from aioesphomeapi.api_pb2 import ZWaveProxyFrame

ACK = b"\x06"
ASK_HOME_ID = bytes.fromhex("01030020dc")


async def use_serial(client: APIClient) -> dict[str, object]:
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

    return {
        "ports": [proxy.name for proxy in capabilities.serial_proxies],
        "entities": len(entities),
        "statuses": [response.status for response in responses],
        "data": data.decode(),
    }


async def use_zwave(client: APIClient) -> dict[str, object]:
    capabilities = await client.device_capabilities_compat(await client.device_info())

    # APIClient has no methods for frames, because Home Assistant leaves them to Z-Wave JS.
    connection = client._get_connection()
    received = asyncio.StreamReader()
    connection.add_message_callback(lambda message: received.feed_data(message.data), (ZWaveProxyFrame,))
    responses = [await client.zwave_proxy_subscribe_await_response()]
    connection.send_message(ZWaveProxyFrame(data=ASK_HOME_ID))
    data = await received.readexactly(3)  # the ACK, and the start and length of the response
    data += await received.readexactly(data[2])
    connection.send_message(ZWaveProxyFrame(data=ACK))
    responses.append(await client.zwave_proxy_unsubscribe_await_response())

    return {
        "features": capabilities.zwave_proxy.feature_flags,
        "home": f"{capabilities.zwave_proxy.home_id:08x}",
        "statuses": [response.status for response in responses],
        "data": data.hex(),
    }


async def main(proxy: str, host: str, port: str, key: str) -> None:
    use = {"serial": use_serial, "zwave": use_zwave}[proxy]
    client = APIClient(host, int(port), noise_psk=key or None)
    await client.connect(login=True)
    seen = await use(client)
    await client.disconnect()
    print(json.dumps(seen))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
