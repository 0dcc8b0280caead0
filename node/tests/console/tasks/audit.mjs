// The readers of a secret, the filters and exports of the Audit page, and the access review.

import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { text } from 'node:stream/consumers';
import { toCsv } from '../../../../api/console/lib/csv.js';
import { account, admin, api, load, secretPath, until } from '../cluster.mjs';
import { button, inBrowser, link, row, sees, settled, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const roles = await load(`
- !variable payroll
- !user denied
- &readers [!host pay/web, !user "=1+1"]
- !permit {role: *readers, privileges: [read, execute], resource: !variable payroll}
`);
const path = secretPath('payroll');
await api('POST', path, 'salaries');
await assert.rejects(api('GET', path, undefined, roles.denied));
await api('GET', path, undefined, roles['host/pay/web']);
await api('GET', `/secrets?variable_ids=${account}:variable:payroll`, undefined, roles['host/pay/web']);
await api('GET', path, undefined, roles['=1+1']);
await until('the audit records', async () => JSON.parse(await api('GET', '/audit?msgid=fetch&subject=payroll')).length === 4);

await inBrowser(async (browser) => {
  const page = await browser.openAs(admin);
  async function exported(click) {
    const [file] = await Promise.all([page.waitForEvent('download'), click()]);
    return { name: file.suggestedFilename(), lines: (await text(await file.createReadStream())).trim().split(/\r?\n/) };
  }

  await test('CSV cells stay text', () => {
    for (const start of ['=', '+', '-', '@', '\t', '\r', ' =']) assert.equal(toCsv([[`${start}1`]]), `\ufeff"'${start}1"\r\n`);
    assert.equal(toCsv([['a",\n=b;@c; d', 2]]), `\ufeff"a"",\n'=b;'@c; d","2"\r\n`);
  });
  await task('export the readers of a secret', 3, async (user) => {
    await visit(page, 'secret/payroll');
    await sees(page, '2 readers in the last 7 days.');
    const { lines } = await exported(() => user.click(button(page, 'Export as CSV')));
    assert.deepEqual(lines.map((line) => line.split(',', 3).join()), ['"Kind","Reader","Reads"', `"user","'=1+1","1"`, '"host","pay/web","2"']);
  });
  await test('an incomplete list of readers says so, and can be completed', async () => {
    // A long log: the first pages have no matches, and one of the older ones has a gap.
    await page.route(/audit\/entities.*result=success/, (route) => {
      const next = Number(new URL(route.request().url()).searchParams.get('before') ?? 1_000_008) - 1;
      if (next < 1_000_000) return route.continue();
      return route.fulfill({ json: { records: [], next, has_gaps: next === 1_000_000, searched_back_to: new Date().toJSON() } });
    });
    await visit(page, 'secret/payroll');
    await sees(page, 'older events have not been searched');
    await button(page, 'Search all 7 days').click();
    await sees(page, 'some audit records have expired or were lost');
    assert.equal((await exported(() => button(page, 'Export as CSV').click())).name, 'readers-payroll-incomplete.csv');
    await browser.check(page, 'readers');
    await page.unrouteAll();
  });
  await test('page views are hidden unless they are requested', async () => {
    for (const [address, content] of [['cluster', 'n1'], ['policies', 'Top-level'], ['secret/payroll', '2 readers']]) {
      await visit(page, address);
      await sees(page, content);
    }
    await visit(page, 'audit?views=1');
    await row(page, 'Records', 'View resource (console)').waitFor();
    await visit(page, 'audit');
    await row(page, 'Records', 'Read secret').waitFor();
    assert.deepEqual(await page.locator('tr', { hasText: '(console)' }).allInnerTexts(), []);
    await browser.check(page, 'audit');
  });
  await task('export the recent events of a host by its login name', 5, async (user) => {
    await visit(page, 'overview');
    await user.click(link(page, 'Audit'));
    await user.click(link(page, 'Last 7 days'));
    await sees(page, '--since 7d');
    await user.fill(page.getByLabel('Actor'), 'host/pay/web');
    await user.click(button(page, 'Search'));
    await sees(page, '--user host/pay/web --since 7d');
    const { lines } = await exported(() => user.click(button(page, 'Export as CSV')));
    assert.deepEqual([...new Set(lines.map((line) => line.split(',')[1]))], ['"Actor"', `"${account}:host:pay/web"`]);
  });
  await test('a filter that cannot match is an error', async () => {
    const other = await browser.openAs(admin, '', { meetsErrors: true });
    await visit(other, 'audit?about=pay/*');
    await sees(other, 'wildcards are not supported');
  });
  await test('the command finds the same events as the page', async () => {
    for (const [query, count] of Object.entries({
      'user=host/pay/web&sort=fetch&range=1h': 2,
      'about=payroll&failed=1&since=2020-01-01T00:00': 1,
      'words=FETCHED+%3D1%2B1&views=1': 1,
      'about=secret:payroll&sort=resource': 0,
      'user=host/pay/&sort=fetch': 2,
      "words=--it's+$HOME": 0,
    })) {
      await visit(page, `audit?${query}`);
      await (count ? row(page, 'Records', 'Read secret').waitFor() : sees(page, 'No matching events.'));
      const command = (await page.locator('.command code').textContent()).replace('conclave', '"$CONCLAVE"');
      const output = execSync(command, { env: { ...process.env, CONCLAVE_CONFIG: undefined }, encoding: 'utf8', stdio: 'pipe' });
      assert.deepEqual([output.split('\n').length - 1, await page.locator('tbody tr').count()], [count, count], command);
    }
  });
  await task('export an access review that equals that of the command', 2, async (user) => {
    await load(String.raw`[!host "+a", !host "-b", !host "@c", !host " =d", !host "\te", !host "f\",=g", !user leaver]`);
    await load('- !permit {role: !user leaver, privilege: execute, resource: !variable payroll}');
    await api('PATCH', `/users/${account}/leaver`, '{"disabled":true}');
    await visit(page, 'overview');
    await user.click(link(page, 'Access review'));
    await row(page, 'Access review', /leaver.*disabled.*never.*unknown \(too recent\)/s).waitFor();
    const { lines } = await exported(() => user.click(button(page, 'Export as CSV')));
    const output = execSync('"$CONCLAVE" review --format csv', { encoding: 'utf8', stdio: 'pipe' });
    // The command is a later login of the administrator.
    const [ofPage, ofCommand] = [lines, output.trim().split('\r\n')].map((all) => all.filter((line) => !line.startsWith('"user","admin"')));
    assert.deepEqual(ofPage, ofCommand);
    assert.equal(ofCommand.filter((line) => /^"(host|user)","'/.test(line)).length, 6);
  });
  await test('the access review finds an unused permit, and the access list marks its disabled role', async () => {
    await visit(page, 'review?days=0.00001&words=leaver');
    await until('the period to follow the creation of the role', async () => {
      await button(page, 'Review').click();
      await settled(page);
      return /payroll\s+unused/.test(await row(page, 'Access review', 'leaver').innerText());
    });
    await sees(page, 'conclave review --unused-for 1s');
    await browser.check(page, 'review');
    const { lines } = await exported(() => button(page, 'Export all roles as JSON').click());
    const reports = [lines.join(''), execSync('"$CONCLAVE" review --json', { encoding: 'utf8', stdio: 'pipe' })].map((json) => JSON.parse(json));
    assert.deepEqual(...reports.map((report) => [Object.keys(report).toSorted(), report.roles.map(({ role }) => role)]));
    await visit(page, 'secret/payroll');
    await row(page, 'Access', /leaver\s+disabled/).waitFor();
  });
});
