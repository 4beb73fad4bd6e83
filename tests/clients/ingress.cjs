// Operates the web UI in a real browser, by keyboard alone, behind a stand-in for Home Assistant's ingress:
// a proxy at IP that serves the agent under a sub-path, in a frame, over plain HTTP.
//
//   node ingress.cjs IP AGENT-IP DIR STEP...
//
// Each step is a verb of `verbs` below, a space, and its argument. Without steps, it reads them from standard input, and
// prints an empty line after each.
"use strict";
const assert = require("node:assert/strict");
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const net = require("node:net");
const path = require("node:path");
const readline = require("node:readline");
const { chromium } = require("playwright-core");

const prefix = "/api/hassio_ingress/session";
const answers = []; // of the agent
let isFrozen = false; // the proxy forwards nothing and closes nothing, as if the agent's host had lost power

function ingress(ip, agent) {
  return http.createServer((request, response) => {
    if (!request.url.startsWith(`${prefix}/`)) {
      response.setHeader("Content-Type", "text/html");
      response.end(`<iframe src="${prefix}/" style="position:fixed;inset:0;width:100%;height:100%;border:0"></iframe>`);
      return;
    }
    if (isFrozen) return;
    const { method, headers } = request;
    const forwarded = http.request({ host: agent, port: 9646, localAddress: ip, path: request.url.slice(prefix.length), method, headers, agent: false }, (answer) => {
      answers.push(answer);
      answer.on("error", () => response.destroy()).pipe(response.writeHead(answer.statusCode, answer.headers));
    });
    request.pipe(forwarded).on("error", () => response.destroy());
    response.on("close", () => forwarded.destroy());
  }).on("upgrade", (request, socket) => {
    const upstream = net.connect({ host: agent, port: 9646, localAddress: ip }), close = () => [socket, upstream].forEach((s) => s.destroy());
    const headers = Object.entries(request.headers).map(([name, text]) => `${name}: ${text}\r\n`).join("");
    upstream.write(`GET ${request.url.slice(prefix.length)} HTTP/1.1\r\n${headers}\r\n`);
    socket.on("error", close).pipe(upstream).on("error", close).pipe(socket);
  });
}

function verbs(page, frame, dir) {
  let scrolled; // the scroll position at the last press or follow
  // scope returns the dialog that is on top, or else the page.
  async function scope() {
    for (const dialog of [frame.locator("#sign-in[open]"), frame.locator("dialog[open]").last()]) {
      if (await dialog.count()) return dialog;
    }
    return frame;
  }
  const activate = (role) => async (name) => {
    const target = (await scope()).getByRole(role, { name }).first();
    for (let i = 0; !(await target.evaluate((e) => e === document.activeElement)); i++) {
      if (i > 100) throw new Error("it cannot be reached by keyboard");
      await page.keyboard.press("Tab");
    }
    scrolled = await frame.evaluate(() => scrollY);
    await page.keyboard.press("Enter");
  };
  const visible = async (text) => (await scope()).getByText(text).locator("visible=true").first();
  return {
    press: activate("button"),
    follow: activate("link"),
    expand: (name) => frame.locator("summary", { has: frame.getByRole("heading", { name }) }).press("Enter"),
    device: (name) => frame.locator(`a.device[href^="#${name}@"]`).press("Enter"),
    choose: async (name) => (await scope()).getByRole("radio", { name }).check(),
    open: async (name) => (await visible(name)).press("Enter"),
    // code signs in with a new code from the end of a log file.
    async code(file) {
      const codes = () => [...fs.readFileSync(file, "utf8").matchAll(/sign-in code.*: (\w+)\n/g)], before = codes().length;
      await frame.locator("#sign-in[open]").waitFor();
      await activate("button")("Write a code to the log");
      await frame.getByText("Written.").waitFor();
      while (codes().length === before) await page.waitForTimeout(50);
      await page.keyboard.type(`${codes().at(-1)[1]}\n`);
      await frame.locator("#sign-in[open]").waitFor({ state: "detached" });
    },
    signedIn: () => frame.locator("#sign-in[open]").waitFor({ state: "detached" }),
    // copy prints the text next to a Copy button, as JSON.
    async copy(label) {
      const button = (await scope()).getByRole("button", { name: `Copy the ${label}`, exact: true }).first();
      console.log(JSON.stringify(await button.evaluate((e) => e.previousElementSibling.textContent)));
    },
    tick: (name) => frame.getByRole("checkbox", { name }).check(),
    // hash changes the fragment of the address, as opening a link to this page in the same tab does.
    hash: (fragment) => frame.evaluate((text) => (location.hash = text), fragment),
    // download presses a button, and prints the file that it saves, as JSON.
    async download(name) {
      const [file] = await Promise.all([page.waitForEvent("download"), activate("button")(name)]);
      console.log(JSON.stringify(fs.readFileSync(await file.path(), "utf8")));
    },
    // guarded checks that the browser asks before a reload, and declines.
    async guarded() {
      const asked = page.waitForEvent("dialog").then((dialog) => dialog.dismiss());
      await Promise.all([asked, frame.evaluate(() => void setTimeout(() => location.reload()))]);
    },
    focused: (selector) => frame.locator(selector).and(frame.locator(":focus")).waitFor(),
    // later moves the page's clock ahead by some seconds, and redraws.
    later: (seconds) => frame.evaluate((ms) => {
      const now = performance.now.bind(performance);
      performance.now = () => now() + ms;
      draw();
    }, 1000 * seconds),
    key: (name) => page.keyboard.press(name),
    enter: (text) => page.keyboard.type(`${text}\n`),
    dialog: (name) => frame.getByRole("dialog", { name }).waitFor(),
    closed: () => frame.locator("dialog[open]").waitFor({ state: "detached" }),
    see: async (text) => (await visible(text)).waitFor(),
    lack: async (text) => (await visible(text)).waitFor({ state: "detached" }),
    print: async (selector) => console.log(await frame.locator(selector).textContent()),
    // rows waits until the list of devices starts with these names.
    rows: (names) => Promise.all(names.split(" ").map((name, i) => frame.locator("a.device").nth(i).and(frame.locator(`[href^="#${name}@"]`)).waitFor())),
    async filter(text) {
      await frame.getByRole("searchbox").fill("");
      await page.keyboard.type(text);
    },
    async back() {
      const hadDialog = await frame.locator("dialog[open]").count();
      await frame.evaluate(() => history.back());
      await frame.locator(".overview").waitFor();
      if (!hadDialog) assert.equal(await frame.evaluate(() => scrollY), scrolled);
    },
    // repairs checks all repair buttons of the page, in order.
    async repairs(labels) {
      assert.equal(await frame.locator("[data-repair]").evaluateAll((all) => all.map((e) => e.firstChild.data).join(", ")), labels);
    },
    // unclipped checks that a long event wraps, and that no event is cut off.
    async unclipped() {
      const heights = await frame.locator(".events p").evaluateAll((all) => all.map((e) => [e.clientHeight, e.scrollHeight]));
      assert(heights.some(([shown]) => shown > 60), "no event has three lines");
      assert(heights.every(([shown, whole]) => shown === whole), "an event is cut off");
    },
    // idle outlasts the page's watchdog, which must not fire.
    async idle() {
      const before = await frame.evaluateHandle(() => stream);
      await page.waitForTimeout(await frame.evaluate(() => silenceLimit * 1.5));
      assert(await before.evaluate((s) => s === stream), "the page has dropped its stream");
    },
    async freeze() {
      isFrozen = true;
      answers.forEach((answer) => answer.unpipe());
    },
    thaw: async () => (isFrozen = false),
    async screenshot(name) {
      for (const width of [360, 1280]) {
        await page.setViewportSize({ width, height: 800 });
        for (const colorScheme of ["dark", "light"]) {
          await page.emulateMedia({ colorScheme });
          await page.screenshot({ path: path.join(dir, `${name}-${width}-${colorScheme}.png`) });
        }
        if (await frame.evaluate(() => document.documentElement.scrollWidth > innerWidth)) throw new Error(`wider than ${width} px`);
      }
    },
  };
}

async function main(ip, agent, dir, ...steps) {
  const proxy = ingress(ip, agent).listen(0, ip);
  await once(proxy, "listening");
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args: ["--no-sandbox", "--no-proxy-server"] });
  try {
    const page = await browser.newPage({ viewport: { width: 1280, height: 800 } }), errors = [];
    page.setDefaultTimeout(120000);
    page.on("pageerror", (e) => errors.push(String(e)));
    page.on("console", (m) => m.text().includes("Content Security Policy") && errors.push(m.text()));
    await page.goto(`http://${ip}:${proxy.address().port}/`);
    const frame = page.frames()[1], run = verbs(page, frame, dir);
    await frame.locator("h1").waitFor();
    for await (const step of steps.length ? steps : readline.createInterface({ input: process.stdin })) {
      const [verb, ...words] = step.split(" ");
      await run[verb](words.join(" ")).catch(async (e) => errors.push(e.message, await frame.locator("body").innerText()));
      if (errors.length > 0) throw new Error(`${step}: ${errors.join("\n")}`);
      if (!steps.length) console.log();
    }
    if (await frame.evaluate(() => document.cookie || localStorage.length || sessionStorage.length)) throw new Error("the page stores data in the browser");
  } finally {
    await browser.close();
    proxy.close().closeAllConnections();
  }
}

main(...process.argv.slice(2)).catch((e) => {
  console.error(e.message);
  process.exit(1);
});
