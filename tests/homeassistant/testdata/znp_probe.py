"""Connects to a TI stick with ZHA's library, as ZHA does when it probes a port and at each start."""

import asyncio
import sys

from zigpy_znp.zigbee.application import ControllerApplication


async def main(port: str) -> None:
    app = ControllerApplication({"device": {"path": port}})
    try:
        await app.connect()
        print("connected")
    finally:
        await app.disconnect()


asyncio.run(main(sys.argv[1]))
