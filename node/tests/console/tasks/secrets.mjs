// Creating, sharing, restoring and deleting secrets, as the owner of one branch.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { account, admin, api, load, secretPath } from '../cluster.mjs';
import { button, heading, inBrowser, link, sees, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const { owner, ben, member } = await load(`
- !user owner
- !user ben
- !user member
- !policy
  id: shop
  owner: !user owner
  body: [!variable shared, !variable binary, !variable old, !group team]
- !grant {role: !group shop/team, member: !user member}
- !permit {role: !group shop/team, privileges: [read, execute], resource: !variable shop/shared}
- !permit {role: !user member, privileges: [read, execute], resource: !variable shop/shared}
`);
const read = (name, person) => api('GET', secretPath(name), undefined, person);
const write = (name, value) => api('POST', secretPath(name), value);
const resource = (name) => api('GET', `/resources/${account}/variable/${encodeURIComponent(name)}`);
const BYTES = Buffer.from([0, 255, 13, 10, 254, 10]);
await write('shop/shared', 'shared-value');
await write('shop/binary', BYTES);

await inBrowser(async (browser) => {
  const page = await browser.openAs(owner, '', { meetsErrors: true, permissions: ['clipboard-read', 'clipboard-write'] });
  const field = (name) => page.getByRole('textbox', { name, exact: true });
  for (const text of ['typed-value', 'kept-value']) browser.confidential.add(text);

  async function downloaded() {
    const [file] = await Promise.all([page.waitForEvent('download'), button(page, 'Download').click()]);
    return readFileSync(await file.path());
  }
  async function create(user, name, enterValue) {
    await visit(page, 'overview');
    await user.click(link(page, 'Create secret'));
    await user.fill(field('Name'), name);
    await enterValue();
    await user.click(button(page, 'Create secret'));
    await heading(page, name).waitFor();
  }

  await task('create a secret with a typed value and a name that looks like YAML', 5, async (user) => {
    const name = `shop/!a "b" 'c' &d *e: ${user.mode}`;
    await create(user, name, async () => {
      await user.fill(field('Value'), 'typed-value\n second line\n');
      assert.equal(await field('Value').evaluate((area) => getComputedStyle(area).webkitTextSecurity), 'disc');
      await sees(page, 'The secret is added to');
      if (user.mode === 'mouse') await browser.check(page, 'new secret');
      await user.click(button(page, 'Remove newline'));
    });
    assert.equal(await read(name), 'typed-value\n second line');
  });
  await task('create a secret with a generated value', 5, async (user) => {
    await create(user, `shop/generated-${user.mode}`, () => user.click(button(page, 'Generate')));
    assert.match(await read(`shop/generated-${user.mode}`), /^[\da-f]{48}$/);
  });
  await task('create a secret from a file', 5, async (user) => {
    await create(user, `shop/file-${user.mode}`, async () => {
      await user.upload(button(page, 'Upload file'), { name: 'key.der', mimeType: 'application/octet-stream', buffer: BYTES });
      await sees(page, 'The value ends with a newline');
    });
    assert.deepEqual(await downloaded(), BYTES);
  });
  await test('a refused or interrupted creation keeps the input and can be resumed', async () => {
    await visit(page, 'new-secret');
    await field('Value').fill('kept-value');
    for (const [name, refusal] of [['elsewhere', 'requires the create privilege'], ['shop/shared', 'already exists']]) {
      await field('Name').fill(name);
      await sees(page, refusal);
      assert.ok(await button(page, 'Create secret').isDisabled());
    }
    await link(page, 'Cancel').click();

    // A secret outside any folder is declared first, and then gets its value.
    const top = await browser.openAs(admin, '#/new-secret', { meetsErrors: true });
    await top.getByRole('textbox', { name: 'Value', exact: true }).fill('kept-value');
    await top.getByRole('textbox', { name: 'Name', exact: true }).fill('resumed');
    await sees(top, 'YAML for policy root');
    await top.route('**/api/secrets/**', (route) => route.abort(), { times: 1 });
    await button(top, 'Create secret').click();
    await sees(top, 'was created, but saving its value failed');
    await visit(top, 'new-secret');
    await button(top, 'Create secret').click();
    await heading(top, 'resumed').waitFor();
    assert.equal(await read('resumed'), 'kept-value');
    await top.context().close();
  });
  await test('a secret with a description belongs to no policy file', async () => {
    await load('- !policy described', 'shop');
    await visit(page, 'new-secret');
    await field('Name').fill('shop/described/KEY');
    await field('Value').fill('kept-value');
    await field('Description (optional)').fill('Rotated by hand');
    await sees(page, 'The secret is added to');
    await button(page, 'Create secret').click();
    await heading(page, 'shop/described/KEY').waitFor();
    await api('PUT', `/policies/${account}/policy/shop%2Fdescribed`, '- !group readers');
    assert.equal(await read('shop/described/KEY'), 'kept-value');
    assert.match(await resource('shop/described/KEY'), /Rotated by hand/);
  });
  await test('a value that someone else sets during the creation is not overwritten', async () => {
    await visit(page, 'new-secret');
    await field('Name').fill('shop/contested');
    await field('Value').fill('mine');
    await sees(page, 'The secret is added to');
    await load('- !variable contested', 'shop');
    await write('shop/contested', 'theirs');
    await button(page, 'Create secret').click();
    await sees(page, 'already exists. Open it');
    assert.equal(await read('shop/contested'), 'theirs');
    await link(page, 'Cancel').click();
  });

  await task('restore a binary version', 3, async (user) => {
    await write('shop/binary', user.mode);
    await visit(page, 'secret/shop/binary');
    await user.select(page.getByLabel('Version', { exact: true }), await page.locator('option', { hasText: 'Version 1,' }).textContent());
    await user.click(button(page, 'Restore version 1'));
    await user.click(button(page, 'Restore'));
    await sees(page, 'Restored the value of version 1.');
    assert.doesNotMatch(page.url(), /version=/);
    assert.deepEqual(await downloaded(), BYTES);
  });
  await test('a pasted value keeps its line endings, and is shown although an older version was selected', async () => {
    await visit(page, 'secret/shop/binary?version=1');
    await page.evaluate(() => navigator.clipboard.writeText('pasted\r\nlines'));
    await page.getByLabel('New value').press('ControlOrMeta+V');
    await button(page, 'Save').click();
    await sees(page, 'Value saved.');
    await button(page, 'Show').click();
    await sees(page, 'pasted');
    assert.equal(await read('shop/binary'), 'pasted\r\nlines');
  });
  await test('the list is sorted by the time of the last update', async () => {
    await write('shop/old', 'latest');
    await visit(page, 'secrets');
    await link(page, 'Updated').click();
    const time = page.locator('tbody tr:first-child', { hasText: 'shop/old' }).locator('time');
    const { secrets } = JSON.parse(await api('GET', `/resources/${account}/variable/shop/old?details=true`));
    assert.equal(await time.getAttribute('datetime'), secrets[0].created_at);
    await browser.check(page, 'sorted secrets');
  });

  await task('grant access', 4, async (user) => {
    await load('- !deny {role: !user /ben, privileges: [read, execute, update], resource: !variable shared}', 'shop');
    await visit(page, 'secret/shop/shared');
    await user.click(button(page, 'Grant access'));
    await user.fill(field('User, host, group or layer'), 'user:ben');
    await user.select(page.getByLabel('Access level'), 'Read and write (read, execute, update)');
    await sees(page, 'YAML for policy shop');
    if (user.mode === 'mouse') await browser.check(page, 'grant access');
    await user.click(button(page, 'Grant'));
    await sees(page, 'Granted access to user ben.');
    assert.equal(await read('shop/shared', ben), 'shared-value');
  });
  await task('revoke access', 4, async (user) => {
    await load('- !permit {role: !user /ben, privileges: [read, execute], resource: !variable shared}', 'shop');
    await visit(page, 'secret/shop/shared');
    await user.click(button(page, 'Revoke user ben'));
    await user.click(button(page, 'Revoke'));
    await sees(page, /^Revoked the direct grant to user ben\.\s*$/);
    await assert.rejects(read('shop/shared', ben), /404/);
    assert.equal(await button(page, 'Revoke user member').count(), 0, 'the root policy declared this grant');
  });
  await test('revoking reports access that remains through a group', async () => {
    const own = await browser.openAs(admin, '#/secret/shop/shared');
    await button(own, 'Revoke user member').click();
    await sees(own, 'The user member keeps access (execute, read) through');
    await browser.check(own, 'revoke access');
    await button(own, 'Revoke').click();
    await sees(own, /Revoked the direct grant to user member\. The user member keeps/);
    assert.equal(await read('shop/shared', member), 'shared-value');
    await own.setViewportSize({ width: 390, height: 800 });
    await browser.check(own, 'secret on a phone');
    await own.context().close();
  });
  await test('a reader is offered no changes', async () => {
    const own = await browser.openAs(member, '#/secret/shop/shared');
    await sees(own, 'Granted through');
    assert.equal(await own.getByRole('button', { name: /^(Grant|Revoke|Delete|Save)/ }).count(), 0);
    await own.context().close();
  });
  await task('delete a secret whose name contains a newline', 3, async (user) => {
    await load('- !variable "two\\nlines"', 'shop');
    await visit(page, 'secret/shop/two%0Alines');
    await user.click(button(page, 'Delete secret'));
    await user.fill(page.getByLabel('to confirm'), 'shop/two lines');
    await user.click(button(page, 'Delete'));
    await heading(page, 'shop/').waitFor();
    await assert.rejects(resource('shop/two\nlines'), /404/);
  });
});
