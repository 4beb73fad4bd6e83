// Fills in the web UI's forms in a real browser. Screenshots go to DIR.
//
//   node page_forms.cjs URL DIR
//
// Each line on standard input is a formRequest of forms_fixture_test.go, as JSON. The response is one line with a
// formResult, whose texts have gone through the Copy buttons and the clipboard.
/* global document, innerWidth, draw, value */
"use strict";
const assert = require("node:assert/strict");
const readline = require("node:readline");
const { chromium } = require("playwright-core");

const [url, dir] = process.argv.slice(2);
const screens = {
  desktop: { viewport: { width: 1280, height: 860 } },
  phone: { viewport: { width: 390, height: 844 }, deviceScaleFactor: 2, isMobile: true, hasTouch: true, colorScheme: "dark" },
};

// open returns the element that holds the form, or the overview's help if the request names no port or device.
async function open(page, { Port, Device }) {
  if (Port) {
    await page.getByRole("button", { name: `How to publish ${Port}`, exact: true }).click();
  } else if (Device) {
    await page.locator(`a.device[href^="#${Device}"]`).click();
    await page.getByRole("button", { name: "How to attach" }).click();
  } else {
    await page.getByText("Missing a device or a host?").click();
    return page.locator(".help");
  }

  const dialog = page.getByRole("dialog");
  await dialog.waitFor();
  assert.equal(await dialog.locator(":checked:not(option), .copyable").count(), 0, "something is preselected");
  assert.equal(await dialog.locator("select, input:not([type=radio])").evaluateAll((all) => all.map((e) => e.value).join("")), "");
  return dialog;
}

async function fill(form, { Choice, Name, Baud, Format }) {
  if (Choice) await form.getByRole("radio", { name: Choice }).check();
  if (Name) await form.getByLabel("Name").fill(Name);
  if (Baud) await form.getByLabel("Baud rate").fill(Baud);
  if (Format) await form.getByLabel("Format").selectOption({ label: Format });
  for (const summary of await form.locator(".result summary").all()) await summary.click();
}

// copyAll presses each Copy button, and pastes into an editor on a different page.
async function copyAll(form, editor) {
  const copied = {};
  for (const button of await form.getByRole("button", { name: "Copy the" }).all()) {
    await button.click();
    await editor.fill("");
    await editor.press("Control+v");
    copied[(await button.getAttribute("aria-label")).replace("Copy the ", "")] = await editor.inputValue();
  }
  return copied;
}

// reread returns what the open form shows, once that includes text. It enters nothing.
async function reread(page, editor, text) {
  const form = page.getByRole("dialog");
  await form.getByText(text).first().waitFor();
  return { Text: await form.innerText(), Copied: await copyAll(form, editor) };
}

async function serve(page, editor, request, name) {
  if (request.Await) return reread(page, editor, request.Await);

  await page.goto(url);
  await page.evaluate(async (count) => {
    while (!(value("attachments")?.length >= count)) await new Promise((resolve) => setTimeout(resolve, 50));
  }, request.Attached);
  const form = await open(page, request);
  await fill(form, request);
  await page.evaluate(() => draw()); // an update must leave the form as it is
  await form.locator(":scope > *").last().scrollIntoViewIfNeeded();
  await page.screenshot({ path: `${dir}/${name}.png` });

  assert(await form.evaluate((e) => e.scrollWidth <= e.clientWidth && document.documentElement.scrollWidth <= innerWidth), "wider than the screen");
  return { Text: await form.innerText(), Copied: await copyAll(form, editor) };
}

async function main() {
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args: ["--no-sandbox", "--no-proxy-server"] });
  try {
    const pages = {}, complaints = [];
    for (const [name, screen] of Object.entries(screens)) {
      const page = pages[name] = await browser.newPage(screen);
      page.setDefaultTimeout(60000);
      page.on("pageerror", (e) => complaints.push(String(e)));
      page.on("console", (m) => m.text().includes("Content Security Policy") && complaints.push(m.text()));
      page.on("request", (r) => r.method() === "GET" || complaints.push(`${r.method()} ${r.url()}`));
    }
    const notepad = await browser.newPage();
    await notepad.setContent("<textarea></textarea>");

    let count = 0;
    for await (const line of readline.createInterface({ input: process.stdin })) {
      const request = JSON.parse(line), screen = request.IsPhone ? "phone" : "desktop";
      const result = await serve(pages[screen], notepad.locator("textarea"), request, `${++count}-${screen}`);
      assert.deepEqual(complaints, []);
      console.log(JSON.stringify(result));
    }
  } finally {
    await browser.close();
  }
}

main().catch((e) => {
  console.error(e);
  process.exit(1);
});
