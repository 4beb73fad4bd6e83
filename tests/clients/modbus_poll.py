"""A master that polls with the default settings of its library, and never ends.

    modbus_poll.py libmodbus|pymodbus|mbpoll TTY|URL|HOST:PORT FIRST UNIT...

It asks the units in turn, each time for the next holding register from FIRST on. For each read it
prints "UNIT REGISTER VALUE", with - for no value. A TTY runs at 38400n81. After an error the
libraries connect again by TCP, as programs do. HOST:PORT means Modbus TCP. Only pymodbus takes a
URL, socket:// or rfc2217://, and sends RTU frames there.
"""
import ctypes
import inspect
import itertools
import logging
import re
import subprocess
import sys
import time

library, where, first, *units = sys.argv[1:]
host, _, port = ("" if "://" in where else where).partition(":")


def libmodbus():
    lib = ctypes.CDLL("libmodbus.so.5")
    lib.modbus_new_rtu.restype = lib.modbus_new_tcp.restype = ctypes.c_void_p
    if port:
        master = ctypes.c_void_p(lib.modbus_new_tcp(host.encode(), int(port)))
    else:
        master = ctypes.c_void_p(lib.modbus_new_rtu(where.encode(), 38400, ord("N"), 8, 1))
    assert lib.modbus_connect(master) == 0 or port

    def read(unit, register):
        value = ctypes.c_uint16()
        lib.modbus_set_slave(master, unit)
        if lib.modbus_read_registers(master, register, 1, ctypes.byref(value)) == 1:
            return value.value
        if port:
            lib.modbus_close(master)
            lib.modbus_connect(master)

    return read


def pymodbus():
    from pymodbus.client import ModbusSerialClient, ModbusTcpClient
    from pymodbus.exceptions import ModbusException

    logging.disable()
    master = ModbusTcpClient(host, port=int(port)) if port else ModbusSerialClient(where, baudrate=38400)
    unit_key = "device_id" if "device_id" in inspect.signature(master.read_holding_registers).parameters else "slave"

    def read(unit, register):
        try:
            answer = master.read_holding_registers(register, count=1, **{unit_key: unit})
        except (ModbusException, OSError):
            master.close()
            return None
        return None if answer.isError() else answer.registers[0]

    return read


def mbpoll():
    way = ["-m", "tcp", "-p", port, host] if port else ["-m", "rtu", "-b", "38400", "-P", "none", where]

    def read(unit, register):
        run = subprocess.run(["mbpoll", "-1", "-0", "-a", str(unit), "-r", str(register), *way], capture_output=True, text=True)
        value = re.search(r"^\[\d+\]:\s+(\d+)", run.stdout, re.MULTILINE)
        return value and value[1]

    return read


read = {"libmodbus": libmodbus, "pymodbus": pymodbus, "mbpoll": mbpoll}[library]()
for i, unit in enumerate(itertools.cycle(units)):
    register = int(first) + i % 1000
    value = read(int(unit), register)
    print(unit, register, "-" if value is None else value, flush=True)
    time.sleep(0.2)
