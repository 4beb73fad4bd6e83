"""A script that queries an instrument with the default timeout of pyvisa, and never ends.

    scpi_poll.py TTY|socket://HOST:PORT

It asks for the next channel each time, and prints "1 CHANNEL VALUE", with - for no value. Those are
the lines of modbus_poll.py. It opens the port again after any error but a timeout.
"""
import contextlib
import itertools
import sys
import time

import pyvisa

where = sys.argv[1]
if where.startswith("socket://"):
    host, port = where.removeprefix("socket://").split(":")
    resource = f"TCPIP::{host}::{port}::SOCKET"
else:
    resource = f"ASRL{where}::INSTR"

manager = pyvisa.ResourceManager("@py")
instrument = None
for channel in itertools.count():
    value = "-"
    try:
        instrument = instrument or manager.open_resource(resource, read_termination="\n", write_termination="\n")
        value = instrument.query(f"MEAS:VOLT? (@{channel})") or "empty"
    except pyvisa.VisaIOError:
        pass
    except Exception:  # noqa: BLE001 - pyvisa-py passes on the errors of pyserial and termios, and raises plain ones too
        with contextlib.suppress(Exception):
            instrument.close()
        instrument = None
    print(1, channel, value, flush=True)
    time.sleep(0.2)
