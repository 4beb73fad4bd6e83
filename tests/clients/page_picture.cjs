// Takes the README's picture of the overview, once it shows each TEXT.
//
//   node page_picture.cjs URL FILE TEXT...
"use strict";
const { chromium } = require("playwright-core");

const viewport = { width: 1120, height: 800 };

async function main(url, path, ...texts) {
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args: ["--no-sandbox"] });
  try {
    const page = await browser.newPage({ viewport, deviceScaleFactor: 1.5 });
    await page.goto(url);
    for (const text of texts) await page.getByText(text).first().waitFor();

    const hosts = await page.locator(".machines").boundingBox();
    await page.screenshot({ path, clip: { x: 0, y: 0, width: viewport.width, height: hosts.y + hosts.height } });
  } finally {
    await browser.close();
  }
}

main(...process.argv.slice(2)).catch((e) => {
  console.error(e);
  process.exitCode = 1;
});
