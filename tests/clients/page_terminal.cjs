// The terminal in a real browser, on a console with agetty, bash, vim and top.
//
//   node page_terminal.cjs URL TOKEN HOME DIR
//
// Each line on standard output names a step of TestPageTerminal, which responds with a line. HOME is the shell's
// directory, and screenshots go to DIR.
/* global ClipboardEvent, DataTransfer, KeyboardEvent, document, innerWidth */
"use strict";
const assert = require("node:assert/strict");
const fs = require("node:fs");
const readline = require("node:readline");
const { chromium } = require("playwright-core");

const [url, token, home, dir] = process.argv.slice(2);
const responses = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
let page;

async function step(name) {
  console.log(name);
  assert(!(await responses.next()).done, `step "${name}" failed`);
}

const click = (name) => page.getByRole("button", { name, exact: true }).click();
const rows = (hasText) => page.locator(".terminal-grid > div").filter({ hasText });
const shows = (text) => rows(text).first().waitFor();
const says = (text) => page.locator(".monitor").getByText(text).filter({ visible: true }).first().waitFor();
const hasFocus = (locator) => locator.evaluate((node) => node === document.activeElement);
const file = (name) => fs.readFileSync(`${home}/${name}`, "utf8");
const prompt = () => rows(/\S/).last().filter({ hasText: /\$\s*$/ }).waitFor();

// type sends bursts of keys without any delay. An endless burst would keep the page from reading its WebSocket.
async function type(text) {
  for (const burst of text.match(/.{1,8}/gs)) {
    await page.keyboard.type(burst);
    await page.locator(".monitor-sender[aria-busy=false]").waitFor();
  }
}

async function press(...keys) {
  for (const key of keys) await page.keyboard.press(key);
}

async function run(command) {
  await page.keyboard.insertText(command);
  await press("Enter");
}

async function enableSending() {
  await click("Enable sending");
  await page.getByLabel("Terminal input").waitFor();
}

async function enableSendingByKeyboard() {
  await press("Shift+Tab", "Tab");
  assert(await hasFocus(page.getByRole("button", { name: "Enable sending" })), "Shift-Tab and Tab did not reach the button");
  await press("Space");
  await page.getByLabel("Terminal input").waitFor();
}

// isSwallowed reports whether the screen keeps a key from the browser.
function isSwallowed(key) {
  return page.getByRole("application").evaluate(
    (screen, key) => !screen.dispatchEvent(new KeyboardEvent("keydown", { ...key, cancelable: true })), key);
}

async function paste(text) {
  await page.evaluate((text) => navigator.clipboard.writeText(text), text);
  await press("Control+Shift+V");
}

async function shoot(name) {
  for (const [width, colorScheme] of [[390, "dark"], [1280, "light"]]) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than ${width} px`);
    await page.screenshot({ path: `${dir}/${name}-${width}.png` });
  }
}

const scenes = {
  async logIn() {
    await click("Sign in");
    await page.locator("#sign-in input[type=password]").fill(token);
    await press("Enter");
    await page.locator('a.device[href^="#console@"]').click();
    await click("Open terminal");
    await says("Enable sending");
    await press("Enter");
    await says("Your keys are not sent");
    await enableSending();
    assert.doesNotMatch(await page.locator(".monitor").innerText(), /Your keys are not sent/);

    await step("boot");
    await shows("login:");
    await type("pi\n");
    await shows("Password:");
    await type("raspberry");
    assert.equal(await page.getByLabel("Terminal input").inputValue(), "");
    await press("Enter");
    await prompt();
    assert.doesNotMatch(await page.locator(".monitor").innerText(), /raspberry/);
  },

  async editLine() {
    await type("echo $((6*7))ac ./log");
    await press("Tab");
    await shows("./login");
    await click("Ctrl");
    await type("w");
    await press("Backspace", "ArrowLeft");
    await type("b\n");
    await shows(/^42abc$/);
    await prompt();
    await click("↑");
    await type("ä\n");
    await shows(/^42abcä$/);
  },

  async resize() {
    await page.getByLabel("Columns").fill("100");
    await press("Enter");
    await page.getByRole("application").click();
    await type(`${await page.locator(".terminal code").innerText()}; printf '%0100d\\n' 7\n`);
    await shows(/^0{99}7$/);
  },

  async escapeAfterClickOnMargin() {
    const address = page.url();
    await page.mouse.click(2, 400);
    assert(await hasFocus(page.locator("body")));
    await press("Escape");
    assert.equal(await page.evaluate(() => document.location.href), address);

    await page.getByRole("application").click();
    await type("echo $((4+4))still\n");
    await shows(/^8still$/);
    await prompt();
  },

  async top() {
    await type("top\n");
    await shows(/PID +USER .* COMMAND/);
    assert.match(await rows("").first().innerText(), /^top - /);
    await shoot("top");
    await press("Control+c");
    await prompt();
  },

  async pasteAndCopy() {
    const lines = Array.from({ length: 50 }, (_, i) => `line${i} of a paste that needs more than one request\n`).join("");
    await type("clear; echo $((1+1))paste; cat >pasted; echo $((1+2))pasted\n");
    await shows("2paste");
    await paste(`${lines}\x1b[201~\n`);
    await press("Control+d");
    await shows("3pasted");
    await prompt();
    assert.equal(file("pasted"), `${lines}[201~\n`);

    await page.getByRole("application").getByText("line3 of").dblclick({ position: { x: 5, y: 5 } }); // in the scrollback
    await press("Control+c");
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), "line3");
  },

  async ctrlCStopsPaste() {
    await run("stty -isig -icanon -echo; printf '\\e[?2004h%d\\n' 0x7b; head -n1 >stopped; stty isig icanon echo; echo $((2+3))stopped");
    await shows(/^123$/);

    // Both events are in one task, so exactly one request of the paste precedes Ctrl-C.
    await page.getByLabel("Terminal input").evaluate((input) => {
      const clipboardData = new DataTransfer();
      clipboardData.setData("text", "x".repeat(10000));
      input.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
      input.dispatchEvent(new KeyboardEvent("keydown", { key: "c", code: "KeyC", ctrlKey: true }));
    });
    await press("Enter");
    await shows("5stopped");
    await prompt();

    const firstRequest = "\x1b[200~".padEnd(2048, "x");
    assert.equal(file("stopped"), `${firstRequest}\x1b[201~\x03\n`);
  },

  async clearRepairsScreen() {
    await run("seq 30; printf '\\e(0qqq'; read; echo quick");
    await shows("───");
    await click("Clear");
    await rows("").first().waitFor(); // the agent has drawn the screen again
    assert.equal(await page.getByRole("application").textContent(), "");

    await press("Enter"); // the terminal has the focus again
    await shows(/^quick$/);
    await prompt();
  },

  async markupStaysText() {
    await type("printf '\\e]0;hijacked\\a\\e]52;c;aGk=\\a\\e]8;;http://x\\a<img src=x>\\e]8;;\\a\\n'\n");
    await shows(/^<img src=x>$/);
    assert.equal(await page.locator(".terminal-output :not(div, span, br)").count(), 0);
    assert.doesNotMatch(await page.title(), /hijacked/);
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), "line3");
  },

  async vimThroughOutage() {
    await type("vim --clean note.sh; echo $((2+2))saved\n");
    await shows(/^~/);
    await type('iecho "typed before" # a comment');
    await press("Escape");
    await rows("a comment").waitFor();
    await rows("-- INSERT --").waitFor({ state: "detached" });
    await shoot("vim");

    await step("cut");
    await page.keyboard.type("0dd"); // only the first key is in flight
    await says("Watching will resume"); // the outage has outlasted the hold time
    await step("restore");
    await says("Enable sending");
    for (const key of ["Tab", "Space", "Tab", "Enter", "Escape", "d", "d"]) {
      await press(key);
      assert(await hasFocus(page.getByRole("application")), `${key} has left the screen while sending was off`);
    }
    for (const key of [{ key: "f", ctrlKey: true }, { key: "r", metaKey: true }, { key: "F5" }, { key: "PageUp" }]) {
      assert(!(await isSwallowed(key)), `the browser did not get ${JSON.stringify(key)}`);
    }
    assert(await isSwallowed({ key: "/" })); // Firefox would start a search
    await enableSendingByKeyboard();

    await type("A, and after");
    await shows('echo "typed before" # a comment, and after');
    await press("Escape");
    await type(":wq\n");
    await shows("4saved");
    assert.equal(file("note.sh"), 'echo "typed before" # a comment, and after\n');
  },
};

async function main() {
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium" });
  const complaints = [];
  try {
    page = await browser.newPage({ permissions: ["clipboard-read", "clipboard-write"] });
    page.setDefaultTimeout(90000);
    page.on("console", (m) => m.type() === "error" && complaints.push(m.text()));
    page.on("pageerror", (e) => complaints.push(String(e)));
    await page.goto(url);
    for (const scene of Object.values(scenes)) await scene();
    assert.deepEqual(complaints, []);
  } catch (e) {
    console.error(complaints, (await page.locator("#monitor").innerText()).slice(-3000));
    throw e;
  } finally {
    await browser.close();
  }
}

main().catch((e) => {
  console.error(e);
  process.exitCode = 1;
}).finally(() => process.exit());
