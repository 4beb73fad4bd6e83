// A Z-Wave service: keeps a zwave-js driver with default settings running on each PATH (a tty, or tcp://host:port).
//
//   node zwave_service.cjs CACHE_DIR PATH...
//
// Like Z-Wave JS UI, it replaces a driver that has failed, after a pause that doubles up to 15 s. Each ready driver reads the
// switch of node 2 every two seconds. Each line of the output is "PATH EVENT": "started", "read", or "error WHY".
"use strict";
const path = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");
const { pathToFileURL } = require("node:url");

/** Reads the switch until the signal is aborted. */
async function poll(driver, say, signal) {
  while (!signal.aborted) {
    try {
      const report = await driver.controller.nodes.getOrThrow(2).commandClasses["Binary Switch"].get();
      say(report ? "read" : "error no report");
    } catch (err) {
      say(`error ${err.message}`);
    }
    await sleep(2000);
  }
}

/** Runs one driver until it fails, and returns whether it was ever ready. */
async function runDriver({ Driver, ZWaveErrorCodes }, port, cacheDir) {
  const say = (text) => console.log(`${port} ${text.split("\n")[0]}`);
  const driver = new Driver(port, { storage: { cacheDir }, logConfig: { enabled: false } });
  const polling = new AbortController();
  let wasReady = false;
  driver.once("driver ready", () => {
    wasReady = true;
    poll(driver, say, polling.signal);
  });

  say("started");
  await new Promise((fail) => {
    driver.on("error", (err) => {
      say(`error ${err.message}`);
      if (err.code === ZWaveErrorCodes.Driver_Failed) fail();
    });
    driver.start().catch((err) => {
      say(`error ${err.message}`);
      fail();
    });
  });

  polling.abort();
  await driver.destroy().catch((err) => say(`error ${err.message}`));
  return wasReady;
}

async function serve(zwave, port, cacheDir) {
  for (let failures = 0; ; failures++) {
    if (await runDriver(zwave, port, cacheDir)) failures = 0;
    await sleep(1000 * Math.min(2 ** failures, 15));
  }
}

async function main(dir, ports) {
  const root = path.dirname(require.resolve("zwave-js/package.json"));
  const zwave = await import(pathToFileURL(path.join(root, "build/esm/index.js")));
  process.on("unhandledRejection", (err) => console.error(err)); // as Z-Wave JS UI does
  await Promise.all(ports.map((port, i) => serve(zwave, port, path.join(dir, String(i)))));
}

main(process.argv[2], process.argv.slice(3));
