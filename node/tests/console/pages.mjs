// What people do on the pages, by keyboard alone.

import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { api, load, secretPath } from './cluster.mjs';
import { button, enter, heading, link, row, sees, tabTo, test } from './support.mjs';

export async function testPages(browser, { admin, account, id }) {
  const page = await browser.open('', { meetsErrors: true });
  const keys = page.keyboard;
  /** @param {string} title */
  const turnTo = async (title) => {
    await enter(link(page, title));
    await heading(page, title).waitFor();
  };

  const loggedIn = await test('log in, read the keys and choose a theme; what ends soon stands first', async () => {
    await page.getByLabel('Username').waitFor();
    await keys.type(admin.login);
    await enter(page.getByLabel('Password'), admin.key);
    await page.locator('main section').first().getByText('expires in 19 days').waitFor();
    await keys.press('?');
    await page.getByRole('dialog', { name: 'Keyboard shortcuts' }).waitFor();
    await keys.press('Escape');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await (await tabTo(page.getByLabel('Theme'))).press('End');
    assert.equal(await page.evaluate(() => getComputedStyle(document.body).backgroundColor), 'rgb(15, 19, 24)');
    await keys.press('Home');
    await keys.press('Tab');
  });
  await test('search by beginnings of words, open a secret, set and show its value', { needs: [loggedIn] }, async () => {
    await keys.press('/');
    await keys.type('sh uns');
    await keys.press('Enter');
    await sees(page, /^1 secret$/);
    await enter(link(page, `${id}/unset`));
    browser.confidential.add('set-by-keyboard');
    await (await tabTo(page.getByLabel('New value'))).type('set-by-keyboard');
    await enter(button(page, 'Save'));
    await enter(button(page, 'Show'));
    await sees(page, 'set-by-keyboard');
  });
  await test('the tree leads to a folder, to its secrets in pages of 100, and to odd names', { needs: [loggedIn] }, async () => {
    await turnTo('Secrets');
    await enter(link(page, id));
    await enter(link(page, 'List all secrets'));
    await sees(page, '1–100 of 127 secrets');
    await enter(link(page, 'Next'));
    await sees(page, '101–127 of 127 secrets');
    await enter(link(page, 'x-many'));
    await sees(page, /^120 secrets$/);
    await enter(link(page, id));
    await enter(link(page, '<u>odd<'));
    await enter(link(page, 'u> name?#%2F'));
    await sees(page, 'No value yet.');
    await browser.check(page, 'odd name');
  });
  await test('a group leads to its member, who leads to a secret, which says why', { needs: [loggedIn] }, async () => {
    await turnTo('Identities');
    await enter(link(page, 'Groups'));
    await link(page, 'developers').waitFor();
    await enter(page.getByLabel('Search', { exact: true }), 'tea');
    await link(page, 'developers').waitFor({ state: 'detached' });
    await enter(link(page, `${id}/<u>team`));
    await enter(link(page, `reader@${id}`));
    await sees(page, 'API key created');
    await enter(row(page, 'Secrets', /passwordread$/).getByRole('link'));
    await enter(link(page, 'View metadata'));
    const steps = row(page, 'Access', `reader@${id}`).getByRole('listitem');
    await steps.first().waitFor();
    assert.deepEqual(await steps.allTextContents(), [`Member of group\u00a0${id}/<u>team`]);
    assert.equal(await row(page, 'Access', `reader@${id}`).getByRole('cell').nth(1).textContent(), 'root');
  });
  await test('the audit trail follows new records without prolonging the session, and exports what its filters find', { needs: [loggedIn] }, async () => {
    await turnTo('Audit');
    await (await tabTo(page.getByLabel('Resource'))).type('app/db/password');
    await enter(page.getByLabel('Event type'), 'fetch');
    await sees(page, 'No matching events.');
    const refresh = page.waitForRequest(/api\/audit/);
    await api('GET', secretPath('app/db/password'));
    await row(page, 'Records', 'Read secret').waitFor();
    assert.equal((await refresh).headers()['x-conclave-console'], 'refresh');
    const download = page.waitForEvent('download');
    await enter(button(page, 'Export as JSON Lines'));
    const lines = (await text(await (await download).createReadStream())).trim().split('\n');
    assert.deepEqual(lines.map((line) => JSON.parse(line).msgid), ['fetch']);
  });
  await test('each chart of the cluster has its table', { needs: [loggedIn] }, async () => {
    await turnTo('Cluster');
    await row(page, 'Members', /n1.*leaderhealthy/).waitFor();
    await enter(page.getByText('View as table'));
    await row(page, 'History', 'n1').waitFor();
    await enter(page.getByText('Show all jobs'));
    await row(page, 'Jobs', /certificate-renewal.*ok/).waitFor();
  });
  const certificates = await test('certificates hang below their authorities, with usage and consumers', { needs: [loggedIn] }, async () => {
    await turnTo('Certificates');
    await page.locator('li', { hasText: 'CN=Conclave root 1' }).locator('li', { hasText: 'cluster-ca' }).getByText('loaded by n1').waitFor();
    await enter(page.locator('li', { hasText: 'Conclave root of' }).locator('li').getByText(`Certificates issued by ${id}`));
    const leaf = row(page, `Issued by ${id}, generation 1`, /www\.shop\.example.*server/);
    await enter(leaf.getByText('Fetched by 0 of 1'));
    await leaf.getByText('not fetched').waitFor();
    await browser.check(page, 'certificate tree');
  });
  await test('a renewal that fails is found by its state, with the reason, and is a problem on the overview', { needs: [certificates] }, async () => {
    await (await tabTo(page.getByLabel('State'))).type('F');
    await enter(button(page, 'Search'));
    await sees(page, 'No matching certificates.');
    await load(`- !deny {role: !policy ${id}, privileges: [issue], resource: !webservice conjur/${id}/ca/web}`);
    await api('POST', `/certificates/${account}/${id}/web/renew`);
    await row(page, 'Certificates', /Failed.*does not have the issue privilege/).waitFor();
    await turnTo('Overview');
    await sees(page, 'At least one policy-managed certificate cannot be issued.');
  });
  await test('a broken authenticator is enabled, and any is disabled, only after its name is typed', { needs: [loggedIn] }, async () => {
    await turnTo('Authentication methods');
    await enter(button(page, 'Enable'));
    await sees(page, 'The status check failed');
    await enter(page.getByLabel('to confirm'), 'authn-jwt/ci');
    await enter(page.getByLabel('Your password'), admin.key);
    await row(page, 'Services', /Enabled.*conjur\/authn-jwt\/ci\/status/).waitFor();
    await enter(button(page, 'Disable'));
    assert.ok(await button(page.getByRole('dialog'), 'Disable').isDisabled());
    await enter(page.getByLabel('to confirm'), 'authn-jwt/ci');
    await row(page, 'Services', 'disabled').waitFor();
  });
  await page.context().close();
}
