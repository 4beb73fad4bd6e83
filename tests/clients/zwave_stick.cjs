// A Z-Wave stick: the mock controller of zwave-js with one switch (node 2), on TCP.
//
//   node zwave_stick.cjs HOST PORT
//
// The mock takes each chunk that it reads for one frame, which a byte stream does not promise. So what arrives is cut into
// frames here (ACK, NAK, CAN: one byte; 0x01, length: a frame) and handed over one after the other. Prints a line for each
// frame but those of one byte: "host HEX" for one that it got, "again HEX" for one that it sends once more; and the SHA-256 of
// its memory and of firmware that it gets: "memory HEX", "firmware HEX".
//
// With STICK_SPOILS_ACK=1 it is a newer stick: the upper half of its ACK of a soft reset is random. It prints "spoiled HEX" then.
//
// STICK_HOME_ID sets the ID of its network. A line "on" or "off" on standard input operates the switch by hand, which reports it.
"use strict";
const { randomInt } = require("node:crypto");
const path = require("node:path");
const readline = require("node:readline");
const { BinarySwitchCCReport } = require("@zwave-js/cc");
const { createMockZWaveRequestFrame } = require("@zwave-js/testing");
const { Firmware } = require("./zwave_firmware.cjs");

const root = path.dirname(require.resolve("zwave-js/package.json"));
const { MockServer } = require(path.join(root, "build/cjs/mockServer.js"));

/** Cuts a byte stream into frames; bytes that start no frame are dropped, as a stick does. */
class Framer {
  #rest = Buffer.alloc(0);

  /** @returns {Buffer[]} the frames that are complete now */
  push(chunk) {
    this.#rest = Buffer.concat([this.#rest, chunk]);
    const frames = [];
    for (;;) {
      const size = this.#frameSize();
      if (size === 0 || size > this.#rest.length) return frames;
      const frame = this.#rest.subarray(0, size);
      this.#rest = this.#rest.subarray(size);
      if ([0x01, 0x06, 0x15, 0x18].includes(frame[0])) frames.push(frame);
    }
  }

  #frameSize() {
    if (this.#rest.length === 0) return 0;
    if (this.#rest[0] !== 0x01) return 1;
    return this.#rest.length < 2 ? 0 : this.#rest[1] + 2;
  }
}

/** How long a Z-Wave chip waits for the ACK of a frame in ms, and how often it sends it (Silicon Labs INS12350). */
const ACK_WAIT = 1600;
const SENDS = 4;

const SOFT_RESET = Buffer.from("01030008f4", "hex");

/**
 * Makes the mock repeat a frame that gets no ACK, as a stick does, and go on without if none comes. By itself it waits for
 * one second and then forgets what else it had to say to the host.
 */
function repeat(controller) {
  const { mockPort } = controller;
  const emit = mockPort.emitData.bind(mockPort);
  let last;
  mockPort.emitData = (data) => {
    if (data.length > 1) last = data;
    emit(data);
  };
  const expectHostACK = controller.expectHostACK.bind(controller);
  controller.expectHostACK = async () => {
    const frame = last; // who calls this has sent it just now
    for (let sends = 1; ; sends++) {
      try {
        return await expectHostACK(ACK_WAIT);
      } catch {
        if (sends === SENDS) return;
        console.log(`again ${Buffer.from(frame).toString("hex")}`);
        emit(frame);
      }
    }
  };
}

/**
 * Makes the mock's next ACK after a call of the result one with an upper half that is random, but never 0. It leaves by send:
 * the mock's own way to the host drops such a byte.
 */
function spoiler(controller, send) {
  const ack = controller.ackHostMessage.bind(controller);
  return () => {
    controller.ackHostMessage = () => {
      controller.ackHostMessage = ack;
      const spoiled = (randomInt(1, 16) << 4) | 0x06;
      console.log(`spoiled ${spoiled.toString(16)}`);
      send(Uint8Array.of(spoiled));
    };
  };
}

/** Sets the mock's switch as a person does, and sends its report to the controller. */
function operate(stick, isOn) {
  const [node] = stick.mockNodes;
  node.state.set("BinarySwitch_currentValue", isOn);
  const report = new BinarySwitchCCReport({ nodeId: stick.mockController.ownNodeId, currentValue: isOn });
  return node.sendToController(createMockZWaveRequestFrame(report, { ackRequested: false }));
}

async function main(host, port) {
  const spoilsACK = process.env.STICK_SPOILS_ACK === "1";
  const stick = new MockServer({
    interface: host,
    port,
    config: {
      controller: {
        ...(process.env.STICK_HOME_ID && { homeId: Number(process.env.STICK_HOME_ID) }),
        // Z-Wave JS expects such an ACK only from SDK 7.19 on.
        ...(spoilsACK && { capabilities: { libraryVersion: "Z-Wave 7.21.4" } }),
      },
      nodes: [{
        id: 2,
        capabilities: { commandClasses: [0x25 /* Binary Switch */, 0x72 /* Manufacturer Specific */, 0x86 /* Version */] },
      }],
    },
  });
  await stick.start();
  repeat(stick.mockController);
  stick.mockController.capabilities.supportedFunctionTypes.push(...Firmware.commands);

  const framer = new Framer();
  const serial = stick.serialport;
  const write = serial.writeAsync.bind(serial);
  let socket;
  stick.server.on("connection", (s) => { socket = s; });
  const spoilNextACK = spoiler(stick.mockController, (data) => socket.write(data));
  const firmware = new Firmware((data) => socket.write(data), () => {
    stick.mockController.autoAckHostMessages = false; // it answers nothing, it has started
    return write(SOFT_RESET).then(() => { stick.mockController.autoAckHostMessages = true; });
  });
  let last = Promise.resolve();
  serial.writeAsync = (chunk) => {
    if (firmware.isLoading) {
      firmware.load(Buffer.from(chunk));
      return last;
    }
    for (const frame of framer.push(Buffer.from(chunk))) {
      if (frame.length > 1) console.log(`host ${frame.toString("hex")}`);
      last = last.then(() => {
        if (spoilsACK && frame.equals(SOFT_RESET)) spoilNextACK();
        return firmware.answer(frame) || write(frame);
      });
    }
    return last;
  };
  // The mock throws where nobody catches it when the host does what it did not expect. A stick would go on.
  process.on("unhandledRejection", (err) => console.error("stick:", err.message));
  readline.createInterface({ input: process.stdin }).on("line", (line) => operate(stick, line === "on"));
  console.log("stick ready");
  process.on("SIGTERM", () => process.exit(0));
}

main(process.argv[2], Number(process.argv[3])).catch((err) => {
  console.error(err);
  process.exit(1);
});
