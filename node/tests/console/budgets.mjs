// Sizes and times of the console, with 100,000 secrets. It prints what it measures.

import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { account, admin, api, load, until } from './cluster.mjs';
import { inBrowser, link, sees, settled, test, visit } from './support.mjs';

const variables = Array.from({ length: 1000 }, (_, at) => `!variable service-${at}/password`).join(', ');
for (let team = 0; team < 100; team += 1) await load(`- !policy {id: team-${team}, body: [${variables}]}`);
await until('the audit records of the loads', async () => /^conclave_audit_spool_lag_records \d$/m.test(await api('GET', '/metrics')), 300);
assert.equal(JSON.parse(await api('GET', `/resources/${account}/variable?count=true`)).count, 100_003);

/**
 * Takes the median of five times. Other work on the machine only adds time, so a series may be repeated.
 * @param {string} what @param {number} limit @param {() => Promise<number>} measure
 */
function testTime(what, limit, measure) {
  return test(`${what} within ${limit} ms`, () =>
    until(what, async () => {
      const times = [];
      while (times.length < 5) times.push(Math.round(await measure()));
      const median = times.toSorted((a, b) => a - b)[2];
      console.log(`        ${what}: ${median} ms (${times.join(', ')})`);
      return median <= limit;
    }),
  );
}

/** In the page: the time at which this secret stands in the list. @param {string} name */
function whenListed(name) {
  window.listed = new Promise((resolve) => {
    setTimeout(resolve, 30_000, Infinity);
    const observer = new MutationObserver(() => document.querySelector(`tbody a[href="#/secret/${name}"]`) && resolve(performance.now()));
    observer.observe(document, { childList: true, subtree: true });
  });
}

await inBrowser(async (browser) => {
  const page = await browser.openAs(admin);
  const sizes = () => page.evaluate(() => performance.getEntriesByType('resource').filter((one) => /\.(js|css|svg)$/.test(one.name)).map((one) => [one.name, one.decodedBodySize]));
  /** @param {string} what @param {number} kilobytesMax */
  async function checkSize(what, kilobytesMax) {
    const files = new Map(await sizes());
    const kilobytes = Math.ceil([...files.values()].reduce((sum, size) => sum + size) / 1000);
    console.log(`        ${what}: ${files.size} files, ${kilobytes} KB`);
    assert.ok(kilobytes > 50 && kilobytes <= kilobytesMax);
    return files.size;
  }
  await test('a first visit loads at most 16 files and 160 KB, all pages 480 KB', async () => {
    await sees(page, 'Healthy 1 voter');
    assert.ok((await checkSize('first visit', 160)) <= 16);
    for (const address of ['secret/app/db/url', 'folder/app/db', 'compare/app/db', 'identities', 'policies', 'history', 'audit', 'cluster', 'leases', 'certificates', 'authenticators', 'ldap-sync', 'secrets']) {
      await visit(page, address);
      await page.locator('main section').first().waitFor();
      await settled(page);
    }
    await checkSize('all pages', 480);
    // This also counts the forms that were not opened above.
    const source = new URL('../../../api/console/', import.meta.url);
    const files = ['.', 'forms', 'lib', 'pages'].flatMap((directory) => readdirSync(new URL(directory, source)).map((name) => `${directory}/${name}`));
    const [app] = (await sizes()).find(([url]) => url.endsWith('/app.js'));
    const urls = files.filter((name) => /\.(js|css|svg)$/.test(name)).map((name) => new URL(name, app).href);
    const bodies = await page.evaluate((all) => Promise.all(all.map(async (url) => (await (await fetch(url)).blob()).size)), urls);
    const bytes = bodies.reduce((sum, size) => sum + size);
    assert.ok(bytes <= 480_000, `the console has ${bytes} bytes`);
  });
  await visit(page, 'secrets');
  await test('the list of many secrets is accessible', async () => {
    await sees(page, '100,003 secrets');
    await browser.check(page, 'many secrets');
  });

  const tools = await page.context().newCDPSession(page);
  await page.addInitScript(whenListed, 'app/db/password');
  async function reload() {
    await page.reload();
    const time = await page.evaluate('window.listed');
    await sees(page, '100,003 secrets');
    return time;
  }
  await testTime('first data with an empty cache', 1000, () => tools.send('Network.clearBrowserCache').then(reload));
  await testTime('first data again', 500, reload);
  /** @param {string} address @param {string} name */
  const timeOf = (address, name) => async () => {
    await visit(page, 'none');
    await page.evaluate(whenListed, name);
    const time = await page.evaluate(async (to) => {
      const start = performance.now();
      location.hash = to;
      return (await window.listed) - start;
    }, `#/${address}`);
    await link(page, address.startsWith('folder') ? 'Compare' : 'All').waitFor();
    return time;
  };
  await testTime('the last page', 1000, timeOf('secrets?offset=100000', 'team-99/service-999/password'));
  await testTime('a branch', 1000, timeOf('secrets?under=team-99', 'team-99/service-0/password'));
  await testTime('a folder', 1000, timeOf('folder/team-99/service-0', 'team-99/service-0/password'));
  await testTime('a search through all', 1000, timeOf('secrets?search=98+777+pass', 'team-98/service-777/password'));
});
