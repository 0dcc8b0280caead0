// What the tests share: the browser with its guards, and the runner of cases. Packages come from NODE_PATH.
// CONCLAVE_CASE=name runs only that case and the prerequisites that it declares.
// With CONSOLE_SCREENSHOTS, a directory, pictures of all states are kept for people to look at.

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { delimiter, join } from 'node:path';
import { credentials, firstUrl, nodes } from './cluster.mjs';

/** @typedef {import('playwright-core').Page} Page */

const require = createRequire(import.meta.url);
const AXE = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8');
/** These cases check what all the others did, so selecting one of them runs the whole script. */
const TRACES = {
  requests: 'no request leaves the node',
  secrets: 'no value, key or password is in an address, in storage or in a log, and no key or password in an answer',
  complaints: 'the console of the browser has no complaint',
};
const selected = Object.values(TRACES).includes(process.env.CONCLAVE_CASE) ? undefined : process.env.CONCLAVE_CASE;
/** @typedef {{name: string, run: () => unknown, needs: Case[], passed?: boolean}} Case */
/** @type {Case[]} */
const cases = [];
/** @type {string[]} */
const failedSetups = [];
/** @type {import('playwright-core').Browser} */
let chromium;

/** @param {string} name @param {any} error */
async function printFailure(name, error) {
  console.log(`${name}: FAILED\n${String(error.stack ?? error).replace(/^/gm, '        ')}`);
  for (const page of chromium.contexts().flatMap((context) => context.pages())) {
    console.log(`        ${page.url()}: ${JSON.stringify(await page.innerText('body').catch(String)).slice(0, 1000)}`);
  }
}

/** @param {Case} one */
async function runCase(one) {
  const unmet = one.needs.find((need) => !need.passed);
  const begin = Date.now();
  one.passed = false;
  if (unmet) return console.log(`${one.name}: FAILED, not run because its prerequisite "${unmet.name}" failed`);
  try {
    await one.run();
    one.passed = true;
    console.log(`${one.name}: ok, ${((Date.now() - begin) / 1000).toFixed(1)} s`);
  } catch (error) {
    await printFailure(one.name, error);
  }
}

/** @param {Case} one @returns {Case[]} */
const withPrerequisites = (one) => [one, ...one.needs.flatMap(withPrerequisites)];

/**
 * Runs a case, and returns it for the `needs` of later cases that use its state. If one case is selected, its
 * prerequisites run only once it is reached, so the code between them must not close their pages.
 * @param {string} name what is tried and what comes out
 * @param {[() => unknown] | [{needs: Case[]}, () => unknown]} rest
 */
export async function test(name, ...rest) {
  assert.ok(!cases.some((other) => other.name === name), `two cases are named "${name}"`);
  const one = { name, run: rest.at(-1), needs: rest.length > 1 ? rest[0].needs : [] };
  cases.push(one);
  if (!selected) await runCase(one);
  if (selected === name) {
    const wanted = withPrerequisites(one);
    for (const other of cases) if (wanted.includes(other)) await runCase(other);
    await finish();
  }
  return one;
}

async function finish() {
  await chromium.close();
  const lines = (names) => names.map((name) => `\n  ${name}`).join('');
  const ran = cases.filter((one) => 'passed' in one);
  const failed = ran.filter((one) => !one.passed).map((one) => one.name);
  if (failedSetups.length) console.log(`Cases were not run, because their setup failed:${lines(failedSetups)}`);
  else if (!ran.length) console.log(`unknown case "${selected}" in CONCLAVE_CASE; the cases are:${lines(cases.map((one) => one.name))}`);
  if (failed.length) {
    console.log(`${failed.length} of ${ran.length} cases failed:${lines(failed)}`);
    console.log(`To run one case, repeat the test with CONCLAVE_CASE=${JSON.stringify(failed[0])}`);
  }
  process.exit(ran.length && !failed.length && !failedSetups.length ? 0 : 1);
}

/**
 * Runs groups of cases with a browser, checks what all its pages did, and exits. An error outside of a case ends only
 * its group.
 * @param {((browser: Browser) => Promise<void>)[]} groups
 */
export async function inBrowser(...groups) {
  // The same engine as the full browser, which spends much of a test's time on windows that nobody sees.
  const program = 'chromium-headless-shell';
  const executablePath = process.env.PATH.split(delimiter).map((folder) => join(folder, program)).find(existsSync);
  assert.ok(executablePath, `the program ${program} is missing: run .ci/install-tools interop`);
  const hosts = 'MAP *.conclave.localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1';
  chromium = await require('playwright-core').chromium.launch({
    executablePath,
    args: ['--disable-gpu', '--disable-software-rasterizer', '--ignore-certificate-errors', `--host-resolver-rules=${hosts}`],
  });
  const browser = new Browser();
  for (const group of groups) {
    try {
      await group(browser);
    } catch (error) {
      failedSetups.push(cases.length ? `setup after "${cases.at(-1).name}"` : 'setup before the first case');
      await printFailure(failedSetups.at(-1), error);
    }
  }
  await browser.testTraces();
  await finish();
}

/** Chromium; it notes what no page may do. */
class Browser {
  chromium = chromium;
  base = `${firstUrl}/ui/`;
  /** Secret values: a page may get them, but not keep them. */
  confidential = new Set();
  urls = [];
  foreignUrls = [];
  complaints = [];
  stored = [];
  answers = [];

  /**
   * A page of its own session. The browser itself complains of each answer that is no success, which only tests
   * with `meetsErrors` accept.
   * @returns {Promise<Page>}
   */
  async open(address = '', { base = this.base, meetsErrors = false, alsoCalls = /** @type {string[]} */ ([]), ...options } = {}) {
    const context = await this.chromium.newContext({ ignoreHTTPSErrors: true, viewport: { width: 1280, height: 800 }, ...options });
    context.setDefaultTimeout(Number(process.env.CONCLAVE_WITHIN_S ?? 60) * 1000);
    const page = await context.newPage();
    const isConsole = () => page.url().startsWith(base);
    page.on('request', (request) => {
      this.urls.push(request.url());
      const isExpected = [base, ...alsoCalls].some((start) => request.url().startsWith(start));
      if (isConsole() && !request.isNavigationRequest() && !isExpected) this.foreignUrls.push(request.url());
    });
    page.on('requestfinished', (request) => {
      if (request.resourceType() !== 'fetch') return;
      // Only a request with proof of reauthentication may return an API key.
      if (request.headers()['x-conclave-reauthentication']) return;
      // The page may be gone by then.
      request.response().then((answer) => answer.text()).then((text) => this.answers.push(text), () => {});
    });
    page.on('pageerror', (error) => this.complaints.push(String(error.stack)));
    page.on('console', (message) => {
      const isExpected = meetsErrors && message.text().startsWith('Failed to load resource');
      if (['error', 'warning'].includes(message.type()) && isConsole() && !isExpected) this.complaints.push(`${message.text()} ${message.location().url}`);
    });
    page.on('framenavigated', (frame) => this.urls.push(frame.url()));
    await page.goto(base + address);
    return page;
  }

  /** A page on which this person is logged in. @param {{login: string, key: string}} person */
  async openAs({ login, key }, address = '', options = {}) {
    const page = await this.open(address, options);
    await logIn(page, login, key);
    await button(page, 'Log out').waitFor();
    return page;
  }

  /** Checks the page as it is now in both themes, and keeps pictures. @param {Page} page @param {string} name */
  async check(page, name) {
    await settled(page);
    if (!(await page.evaluate('Boolean(window.axe)'))) await page.evaluate(AXE);
    for (const colorScheme of ['dark', 'light']) {
      await page.emulateMedia({ colorScheme });
      const folder = process.env.CONSOLE_SCREENSHOTS;
      if (folder) await page.screenshot({ path: join(folder, `${name.replace(/\W+/g, '-')}-${colorScheme}.png`), fullPage: true, caret: 'initial' });
      // Only contrast depends on the theme; all rows of a table are alike.
      const rules = colorScheme === 'dark' ? "runOnly: ['color-contrast']" : "rules: { 'target-size': { enabled: true } }";
      const found = await page.evaluate(`axe.run({ exclude: [['tbody tr:nth-child(n + 9)']] }, { resultTypes: ['violations'], ${rules} })`);
      const faults = found.violations.map(({ id, nodes }) => `${id}: ${nodes.map((node) => `${node.html} ${node.failureSummary}`).join('; ')}`);
      assert.deepEqual(faults, [], `axe, ${name}, ${colorScheme}: ${faults}`);
    }
    assert.equal(await page.locator('#app :is(img, b, u)').count(), 0, 'markup of users stays text');
    this.stored.push(await page.evaluate(() => JSON.stringify([{ ...localStorage }, { ...sessionStorage }, location.href])));
    assert.equal(await page.evaluate(() => document.cookie), '');
  }

  /** What all pages together did. */
  async testTraces() {
    await test(TRACES.requests, () => assert.deepEqual(this.foreignUrls, []));
    await test(TRACES.secrets, () => {
      const logs = nodes().map((node) => readFileSync(node.log, 'utf8'));
      const places = [...this.urls.map(unescape), ...this.stored, ...logs];
      assert.ok(this.stored.length > 0 && this.answers.length > 0);
      for (const text of [...this.confidential, ...credentials]) assert.deepEqual(places.filter((place) => place.includes(text)), []);
      for (const text of [...credentials, '"api_key"', '"protected"']) assert.deepEqual(this.answers.filter((answer) => answer.includes(text)), []);
    });
    await test(TRACES.complaints, () => assert.deepEqual(this.complaints, []));
  }
}

/** @param {Page} page @param {string} login @param {string} password */
export async function logIn(page, login, password) {
  await page.getByLabel('Username', { exact: true }).fill(login);
  await page.getByLabel(/^Password/).fill(password);
  await button(page, 'Log in').click();
}

/** Calls the API from within the page, with its session. @param {Page} page @param {string} method @param {string} path */
export function call(page, method, path) {
  return page.evaluate(
    async ([method, path]) => {
      const answer = await fetch(`/ui/api/${path}`, { method, headers: { 'X-Conclave-Console': '1' } });
      if (!answer.ok) throw new Error(`${path}: ${answer.status} ${await answer.text()}`);
      return answer.text();
    },
    [method, path],
  );
}

/** Opens another page of the console anew. @param {Page} page @param {string} address */
export async function visit(page, address) {
  await page.evaluate(() => (location.hash = '#/none'));
  await heading(page, 'Page not found').waitFor();
  await page.evaluate((to) => (location.hash = to), `#/${address}`);
}

/** Presses Tab until this has the focus. @param {import('playwright-core').Locator} target */
export async function tabTo(target) {
  for (let turn = 0; turn < 300; turn += 1) {
    const key = await target.evaluate((element) => {
      const now = document.activeElement;
      return element !== now && (now.compareDocumentPosition(element) & Node.DOCUMENT_POSITION_PRECEDING ? 'Shift+Tab' : 'Tab');
    });
    if (!key) return target.page().keyboard;
    await target.page().keyboard.press(key);
  }
  throw new Error(`${target} cannot be reached by keyboard`);
}

/** Uses a control by keyboard alone: types the text, and presses Enter. @param {import('playwright-core').Locator} target */
export async function enter(target, text = '') {
  const keyboard = await tabTo(target.and(target.page().locator(':not([aria-disabled="true"])')));
  await keyboard.type(text);
  await keyboard.press('Enter');
}

/** @param {Page} page */
export const settled = (page) => page.locator('.waiting').first().waitFor({ state: 'detached' });
/** @param {Page} page @param {string | RegExp} text */
export const sees = (page, text) => page.getByText(text).filter({ visible: true }).first().waitFor();
/** @param {Page} page @param {string} name */
export const heading = (page, name) => page.getByRole('heading', { level: 1, name, exact: true });
/** @param {Page} page @param {string} name */
export const button = (page, name) => page.getByRole('button', { name, exact: true });
/** @param {Page} page @param {string} name */
export const link = (page, name) => page.getByRole('link', { name, exact: true }).first();
/** The first row of a table with this text. @param {Page} page @param {string} table @param {string | RegExp} hasText */
export const row = (page, table, hasText) => page.getByRole('region', { name: table, exact: true }).locator('tr', { hasText }).first();
