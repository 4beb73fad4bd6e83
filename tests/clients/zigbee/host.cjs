// Zigbee2MQTT's part at the sticks, played by zigbee-herdsman with its default settings:
//
//   host.cjs ADAPTER=PORT...      ADAPTER is ember or zstack; PORT a tty or tcp://HOST:PORT
//
// For ember this is herdsman's whole adapter, for zstack its layer that speaks ZNP. Where
// Zigbee2MQTT would exit, the stick gets a new adapter after 2 s, as from a quick supervisor.
//
// The input line "STICK N" sends the command N to a lock; STICK counts the arguments from 0.
// An output line is "STICK WHAT N NANOSECONDS [TEXT]", on the monotonic clock. WHAT is one of:
//
//   ready      the adapter has started            exited   Zigbee2MQTT would have exited
//   written    command N has left herdsman's queue for the port
//   answered   command N has succeeded            failed   herdsman has given it up
//   report     the meter's report N has come      unready  a start has failed
"use strict";

const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");

const herdsman = (path) => require(`zigbee-herdsman/dist/${path}`);
const Zcl = herdsman("zspec/zcl");
const METERING = 0x0702;
const DOOR_LOCK = 0x0101;

herdsman("utils/logger").setLogger({ debug() {}, info() {}, warning() {}, error() {} });
// An adapter that was stopped still rejects what it had begun.
process.on("unhandledRejection", (error) => console.error(`${error}`));

/** Returns the message for command n. Its PIN has the number, by which the stick knows it. */
function unlockDoor(n) {
  const { Frame, FrameType, Direction } = Zcl;
  const payload = { pincodevalue: Buffer.from(`#${n}#`) };
  return Frame.create(FrameType.SPECIFIC, Direction.CLIENT_TO_SERVER, true, undefined, n % 256, "unlockDoor", DOOR_LOCK, payload, {});
}

/** herdsman sends one command at a time to a device, so each command has a lock of its own. */
const lockOf = (n) => 0x3000 + (n % 256);

/** Calls see with the arguments of each call of a method. */
function watch(object, method, see) {
  const original = object[method].bind(object);
  object[method] = (...args) => {
    see(...args);
    return original(...args);
  };
}

const adapters = {
  ember(path, on) {
    const { EmberAdapter } = herdsman("adapter/ember/adapter/emberAdapter");
    const network = { panID: 0x5353, extendedPanID: Array(8).fill(0x5a), networkKey: Array(16).fill(0x5a), channelList: [15] };
    const adapter = new EmberAdapter(network, { path }, `${__dirname}/no-backup.json`, {});
    watch(adapter.ezsp.ash, "send", (length, bytes) => on.write(bytes.subarray(0, length)));
    adapter.ezsp.prependOnceListener("ncpNeedsResetAndInit", (status) => on.exit(herdsman("adapter/ember/enums").EzspStatus[status]));
    adapter.on("disconnected", () => on.exit("disconnected"));
    adapter.on("zclPayload", ({ clusterID, data }) => on.message(clusterID, data));
    return {
      start: () => adapter.start(),
      stop() {
        // A start that is still retrying would reopen the port, which a process that has exited cannot do.
        adapter.ezsp.ash.transport.open = () => Promise.reject(new Error("the host has exited"));
        return adapter.stop();
      },
      unlock: (n) => adapter.sendZclFrameToEndpoint("0x00124b0000000001", lockOf(n), 1, unlockDoor(n), 10000, false, false),
    };
  },

  zstack(path, on) {
    const { Subsystem } = herdsman("adapter/z-stack/unpi/constants");
    const transport = new (herdsman("adapter/transport").AdapterTransport)({ path });
    const znp = new (herdsman("adapter/z-stack/znp").Znp)(transport);
    watch(transport, "write", on.write);
    transport.on("close", () => on.exit("port closed"));
    znp.on("received", ({ command, payload }) => command.name === "incomingMsg" && on.message(payload.clusterid, payload.data));
    return {
      start: () => znp.open().then(() => znp.request(Subsystem.SYS, "ping", { capabilities: 1 })),
      stop: () => znp.close(),
      async unlock(n) {
        const data = unlockDoor(n).toBuffer();
        const to = { dstaddr: lockOf(n), destendpoint: 1, srcendpoint: 1, clusterid: DOOR_LOCK };
        await znp.request(Subsystem.AF, "dataRequest", { ...to, transid: n % 256, options: 0, radius: 30, len: data.length, data });
      },
    };
  },
};

class Stick {
  #adapter; // undefined while Zigbee2MQTT would be down
  #waiting = new Set();

  constructor(index) {
    this.say = (what, n = 0, text = "") => console.log(index, what, n, `${process.hrtime.bigint()}`, `${text}`.replaceAll("\n", " "));
  }

  async run(kind, path) {
    for (;; await sleep(2000)) {
      let exit;
      const exited = new Promise((resolve) => (exit = resolve));
      const adapter = adapters[kind](path, {
        exit,
        write: (bytes) => {
          const command = /#(\d+)#/.exec(bytes.toString("latin1"));
          if (command) this.say("written", command[1]);
        },
        message: (cluster, data) => cluster === METERING && this.say("report", data.readUIntLE(6, 6)),
      });
      const failure = await Promise.race([exited, adapter.start().then(() => undefined, (error) => `${error}`)]);
      if (failure === undefined) {
        this.#adapter = adapter;
        this.say("ready");
        this.say("exited", 0, await exited);
        this.#adapter = undefined;
        for (const n of this.#waiting) this.#settle(n, "failed", "the host exits");
      } else {
        this.say("unready", 0, failure);
      }
      await adapter.stop().catch((error) => console.error(`${error}`));
    }
  }

  unlock(n) {
    this.#waiting.add(n);
    if (!this.#adapter) return this.#settle(n, "failed", "the host is down");
    this.#adapter.unlock(n).then(() => this.#settle(n, "answered"), (error) => this.#settle(n, "failed", error.message.slice(-60)));
  }

  #settle(n, what, text) {
    if (this.#waiting.delete(n)) this.say(what, n, text);
  }
}

const sticks = process.argv.slice(2).map((argument, index) => {
  const stick = new Stick(index);
  stick.run(...argument.split("=")).catch((error) => {
    console.error(error);
    process.exit(1);
  });
  return stick;
});

readline.createInterface({ input: process.stdin })
  .on("line", (line) => {
    const [index, n] = line.split(" ").map(Number);
    sticks[index].unlock(n);
  })
  .on("close", () => process.exit(0));
