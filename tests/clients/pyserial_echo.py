"""Sends numbered lines to a device that echoes, with another speed, DTR and RTS for each.

    pyserial_echo.py URL

It prints "ok" for each line that returns in time, and "wrong" for one that is damaged, repeated or out of order. After an
error, it opens the port again.
"""

import itertools
import sys
import time

import serial


def line_of(number: int) -> bytes:
    return b"%06d \xff\x00 %06d\n" % (number, number)


def main() -> None:
    numbers, newest = itertools.count(1), 0
    while True:
        try:
            with serial.serial_for_url(sys.argv[1], timeout=1) as port:
                for number in numbers:
                    port.baudrate = (57600, 19200)[number % 2]
                    port.dtr, port.rts = number % 2 == 1, number % 2 == 0
                    port.write(line_of(number))
                    while newest < number and (got := port.readline()):
                        got += b"" if got.endswith(b"\n") else port.readline()
                        if not got[:6].isdigit() or got != line_of(int(got[:6])) or not newest < int(got[:6]) <= number:
                            print("wrong", got, flush=True)
                            continue
                        newest = int(got[:6])
                    print("ok" if newest == number else "timeout", flush=True)
                    time.sleep(0.3)
        except (OSError, ValueError) as error:
            print("error", error, flush=True)
            time.sleep(1)


main()
