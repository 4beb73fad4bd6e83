// The demo's console, and another host's report, in a real browser. Screenshots go to DIR.
//
//   node page_demo.cjs SIGN-IN-LINK DIR ADMIN-TOKEN
"use strict";
const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");

async function useConsole(page, dir) {
  const { keyboard } = page;
  const terminal = page.getByRole("application", { name: "Terminal" });
  const shows = (text) => terminal.getByText(text).first().waitFor();
  const shoot = (name) => page.screenshot({ path: `${dir}/${name}.png` });

  await page.getByRole("link", { name: "demo-console" }).first().click();
  await page.getByRole("button", { name: "Open terminal" }).click();
  await shows("demo@router:~$"); // from the history
  await shoot("opened");

  await page.getByRole("button", { name: "Enable sending" }).click();
  await page.locator(".monitor textarea:focus").waitFor();
  await keyboard.type("help\ncolours\nec");
  for (const key of ["Tab", "s", "e", "d", "x", "Backspace", "ArrowLeft", "ArrowLeft", "h", "Enter"]) await keyboard.press(key);
  await shows(/\$ echo shed$/);
  await shows(/^shed$/);
  await shoot("prompt");

  await keyboard.type("top\n");
  await keyboard.press("ArrowDown");
  await shows("lan1 in the last minute");
  assert.doesNotMatch(await terminal.innerText(), /echo shed/);
  await page.emulateMedia({ colorScheme: "dark" });
  await shoot("top");

  await keyboard.type("qecho back\n");
  await shows(/^back$/);
  assert.match(await terminal.innerText(), /\$ top\ndemo@router:~\$ echo back\n/);
}

async function askEdge(page) {
  await page.getByRole("link", { name: "All devices" }).click();
  await page.getByRole("button", { name: "Discard" }).click(); // the terminal's output
  await page.getByRole("heading", { name: "edge", exact: true }).click();
  await page.getByRole("button", { name: "Show problems and ports of edge" }).click();
  await page.getByRole("dialog").getByText("Published as demo-console").waitFor();
}

// signInAgain does what the form says. "serialspan ui" would not reach the demo.
async function signInAgain(page, token) {
  await page.getByRole("dialog").getByRole("button", { name: "Close" }).click();
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByRole("button", { name: "Sign in" }).click();
  assert.doesNotMatch(await page.getByRole("dialog").innerText(), / ui\b|admin_token_file/);
  await page.getByText("the admin token that serialspan demo has printed").waitFor();
  await page.getByLabel("Admin token").fill(token);
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Sign out" }).waitFor();
}

async function main(link, dir, token) {
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args: ["--no-sandbox"] });
  const page = await browser.newPage({ viewport: { width: 1280, height: 860 } });
  const errors = [];
  page.on("pageerror", (e) => errors.push(e));
  try {
    await page.goto(link);
    await useConsole(page, dir);
    await askEdge(page);
    await signInAgain(page, token);
    assert.deepEqual(errors, []);
  } finally {
    await page.screenshot({ path: `${dir}/end.png`, fullPage: true }).finally(() => browser.close());
  }
}

main(...process.argv.slice(2)).catch((e) => {
  console.error(e);
  process.exitCode = 1;
});
