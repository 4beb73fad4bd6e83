// Sign-in links in a real browser.
//
//   node page_sign_in.cjs ADMIN-TOKEN DIR
//
// Each line on standard output names a step of TestPageSignInLink, which responds with a line. Screenshots go to DIR.
/* global document */
"use strict";
const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");
const readline = require("node:readline");
const { chromium } = require("playwright-core");

const [typedToken, dir] = process.argv.slice(2);
const responses = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const direct = "http://127.0.0.1:9646/", proxied = "http://127.0.0.1:19646/";

async function step(name) {
  console.log(name);
  const response = await responses.next();
  assert(!response.done, `step "${name}" failed`);
  return response.value;
}

// The proxy serves the web UI at / like an SSH tunnel, at /sub/path/, and in a frame at /frame.
const proxy = http.createServer((request, response) => {
  if (request.url === "/frame") return response.setHeader("Content-Type", "text/html").end('<iframe src="/" width="900" height="600"></iframe>');
  const path = request.url.replace("/sub/path", "");
  const upstream = http.request(direct, { path, method: request.method, headers: request.headers });
  request.pipe(upstream).on("response", (r) => r.pipe(response.writeHead(r.statusCode, r.headers))).on("error", () => response.destroy());
  response.on("close", () => upstream.destroy());
});

const button = (page, name) => page.getByRole("button", { name, exact: true });
const signedIn = (page) => page.locator("#account", { hasText: "Sign out" }).waitFor();
const signedOut = (page) => page.locator("#account", { hasText: "Sign in" }).waitFor();
const stored = (page) => page.evaluate(() => Object.values(sessionStorage));
const statusOf = async (token) => (await fetch(`${direct}admin/sign-in`, { method: "POST", headers: { "Serialspan-Admin-Token": token } })).status;

async function openLink(page, base = direct) {
  const link = (await step("link")).replace(direct, base);
  await page.goto(link);
  await signedIn(page);
  assert.equal(page.url(), base);
  return link;
}

async function enter(page, secret) {
  await button(page, "Sign in").click();
  await page.getByLabel("link or code").fill(secret);
  await page.getByLabel("link or code").press("Enter");
  await signedIn(page);
}

async function expectRefusal(page, link) {
  await page.goto("about:blank");
  await page.goto(link);
  await page.getByText("This link is not valid").waitFor();
  await signedOut(page);
  assert.equal(page.url(), direct);
}

async function expectOnlyInMemory(page) {
  assert.deepEqual(await stored(page), []);
  await page.reload();
  await signedOut(page);
}

async function holdDevice(page) {
  await page.locator("a.device").click();
  await button(page, "Start").click();
  await button(page, "Enable sending").click();
  await step("device is in use");
}

// openNewTab returns the tab that the button opens, once that tab is signed in.
async function openNewTab(page, within = page) {
  const [tab] = await Promise.all([page.context().waitForEvent("page"), button(within, "Open in a new tab").click()]);
  await signedIn(tab);
  assert.deepEqual(await tab.evaluate(() => [document.cookie, localStorage.length]), ["", 0]);
  return tab;
}

const scenes = {
  async reloadAndSignOut(page) {
    const link = await openLink(page);
    await page.reload();
    await signedIn(page);
    const [token] = await stored(page);
    assert.equal(await statusOf(token), 204);
    assert.deepEqual(await page.evaluate(() => [document.cookie, localStorage.length]), ["", 0]);

    await holdDevice(page);
    await Promise.all([page.waitForResponse("**/sign-out"), button(page, "Sign out").click()]);
    await step("device is free");
    assert.equal(await statusOf(token), 403);
    assert.deepEqual(await stored(page), []);

    await expectRefusal(page, link);
    await expectRefusal(page, `${direct}#code=${"0".repeat(32)}`);
    await page.screenshot({ path: `${dir}/refused.png` });
    await openLink(page); // only the fragment changes, so the page is not loaded again
    await page.getByRole("dialog").waitFor({ state: "hidden" });
  },

  async signOutInDuplicatedTab(page) {
    await openLink(page);
    await holdDevice(page);
    const [copy] = await Promise.all([page.waitForEvent("popup"), page.evaluate("void open('/')")]);
    await button(copy, "Sign out").click();
    await step("device is free");
    await page.getByText("You were signed out").waitFor();
  },

  async newTab(page) {
    await openLink(page);
    await page.locator("a.device").click();
    const tab = await openNewTab(page);
    assert.equal(tab.url(), page.url());
    await button(tab, "Start").click();
    await button(tab, "Enable sending").click();
    await step("device is in use");

    await page.setViewportSize({ width: 360, height: 740 });
    await page.screenshot({ path: `${dir}/new-tab.png` });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
    await button(page, "Sign out").click();
    await step("device is free");
  },

  async newTabFromFrame(page) {
    await page.goto(`${proxied}frame`);
    await enter(page.frameLocator("iframe"), await step("link"));
    const tab = await openNewTab(page, page.frameLocator("iframe"));
    assert.equal(tab.url(), proxied);
  },

  async terminalSizeAfterReload(page) {
    await openLink(page);
    await page.locator("a.device").click();
    await button(page, "Open terminal").click();
    await page.getByLabel("Columns").fill("132");
    await page.getByLabel("Rows").fill("43");
    await page.getByLabel("Rows").blur();

    await page.reload();
    await button(page, "Open terminal").click();
    await page.getByText("stty cols 132 rows 43").waitFor();
    await page.locator(".terminal-grid > :nth-child(43)").waitFor({ state: "attached" });
  },

  async unconfirmedSignOut(page) {
    await openLink(page);
    await page.route("**/sign-out", (route) => route.abort());
    await button(page, "Sign out").click();
    await page.getByText("did not confirm the sign-out").waitFor();
    assert.deepEqual(await stored(page), []);
  },

  async tunnel(page) {
    await openLink(page, proxied);
    await page.reload();
    await signedIn(page);
  },

  async subPath(page) {
    await openLink(page, `${proxied}sub/path/`);
    await expectOnlyInMemory(page);
    await enter(page, await step("link"));
    await expectOnlyInMemory(page);
  },

  async hostName(page) {
    await openLink(page, "http://localhost:9646/");
    await expectOnlyInMemory(page);
  },

  async frame(page) {
    await page.goto(`${proxied}frame`);
    await enter(page.frameLocator("iframe"), (await step("link")).split("=")[1]);
    assert.deepEqual(await stored(page), []);
  },

  async restart(page) {
    await openLink(page);
    await holdDevice(page);
    const unused = await step("link");
    await step("restart");
    await page.getByText("You were signed out").waitFor();
    await step("device is free");
    assert.deepEqual(await stored(page), []);
    await expectRefusal(page, unused);
  },

  async typedAdminToken(page) {
    await step("set admin token");
    await page.goto(direct);
    await enter(page, typedToken);
    await expectOnlyInMemory(await openNewTab(page));

    // A tab that the button has not opened gets no token.
    const [other] = await Promise.all([page.waitForEvent("popup"), page.evaluate("void open('/')")]);
    await other.locator("h1").waitFor();
    await signedOut(other);
    await expectOnlyInMemory(page);
  },
};

async function main() {
  await once(proxy.listen(19646, "127.0.0.1"), "listening");
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args: ["--no-sandbox"] });
  try {
    for (const [name, scene] of Object.entries(scenes)) {
      const context = await browser.newContext(), complaints = [];
      context.setDefaultTimeout(60000);
      context.on("weberror", (e) => complaints.push(String(e.error())));
      context.on("request", (r) => /[0-9a-f]{32}/.test(r.url().split("#")[0]) && complaints.push(`a secret is in ${r.url()}`));

      await scene(await context.newPage());
      assert.deepEqual(complaints, [], `${name}: ${complaints}`);
      await context.close();
    }
  } finally {
    await browser.close();
  }
}

main().then(() => process.exit(0), (e) => {
  console.error(e);
  process.exit(1);
});
