// A client of ESPHome's serial proxy, by a library that has nothing to do with Home Assistant.
//
//   node esphome.cjs HOST PORT KEY
//
// Sets 4800 8N1 and writes "ping". Prints one line of JSON: what the device says of itself, its entities, and what came
// back.
"use strict";
const path = require("node:path");
const { pathToFileURL } = require("node:url");

async function main(host, port, psk) {
  const file = path.join(process.env.NODE_PATH, "esphome-client/dist/index.js"); // import() does not look there by itself
  const { EspHomeClient } = await import(pathToFileURL(file));
  const client = new EspHomeClient({ host, port, psk, reconnect: false });
  await client.connect();
  const device = client.deviceInfo();
  client.serial.configure(0, { baudrate: 4800, dataSize: 8 });
  const chunks = client.serial.data(0)[Symbol.asyncIterator]();
  const first = chunks.next(); // subscribes
  await new Promise((resolve) => setTimeout(resolve, 500));
  client.serial.write(0, Buffer.from("ping"));
  const { status } = await client.serial.flush(0);
  let data = (await first).value.data.toString();
  while (data.length < 4) data += (await chunks.next()).value.data.toString();
  console.log(JSON.stringify({
    name: device.name, project: device.projectName, ports: client.serial.list().map((p) => p.name),
    entities: client.getEntitiesWithIds().map((e) => e.id), flushed: status, data,
  }));
  await client.disconnectAsync();
}

main(process.argv[2], Number(process.argv[3]), process.argv[4]).then(
  () => process.exit(0),
  (err) => {
    console.error(err);
    process.exit(1);
  },
);
