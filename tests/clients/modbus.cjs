// modbus-serial as a unit, or as a master.
//
//   node modbus.cjs unit TTY       unit 1; register N holds N
//   node modbus.cjs master TTY     a master on TTY, and one by Modbus TCP at port 5020, at the same time
"use strict";
const assert = require("node:assert");
const Modbus = require("modbus-serial");

const [role, path] = process.argv.slice(2);

async function master(first, connect) {
  const client = new Modbus();
  await connect(client);
  client.setID(1);
  client.setTimeout(30000);
  for (let address = first; address < first + 20; address++) {
    assert.deepStrictEqual((await client.readHoldingRegisters(address, 2)).data, [address, address + 1]);
  }
  await client.writeRegisters(first, [7, 8]);
  assert.deepStrictEqual((await client.readHoldingRegisters(first, 2)).data, [7, 8]);
}

if (role === "unit") {
  const written = new Map();
  const registers = { getHoldingRegister: (at) => written.get(at) ?? at, setRegister: (at, value) => void written.set(at, value) };
  new Modbus.ServerSerial(registers, { port: path, baudRate: 115200, unitID: 1, interval: 5 }).on("initialized", () => console.log("ready"));
} else {
  Promise.all([
    master(700, (c) => c.connectRTUBuffered(path, { baudRate: 115200 })),
    master(800, (c) => c.connectTCP("127.0.0.1", { port: 5020 })),
  ]).then(() => {
    console.log("all right");
    process.exit(0);
  });
}
