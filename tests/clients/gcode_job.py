"""A careless G-code sender, whose job never ends.

    gcode_job.py TTY|URL

It sends numbered lines, and waits up to 1 s for each "ok". It ignores a timeout, so only a hang-up
can tell it that a line was lost. It then prints "hung up".
"""
import itertools
import sys

import serial

port = serial.serial_for_url(sys.argv[1], 115200, timeout=1)
for number in itertools.count(1):
    try:
        port.write(f"N{number} G1 X{number % 200}\n".encode())
        port.readline()
    except serial.SerialException as error:
        sys.exit(f"hung up at line {number}: {error}")
