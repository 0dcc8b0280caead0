// The Overview for each kind of user, and the health verdict wherever it appears.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { request } from 'node:https';
import { account, admin, api, ca, firstUrl, load, until } from '../cluster.mjs';
import { button, heading, inBrowser, link, sees, test, visit } from '../support.mjs';

const { reader, owner } = await load(`
- !user reader
- !user owner
- !policy {id: team, owner: !user owner, body: []}
- !variable {id: "wiki/<b>'key'", annotations: {description: Wiki token}}
- !permit {role: !user reader, privileges: [read, execute], resource: !variable "wiki/<b>'key'"}
`);

const menu = (page) => page.getByRole('navigation', { name: 'Pages' }).getByRole('link').allTextContents();
const actions = (page) => page.locator('.page-header').getByRole('link').allTextContents();
const badge = (page, text) => page.getByRole('banner').getByText(text);
const cliHealth = () => JSON.parse(spawnSync(process.env.CONCLAVE, ['cluster', 'status', '--output', 'json']).stdout).health;

async function testOrdinaryUsers(browser) {
  // These pages are opened without `meetsErrors`, so any refused request fails the run.
  await test('an ordinary user sees their own secrets, and no refusals, actions or pages that they cannot use', async () => {
    const page = await browser.openAs(reader);
    await sees(page, 'Wiki token');
    await badge(page, 'Online').waitFor();
    assert.deepEqual(await page.getByRole('rowheader').allTextContents(), ["wiki/<b>'key'"]);
    assert.deepEqual(await page.locator('main h2').allTextContents(), ['Your secrets']);
    assert.equal(await page.locator('.refused, .trouble').count(), 0);
    assert.deepEqual([await menu(page), await actions(page)], [['Overview', 'Secrets'], []]);
    await browser.check(page, 'overview of a reader');
    await page.context().close();
  });
  await test('the owner of an empty branch can create secrets and applications', async () => {
    const page = await browser.openAs(owner);
    await sees(page, 'No secrets yet');
    assert.deepEqual(await actions(page), ['Create secret', 'Import secrets', 'Add application']);
    await page.context().close();
  });
}

async function testRedirect(browser) {
  await test('/ leads a browser to the console, also behind a path prefix', async () => {
    const proxy = createServer(({ url, headers }, response) => {
      if (!url.startsWith('/prefix/')) return void response.writeHead(404).end();
      const relay = (upstream) => upstream.pipe(response.writeHead(upstream.statusCode, upstream.headers));
      request(firstUrl + url.slice('/prefix'.length), { headers, ca }, relay).end();
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    for (const base of [`${firstUrl}/`, `http://localhost:${proxy.address().port}/prefix/`]) {
      const page = await browser.open('', { base });
      await page.getByLabel('Username', { exact: true }).waitFor();
      assert.equal(page.url(), `${base}ui/`);
      await page.context().close();
    }
    proxy.close();
  });
}

async function testAdministrator(browser) {
  const page = await browser.openAs(admin, '', { meetsErrors: true });
  /** @param {string} verdict */
  async function assertEverywhere(verdict) {
    await until(`${verdict} on the command line`, () => cliHealth().status === verdict.toLowerCase());
    await badge(page, verdict).waitFor();
    const messages = cliHealth().problems.map((problem) => problem.message);
    for (const title of ['Cluster', 'Overview']) {
      await link(page, title).click();
      await heading(page, title).waitFor();
      const texts = await page.getByRole('group', { name: 'Health' }).locator('strong').allTextContents();
      assert.deepEqual(texts.map((text) => text.trim()), [verdict, ...messages]);
    }
  }
  await test('the header, both pages and the command line agree when a certificate cannot be issued', async () => {
    await assertEverywhere('Healthy');
    await load(`
- !policy
  id: tls
  annotations: {certificate/profile: missing/web, certificate/names: www.example.com}
  body: [!variable tls.crt, !variable tls.key, !variable ca.crt]`);
    await assertEverywhere('Warning');
    assert.deepEqual(cliHealth().problems.map((problem) => problem.code), ['issuance-failing']);
    await browser.check(page, 'overview with a warning');
  });
  await test('an empty account shows the first steps, monitoring takes two clicks, and the warning clears with its cause', async () => {
    await api('PUT', `/policies/${account}/policy/root`, '- !user reader');
    await visit(page, 'overview');
    await link(page, 'Store your first secret').waitFor();
    await link(page, 'Enable monitoring').waitFor();
    await browser.check(page, 'first steps');
    await link(page, 'Enable monitoring').click();
    await button(page, 'Create webservices').waitFor();
    await browser.check(page, 'enable monitoring');
    await button(page, 'Create webservices').click();
    await sees(page, 'Recent failures');
    await assertEverywhere('Healthy');
  });
  await test('while the server is unreachable, the page is marked as stale and no member is healthy', async () => {
    await visit(page, 'cluster');
    await sees(page, /^healthy$/);
    await page.route('**/ui/api/**', (route) => route.abort());
    // Ends the request that is already waiting for changes.
    await load('- !variable wake-up');
    await badge(page, 'Unreachable').waitFor();
    await sees(page, 'This page may be out of date');
    assert.equal(await page.getByText('healthy').count(), 0);
    await browser.check(page, 'stale cluster');
    await page.unrouteAll();
    await badge(page, 'Healthy').waitFor();
    await page.getByText('may be out of date').first().waitFor({ state: 'detached' });
  });
}

async function testSites(browser) {
  await test('the diagram groups the voters by site', async () => {
    const page = await browser.openAs(admin);
    const cluster = JSON.parse(await api('GET', '/cluster'));
    const member = (name, role, site) => ({ ...cluster.members[0], name, role, site });
    const members = [member('a1', 'passive', 'a'), member('b1', 'leader', 'b'), member('b2', 'standby', 'b'), member('f1', 'follower')];
    await page.route('**/ui/api/cluster', (route) => route.fulfill({ json: { ...cluster, active_site: 'b', members } }));
    await visit(page, 'cluster');
    await sees(page, 'Site b (active)');
    const names = (name) => page.getByRole('list', { name }).locator('strong').allTextContents();
    assert.deepEqual(await Promise.all(['Site b (active)', 'Site a (passive)', 'Followers'].map(names)), [['b1', 'b2'], ['a1'], ['f1']]);
    await page.context().close();
  });
}

async function testEdges(browser) {
  await test('edges are listed only if there are any, those with problems first, and their texts stay text', async () => {
    const page = await browser.openAs(admin, '#/cluster');
    const list = page.getByRole('region', { name: 'Edges', exact: true });
    await sees(page, 'Background jobs');
    assert.equal(await list.count(), 0);
    const status = JSON.parse(await api('GET', '/cluster/status'));
    const usual = { phase: 'joined', names: ['edge.example.com'], lag_ms: null, version: null, problem: null, problem_codes: [] };
    const edge = (host, fields) => ({ ...usual, host, certificate_expires_at: '2040-01-02T03:04:05Z', ...fields });
    const edges = [
      edge('current', { lag_ms: 12 }),
      edge('new'),
      edge('stolen', { phase: 'revoked' }),
      edge('broken', { lag_ms: 90_000, version: '<i>1</i>', problem: '<b>disk</b> `full`', problem_codes: ['edge-lagging', 'edge-failing'] }),
    ];
    await page.route('**/ui/api/cluster/status', (route) => route.fulfill({ json: { ...status, edges } }));
    await visit(page, 'cluster');
    await sees(page, 'The edge reports: <b>disk</b> `full`');
    assert.deepEqual(await list.locator('strong').allTextContents(), ['broken', 'current', 'new', 'stolen']);
    assert.deepEqual(await list.locator('[data-label=Lag]').allTextContents(), ['90 s', '12 ms', 'unknown', '']);
    assert.deepEqual(await list.locator('.tag').allTextContents(), ['lagging', 'failing']);
    assert.equal(await list.locator('time[datetime="2040-01-02T03:04:05Z"]').count(), edges.length);
    assert.equal(await list.locator('b, i, code').count(), 0);
    await browser.check(page, 'cluster with edges');
    await page.context().close();
  });
}

await inBrowser(testOrdinaryUsers, testRedirect, testSites, testEdges, testAdministrator);
