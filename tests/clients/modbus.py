"""pymodbus as a unit behind a gateway, or as a master.

    modbus.py unit PORT      unit 1, by RTU over TCP; register N holds N
    modbus.py rtu|tcp PORT   a master, by RTU over TCP or by Modbus TCP
    modbus.py rfc2217 PORT   a master on a serial port, which reads once
"""
import sys

from pymodbus.client import ModbusSerialClient, ModbusTcpClient
from pymodbus.datastore import ModbusSequentialDataBlock, ModbusServerContext, ModbusSlaveContext
from pymodbus.mei_message import ReadDeviceInformationRequest
from pymodbus.device import ModbusDeviceIdentification
from pymodbus.transaction import ModbusRtuFramer, ModbusSocketFramer

role, port = sys.argv[1], int(sys.argv[2])
if role == "unit":
    from pymodbus.server import StartTcpServer

    unit = ModbusSlaveContext(hr=ModbusSequentialDataBlock(0, list(range(1000))), zero_mode=True)
    StartTcpServer(
        context=ModbusServerContext(slaves={1: unit}, single=False),
        identity=ModbusDeviceIdentification(info_name={"VendorName": "lab"}),
        framer=ModbusRtuFramer,
        address=("127.0.0.1", port),
    )

if role == "rfc2217":
    import serial

    master = ModbusSerialClient("", baudrate=9600, timeout=30)
    master.socket = serial.serial_for_url(f"rfc2217://127.0.0.1:{port}?timeout=30", baudrate=9600, parity="E", timeout=30)
    assert master.read_holding_registers(45, 1, slave=1).registers == [45]
    print("all right")
    sys.exit()

first = {"rtu": 500, "tcp": 600}[role]
master = ModbusTcpClient("127.0.0.1", port, framer={"rtu": ModbusRtuFramer, "tcp": ModbusSocketFramer}[role], timeout=30)
for address in range(20):
    assert master.read_holding_registers(address, 100, slave=1).registers == list(range(address, address + 100))
assert not master.write_registers(first, [7, 8], slave=1).isError()
assert not master.write_register(first + 2, 9, slave=1).isError()
assert master.read_holding_registers(first, 3, slave=1).registers == [7, 8, 9]
assert not master.write_coils(first, [True, False, True], slave=1).isError()
assert master.read_coils(first, 3, slave=1).bits[:3] == [True, False, True]
assert master.read_holding_registers(2000, 1, slave=1).exception_code == 2
if role == "tcp":  # its RTU client cannot tell the size of this answer
    assert master.execute(ReadDeviceInformationRequest(unit=1)).information[0] == b"lab"
print("all right")
