// Undo, deleted secrets, past access and live values.

import assert from 'node:assert/strict';
import { account, admin, api, load, secretPath, until } from '../cluster.mjs';
import { button, inBrowser, link, row, sees, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const update = (text) => api('PATCH', `/policies/${account}/policy/root`, text);
const permit = (verb, privilege) => `- !${verb} {role: !user reader, privilege: ${privilege}, resource: !variable db}`;

const { reader } = await load(`- !user reader\n- !variable db\n${permit('permit', 'execute')}`);
await api('POST', secretPath('db'), 'kept');
const read = () => api('GET', secretPath('db'), undefined, reader);

await inBrowser(async (browser) => {
  const page = await browser.openAs(admin, '', { meetsErrors: true, timezoneId: 'UTC' });
  await task('restore a deleted secret', 4, async (user) => {
    await update('- !delete {record: !variable db}');
    await user.click(link(page, 'Secrets'));
    await user.click(link(page, 'Recently deleted'));
    await button(page, 'Restore db').waitFor();
    if (user.mode === 'mouse') await browser.check(page, 'deleted secrets');
    await user.click(button(page, 'Restore db'));
    await sees(page, '1 version of variable db');
    if (user.mode === 'mouse') await browser.check(page, 'undo');
    await user.click(button(page, 'Undo change'));
    await sees(page, 'No deleted secrets found.');
    assert.equal(await read(), 'kept');
  });
  await task('undo a revocation', 3, async (user) => {
    await visit(page, 'overview');
    await update(permit('deny', 'execute'));
    await user.click(link(page, 'History'));
    await user.click(row(page, 'Changes', 'Revoked execute').getByRole('button', { name: /^Undo/ }));
    await user.click(button(page, 'Undo change'));
    await sees(page, 'was undone.');
    assert.equal(await read(), 'kept');
  });
  await test('a change shows its rows, and a conflict is explained', async () => {
    await visit(page, 'history');
    const creation = row(page, 'Changes', /Added .*user:reader/);
    await creation.waitFor();
    await browser.check(page, 'history');
    await creation.getByRole('button', { name: /^Change/ }).click();
    await row(page, 'Rows', 'user reader: execute').waitFor();
    await button(page, 'Close').click();
    await creation.getByRole('button', { name: /^Undo/ }).click();
    await sees(page, 'Later changes prevent this undo');
    await button(page, 'Cancel').click();
  });
  await test('a new value appears without a reload', async () => {
    await visit(page, 'secret/db');
    await page.getByRole('option', { name: /Version 1/ }).waitFor({ state: 'attached' });
    await page.route('**/api/changes*', () => {});
    await api('POST', secretPath('db'), 'newer');
    await page.getByRole('option', { name: /Version 2/ }).waitFor({ state: 'attached' });
  });
  await test('the access view shows an earlier time', async () => {
    const then = Math.ceil(Date.now() / 1000) * 1000;
    await until('the next second', () => Date.now() > then);
    await update(permit('deny', 'execute'));
    await visit(page, 'secret/db');
    await row(page, 'Access', 'admin').waitFor();
    assert.equal(await row(page, 'Access', 'reader').count(), 0);
    await page.getByLabel('Access as of').fill(new Date(then).toJSON().slice(0, 19).replace(/:00$/, ''));
    await row(page, 'Access', 'reader').waitFor();
    await browser.check(page, 'past access');
  });
});
