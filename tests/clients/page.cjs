// The page in a real browser.
//
//   node page.cjs URL DIR NAME TEXT [DEVICE]
//
// Opens the page, and with DEVICE goes to that device by keyboard alone. Waits for each line of TEXT and writes four pictures to
// DIR: NAME-wide-light.png, NAME-narrow-dark.png and so on. Fails if the browser complains, which it does about
// everything that the page's Content-Security-Policy forbids, if anything is loaded from elsewhere, or if the page is wider
// than its window.
//
// A line "NAME => WORDS" of TEXT wants the words in a problem that links to that device. Without DEVICE it also opens a host's heading.
"use strict";
const path = require("node:path");
const { chromium } = require("playwright-core");

const windows = { wide: { width: 1280, height: 860 }, narrow: { width: 390, height: 844 } };

async function shoot(browser, url, file, text, device, width, colorScheme) {
  const context = await browser.newContext({ viewport: windows[width], colorScheme, deviceScaleFactor: width === "wide" ? 1 : 2 });
  const page = await context.newPage();
  const wrong = [];
  page.on("console", (m) => ["error", "warning"].includes(m.type()) && wrong.push(m.text()));
  page.on("pageerror", (e) => wrong.push(String(e)));
  page.on("request", (r) => r.url().startsWith(url) || wrong.push(`loads ${r.url()}`));
  await page.goto(url, { waitUntil: "load" });
  if (device) {
    const link = page.getByRole("link", { name: device }).first();
    await link.waitFor({ timeout: 20000 });
    for (let i = 0; !(await link.evaluate((e) => e === document.activeElement)); i++) {
      if (i > 50) throw new Error(`no way to ${device} by keyboard`);
      await page.keyboard.press("Tab");
    }
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { level: 1, name: device }).waitFor({ timeout: 10000 });
  }
  for (const line of text.split("\n")) {
    const [wanted, row] = line.split(" => ").reverse();
    await (row ? page.locator(".problems li", { has: page.getByRole("link", { name: row }) }) : page).getByText(wanted).first().waitFor({ timeout: 30000 });
  }
  if (!device) {
    const host = page.locator(".machine details").last();
    await host.locator("summary").press("Enter");
    await page.evaluate(() => draw()); // an update must leave it open
    await host.getByText("NodeID").waitFor({ timeout: 10000 });
    if (await page.locator(".troubles li:not(.note):not(.machines > :first-child li)").count()) wrong.push("a problem is not at the top");
  }
  if (/\b0 B/.test(await page.evaluate(() => loss({ gaps: 1, bytes_lost: 0 })))) wrong.push("a gap of unknown size shows as 0 B");
  await page.waitForTimeout(300); // for the picture's sake
  if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) wrong.push(`wider than a ${width} window`);
  await page.screenshot({ path: `${file}-${width}-${colorScheme}.png`, fullPage: true });
  await context.close();
  return wrong.map((w) => `${width}, ${colorScheme}: ${w}`);
}

async function main(url, dir, name, text, device) {
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args: ["--no-sandbox"] });
  const wrong = [];
  try {
    for (const width of Object.keys(windows)) {
      for (const scheme of ["light", "dark"]) wrong.push(...(await shoot(browser, url, path.join(dir, name), text, device, width, scheme)));
    }
  } finally {
    await browser.close();
  }
  if (wrong.length > 0) throw new Error(wrong.join("\n"));
}

main(...process.argv.slice(2)).catch((e) => {
  console.error(e.message);
  process.exitCode = 1;
});
