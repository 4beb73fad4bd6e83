// Fills in the web UI's forms in a real browser. Screenshots go to DIR.
//
//   node page_forms.cjs URL DIR
//
// Each line on standard input is a formRequest of forms_fixture_test.go, as JSON. The response is one line with a
// formResult, whose texts have gone through the Copy buttons and the clipboard.
/* global document, innerWidth, NodeFilter, draw, value */
"use strict";
const assert = require("node:assert/strict");
const readline = require("node:readline");
const { chromium } = require("playwright-core");

const [url, dir] = process.argv.slice(2);
const screens = {
  desktop: { viewport: { width: 1280, height: 800 } },
  phone: { viewport: { width: 390, height: 844 }, deviceScaleFactor: 2, isMobile: true, hasTouch: true, colorScheme: "dark" },
};

// clickInList finds an element and clicks it in one step. When a list changes, the page reuses its elements for other
// rows, so one that Playwright has found earlier may no longer match.
async function clickInList(page, selector) {
  await page.locator(selector).click({ trial: true }); // waits until a user could click it
  await page.evaluate((s) => document.querySelector(s).click(), selector);
}

// open returns the element that holds the form, or the overview's help if the request names no port or device.
async function open(page, { Port, Device, Choice }, name) {
  if (Port) {
    await clickInList(page, `button[aria-label="How to publish ${Port}"]`);
  } else if (Device) {
    await clickInList(page, `a.device[href^="#${Device}"]`);
    const attach = page.getByRole("button", { name: /^(How to attach|Attach)$/ });
    await attach.waitFor();
    if (!Choice) await page.screenshot({ path: `${dir}/${name}-page.png`, fullPage: true });
    await attach.click();
  } else {
    await page.getByText("Missing a device or a host?").waitFor();
    for (const summary of await page.locator(".help summary").all()) await summary.click();
    return page.locator(".help");
  }

  const dialog = page.getByRole("dialog");
  await dialog.waitFor();
  assert.equal(await dialog.locator("[type=radio]:checked, .copyable").count(), 0, "something is preselected");
  assert.equal(await dialog.locator("select, input:not([type=radio], [type=checkbox])").evaluateAll((all) => all.map((e) => e.value).join("")), "");
  return dialog;
}

async function fill(form, { Choice, Name, Baud, Format, Toggle }) {
  if (Choice) await form.getByRole("radio", { name: Choice }).check();
  if (Name) await form.getByLabel("Name").fill(Name);
  if (Baud) await form.getByLabel("Baud rate").fill(Baud);
  if (Format) await form.getByLabel("Format").selectOption({ label: Format });
  if (Toggle) await form.getByRole("checkbox", { name: Toggle }).click();
}

// checkLayout fails if a desktop must scroll to the first command, or if a line breaks inside an option that would fit.
async function checkLayout(form, { IsPhone }) {
  const command = form.locator(".result .command").first();
  if ((await command.count()) === 0) return;

  const { isVisible, broken } = await command.evaluate((e) => {
    const dialog = e.closest("dialog"), range = document.createRange(), broken = [];
    for (const walker = document.createTreeWalker(e, NodeFilter.SHOW_TEXT); walker.nextNode(); ) {
      for (const match of walker.currentNode.data.matchAll(/--[a-z-]+ \S{1,8}(?!\S)/g)) {
        range.setStart(walker.currentNode, match.index);
        range.setEnd(walker.currentNode, match.index + match[0].length);
        if (new Set([...range.getClientRects()].map((r) => r.top)).size > 1) broken.push(match[0]);
      }
    }
    return { isVisible: dialog.scrollTop === 0 && e.getBoundingClientRect().bottom <= dialog.getBoundingClientRect().bottom, broken };
  });
  assert(IsPhone || isVisible, "the command is not visible without scrolling");
  assert.deepEqual(broken, [], "a line breaks inside an option");
}

// read returns the formResult of an open form.
async function read(page, form, editor) {
  return {
    Text: await form.innerText(),
    Outage: (await page.locator(".in-outage").allInnerTexts()).join(""),
    Links: await form.locator("a").evaluateAll((all) => all.map((a) => a.getAttribute("href"))),
    Copied: await copyAll(form, editor),
  };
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
async function reread(page, editor, text, name) {
  const form = page.getByRole("dialog");
  await form.getByText(text).first().waitFor();
  await page.screenshot({ path: `${dir}/${name}.png` });
  return read(page, form, editor);
}

// follow clicks a link in the open form, and returns the heading of the page to which it leads.
async function follow(page, link) {
  await page.getByRole("dialog").getByRole("link", { name: link }).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await page.locator(".in-outage").waitFor();
  return { Text: await page.locator("h1").innerText() };
}

async function serve(page, editor, request, name) {
  if (request.Await) return reread(page, editor, request.Await, name);
  if (request.Follow) return follow(page, request.Follow);

  await page.goto(url);
  await page.evaluate(async (count) => {
    while (!(value("attachments")?.length >= count)) await new Promise((resolve) => setTimeout(resolve, 50));
  }, request.Attached);
  const form = await open(page, request, name);
  await fill(form, request);
  await checkLayout(form, request);
  for (const summary of await form.locator(".result summary").all()) await summary.click();
  await page.evaluate(() => draw()); // an update must leave the form as it is
  await form.locator(":scope > *").last().scrollIntoViewIfNeeded();
  await page.screenshot({ path: `${dir}/${name}.png` });

  assert(await form.evaluate((e) => e.scrollWidth <= e.clientWidth && document.documentElement.scrollWidth <= innerWidth), "wider than the screen");
  return read(page, form, editor);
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
