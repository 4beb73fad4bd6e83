// The serial monitor in a real browser, behind a proxy with a sub-path, and by keyboard alone.
//
//   node page_monitor.cjs PORT TOKEN DIR
//
// Each line on standard output names a step of TestPageMonitor, which responds with a line. Screenshots go to DIR.
"use strict";
const assert = require("node:assert/strict");
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const net = require("node:net");
const readline = require("node:readline");
const { chromium } = require("playwright-core");

const [port, token, dir] = process.argv.slice(2);
const responses = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
let page;

async function step(name) {
  console.log(name);
  assert(!(await responses.next()).done, `step "${name}" failed`);
}

const tunnels = [];
let passesWebSockets = true;
const pathOf = (request) => request.url.split("/sub/path")[1] ?? "/missing";
const proxy = http.createServer((request, response) => {
  const upstream = http.request({ host: "127.0.0.1", port, path: pathOf(request), method: request.method, headers: request.headers });
  request.pipe(upstream).on("response", (r) => r.pipe(response.writeHead(r.statusCode, r.headers))).on("error", () => response.destroy());
  response.on("close", () => upstream.destroy());
}).on("upgrade", (request, socket) => {
  if (!passesWebSockets) return socket.destroy();
  const upstream = net.connect(port, "127.0.0.1");
  const close = () => [socket, upstream].forEach((s) => s.destroy());
  upstream.write(`GET ${pathOf(request)} HTTP/1.1\r\n${Object.entries(request.headers).map(([k, v]) => `${k}: ${v}\r\n`).join("")}\r\n`);
  socket.on("error", close).pipe(upstream).on("error", close).pipe(socket);
  tunnels.push(close);
});

const control = (role, name) => page.getByRole(role, { name, exact: true });
const output = () => page.getByRole("log");
const says = (text) => page.locator(".monitor").getByText(text).first().waitFor();
const shows = (text) => output().getByText(text).first().waitFor();
const settled = () => page.locator(".monitor-sender[aria-busy=false]").waitFor();

async function tabTo(target) {
  const element = await target.elementHandle();
  for (let i = 0; i < 50; i++) {
    const key = await element.evaluate((e) => e !== document.activeElement &&
      (document.activeElement.compareDocumentPosition(e) & Node.DOCUMENT_POSITION_FOLLOWING ? "Tab" : "Shift+Tab"));
    if (!key) return;
    await page.keyboard.press(key);
  }
  assert.fail(`the keyboard cannot reach ${target}`);
}

async function press(name, role = "button", key = "Enter") {
  await tabTo(control(role, name));
  await page.keyboard.press(key);
}

async function type(line, field = control("textbox", "Input")) {
  await tabTo(field);
  await page.keyboard.press("Control+A");
  await page.keyboard.type(`${line}\n`);
}

async function send(line) {
  await type(line);
  await settled();
}

async function visit(device) {
  await press("SerialSpan", "link");
  await page.locator(".overview, dialog[open]").waitFor();
  if (await control("dialog", "Unsaved output").count()) await press("Discard");
  await tabTo(page.locator(`a.device[href^="#${device}@"]`));
  await page.keyboard.press("Enter");
  await control("heading", device).waitFor();
}

async function watch(device) {
  await visit(device);
  await press("Start");
  await settled();
}

async function shoot(name) {
  for (const [width, colorScheme] of [[390, "dark"], [1280, "light"]]) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than ${width} px`);
    await page.screenshot({ path: `${dir}/${name}-${width}.png`, fullPage: true });
  }
}

// catchUp waits until the page shows live traffic again after a flood.
async function catchUp() {
  for (let i = 0; !(await output().evaluate((e) => e.textContent.endsWith("tick"))); i++) {
    assert(i < 500, "the page does not catch up");
    await step("tick");
    await page.waitForTimeout(200);
  }
}

// save presses Save, and returns the file's text.
async function save() {
  const [download] = await Promise.all([page.waitForEvent("download"), press("Save")]);
  return fs.readFileSync(await download.path(), "utf8");
}

const scenes = {
  async signIn() {
    await visit("shell");
    await says("Sign in to watch");
    await press("Sign in");
    await type(token, page.getByLabel("Admin token"));
    await says("Starting opens the port");
    assert.equal(tunnels.length, 0, "it connected without a click");
  },

  async shell() {
    await press("Start");
    await press("Enable sending");
    await send("");
    await shows("garage login:");
    await send("pi");
    await shows("Password:");
    await send("raspberry");
    await shows(/^pi@garage\$ $/);
    await send("sh -c 'echo $((6 * 7)); exec sleep 1000'");
    await shows(/^42$/);
    await page.keyboard.press("Escape"); // must not leave the page
    await press("Ctrl-C");
    await settled();
    await page.keyboard.type("echo status $?\n"); // goes to the input, and does not repeat Ctrl-C
    await shows("status 130");
    await type("9600", control("spinbutton", "Baud rate"));
    await shows("line 9600n81");
    await page.getByText("9600 baud").waitFor();
    await says("lasts until the device is released");
    await shoot("shell");
    assert(await page.locator(".monitor").evaluate((e) => e.getBoundingClientRect().bottom + scrollY <= 800), "the monitor does not fit on the first screen");
    const saved = await save();
    assert(saved.includes("\n42\n") && !saved.includes("raspberry") && !saved.includes("are missing"), saved);
    await press("Release");
    await step("nobody sends");
    await page.getByText("115200 baud").waitFor();
    await watch("shell");
    await shows("end of history");
    await shows(/^42$/);
  },

  async access() {
    await watch("readable");
    await press("Enable sending");
    await says("access refused");
    await visit("private");
    await press("Start");
    await says("access refused");
    await step("nobody watches");
  },

  async radioAndBus() {
    await watch("zwave");
    await says("cannot send to Z-Wave");
    await step("zwave traffic");
    await shows("> 01 03 00 15 e9");
    await watch("bus");
    await says("cannot send to a Modbus bus");
    await step("modbus traffic");
    await shows("unit 1");
    await shoot("modbus");
  },

  async otherPrograms() {
    await watch("shared");
    await press("Enable sending");
    await press("Enable anyway");
    await send("hello");
    await step("shared got line");
    await watch("logger");
    await step("nobody sends");
    await press("Enable sending");
    await says("stop that program");
  },

  async flood() {
    await page.evaluate(() => {
      window.longestTask = 0;
      new PerformanceObserver((list) => (longestTask = Math.max(longestTask, ...list.getEntries().map((e) => e.duration)))).observe({ type: "longtask" });
    });
    await step("flood");
    await catchUp();
    console.error(`the page's longest task in the flood took ${await page.evaluate(() => longestTask)} ms`);
    assert((await output().evaluate((e) => e.childElementCount)) <= 5001);
    await says("has dropped its");
    assert.match(await save(), /^- the page keeps only the last \d+ lines, so \d+ earlier ones are missing\n/);
    await page.setViewportSize({ width: 1280, height: 600 }); // the output shrinks, and must keep following
    for (let i = 0; await output().evaluate((e) => e.scrollHeight - e.scrollTop - e.clientHeight > 8); i++) {
      assert(i < 100, "the output has stopped following");
      await step("tick");
      await page.waitForTimeout(200);
    }
    await press("Clear");
    await press("Pause");
    await step("tick");
    await page.waitForTimeout(300);
    assert.equal(await output().textContent(), "");
    await press("Resume");
    await shows("tick");
  },

  async stalledTab() {
    const devtools = await page.context().newCDPSession(page);
    await devtools.send("Debugger.enable");
    await devtools.send("Debugger.pause");
    await step("flood");
    await devtools.send("Debugger.disable");
    await catchUp();
    await shows("gap in data from the device");
    await shoot("gap");
    await step("programs lost nothing");
  },

  async markup() {
    await watch("board");
    await step("markup");
    await shows("type");
    await step("rest of character");
    await shows("type ä");
    await step("rest of colour");
    await shows("red");
    assert.deepEqual(await output().locator(".received").allTextContents(), ["<img src=x onerror=alert(1)>", "^[]0;title·^[[2J·", "type ä red"]);
    assert.equal(await output().locator(":not(div)").count(), 0);
  },

  async hex() {
    await press("Enable sending");
    await press("Input format", "combobox", "ArrowDown");
    await send("0f f");
    await says("two hex digits");
    await send("00ff 0x10");
    await step("board got hex");
    await press("View", "combobox", "End");
    await shows("> 00 ff 10");
    await press("Input format", "combobox", "ArrowUp");
  },

  async disconnects() {
    await step("cut");
    await type("in flight");
    await page.keyboard.type("queued\n");
    await says("may not have reached the device");
    await says("Watching will resume"); // the outage has outlasted the hold time
    await step("mend");
    await settled();
    await step("board speaks");
    await shows("62 61 63 6b");
    await step("nobody sends");
    await press("Enable sending");
    await control("textbox", "Input").waitFor();
    tunnels.splice(0).forEach((close) => close());
    await output().getByText("monitor interrupted").nth(1).waitFor();
    await settled();
    await step("nobody sends");
    await press("Enable sending");
    await send("after!");
    await step("board got no old input");
    await press("Sign out");
    await step("nobody sends");
    await step("nobody watches");
    assert.match(await save(), /62 61 63 6b/, "the sign-out has erased the capture");
  },

  async proxyWithoutWebSockets() {
    passesWebSockets = false;
    await press("Sign in");
    await type(token, page.getByLabel("Admin token"));
    await press("Start");
    await says("must pass WebSockets");
  },
};

async function main() {
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args: ["--no-sandbox"] });
  const complaints = [];
  try {
    page = await browser.newPage();
    page.setDefaultTimeout(60000);
    page.on("console", (m) => m.type() === "error" && !m.text().startsWith("WebSocket connection") && complaints.push(m.text()));
    page.on("pageerror", (e) => complaints.push(String(e)));
    await page.goto(`http://127.0.0.1:${proxy.address().port}/sub/path/`);
    for (const scene of Object.values(scenes)) await scene();
    assert.deepEqual(complaints, []);
  } catch (e) {
    console.error(complaints, (await page.locator("#monitor").innerText()).slice(-2000));
    throw e;
  } finally {
    await browser.close();
  }
}

main().then(() => process.exit(0), (e) => {
  console.error(e);
  process.exit(1);
});
