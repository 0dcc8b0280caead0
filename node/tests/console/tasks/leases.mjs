// Issuers, leases and dynamic secrets. leases.py starts the database.

import assert from 'node:assert/strict';
import { account, admin, api, load, secretPath, until } from '../cluster.mjs';
import { button, inBrowser, link, row, sees, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const SECRET = 'data/dynamic/database/<b>shop #1?';
const issue = async (holder) => JSON.parse(await api('GET', secretPath(SECRET), undefined, holder));
const leaseIds = async () => JSON.parse(await api('GET', `/leases/${account}`)).leases.map(({ id }) => id);

async function declare() {
  const data = { access_key_id: 'AKIAIOSFODNN7EXAMPLE', secret_access_key: 'a'.repeat(40) };
  await api('POST', `/issuers/${account}`, JSON.stringify({ id: 'cloud', type: 'aws', max_ttl: 3600, data }));
  const people = await load(`
- !policy
  id: conjur/issuers/shop
  annotations: {issuer/type: postgresql, issuer/roles: shop_ro}
  body: [!variable url, !variable username, !variable password]
- !variable {id: "${SECRET}", annotations: {dynamic/issuer: shop, dynamic/role: shop_ro}}
- !user reader
- !permit {role: !user reader, privileges: [read, execute], resource: !variable "${SECRET}"}`);
  for (const [name, value] of Object.entries(JSON.parse(process.argv[2]))) await api('POST', secretPath(`conjur/issuers/shop/${name}`), value);
  await until('the first sweep', () => api('POST', `/lease-issuers/${account}/shop/sweep`));
  return people;
}

await inBrowser(async (browser) => {
  const page = await browser.openAs(admin);
  await test('an empty cluster has no issuers and no leases', async () => {
    await visit(page, 'leases');
    await sees(page, 'No database issuers found.');
    await sees(page, 'No leases found.');
  });
  const { reader } = await declare();
  const kept = await issue(admin);

  await task('revoke a lease', 3, async (user) => {
    await visit(page, 'overview');
    const { username } = (await issue(reader)).data;
    await user.click(link(page, 'Leases'));
    await row(page, 'Database issuers', 'shop').waitFor();
    await row(page, 'AWS issuers', '3,600 seconds').waitFor();
    await row(page, 'Leases', username).waitFor();
    if (user.mode === 'mouse') await browser.check(page, 'leases');
    await user.click(button(page, `Revoke ${username}`));
    await user.click(button(page, 'Revoke'));
    await sees(page, `The lease of ${username} was revoked.`);
    await row(page, 'Leases', username).waitFor({ state: 'detached' });
    assert.deepEqual(await leaseIds(), [kept.id]);
  });

  await test('the problems of an issuer are shown as text, also on a narrow screen', async () => {
    const [status] = JSON.parse(await api('GET', `/lease-issuers/${account}`));
    const failure = { failing: true, last_error: '<i>refused', last_error_at: status.last_sweep_at, revoking: 1, oldest_revoking_seconds: 75 };
    const leftovers = { leftover_count: 1, leftover_users: [{ username: kept.data.username, reason: 'lock timeout' }] };
    await page.route('**/api/lease-issuers/*', (route) => route.fulfill({ json: [{ ...status, ...failure, ...leftovers }] }));
    await visit(page, 'leases?issuer=shop');
    for (const text of ['<i>refused', 'oldest: 75 seconds', 'lock timeout']) await sees(page, text);
    await row(page, 'Leases', kept.data.username).waitFor();
    await page.setViewportSize({ width: 320, height: 640 });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 320);
    await browser.check(page, 'failing issuer');
  });

  await test('a dynamic secret shows a holder only its own leases, and issues nothing', async () => {
    const { username } = (await issue(reader)).data;
    const own = await browser.openAs(reader, '', { meetsErrors: true });
    await visit(own, 'secrets');
    await row(own, 'Secrets', /Dynamic/).getByRole('link').click();
    await sees(own, 'This secret has no stored value.');
    await row(own, 'Leases', username).waitFor();
    for (const text of [kept.data.username, 'Update value']) assert.equal(await own.getByText(text).count(), 0);
    await browser.check(own, 'dynamic secret');
    await button(own, `Revoke ${username}`).click();
    await own.route('**/api/leases/*/*', (route) => route.abort(), { times: 1 });
    await button(own, 'Revoke').click();
    await sees(own, 'The change may or may not have been applied.');
    await button(own, 'Revoke').click();
    await sees(own, 'No leases found.');
    assert.deepEqual(await leaseIds(), [kept.id]);
  });
  await api('DELETE', `/leases/${account}/${encodeURIComponent(kept.id)}`);
});
