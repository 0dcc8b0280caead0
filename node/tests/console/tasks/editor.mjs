// Creating a policy, and editing one from its current state.

import assert from 'node:assert/strict';
import { account, admin, api, load, secretPath } from '../cluster.mjs';
import { button, heading, inBrowser, link, sees, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const { olga } = await load(`
- !user olga
- !group outside
- !policy {id: billing, owner: !user olga, body: [!variable inherited]}
`);
await load(`
- !variable {id: db/password, annotations: {description: "a: 'b' #c"}}
- !user {id: team/ann, public_keys: [ssh-ed25519 AAAA laptop]}
- !group {owner: !group /outside}
- !grant {role: !group , member: !user /olga}
- !permit {role: !group /outside, privileges: [read], resources: [!variable db/password, !variable inherited]}
- !policy prod
`, 'billing');
await load('- !host {id: web, restricted_to: [10.0.0.0/8]}', 'billing%2Fprod');
await api('POST', secretPath('billing/db/password'), 'kept');
const policyPath = (name) => `/policies/${account}/policy/${encodeURIComponent(name)}`;

await inBrowser(async (browser) => {
  const page = await browser.openAs(admin, '', { meetsErrors: true });
  const field = page.getByLabel('Policy text').and(page.locator(':read-write'));
  const mode = page.getByLabel('Load mode');

  await test('the initial text changes nothing in any mode', async () => {
    for (const name of ['root', 'billing', 'billing/prod']) {
      await visit(page, `policy/${name}`);
      const text = await field.inputValue();
      for (const method of ['POST', 'PATCH', 'PUT']) {
        const { created, updated, deleted } = JSON.parse(await api(method, `${policyPath(name)}?dryRun=true`, text));
        assert.deepEqual([created.items, updated.after.items, deleted.items], [[], [], []], `${method} ${name}`);
      }
    }
  });
  await task('replace a policy with an edited copy', 4, async (user) => {
    await visit(page, 'policy/billing');
    await user.fill(field, `${await field.inputValue()}- !variable ${user.mode}\n`);
    await user.select(mode, 'Replace');
    await user.click(button(page, 'Dry run'));
    await user.click(button(page, 'Apply'));
    await page.getByRole('list', { name: 'Created', exact: true }).getByRole('link', { name: `billing/${user.mode}` }).waitFor();
    assert.equal(await mode.inputValue(), 'load');
    assert.equal(await api('GET', secretPath('billing/db/password')), 'kept');
    assert.equal(await api('GET', `/public_keys/${account}/user/ann@billing-team`), 'ssh-ed25519 AAAA laptop\n');
  });
  await test('a replacement names the roles that it deletes and the access that it restores', async () => {
    const permit = '{role: !group /outside, privileges: [read], resource: !folder db}';
    await load('- !policy drift');
    await load(`- !permit ${permit}`, 'drift');
    await api('PATCH', policyPath('drift'), `- !host extra\n- !deny ${permit}`);
    await visit(page, 'policy/drift');
    await field.fill(`- !permit ${permit}\n# edited\n`);
    await mode.selectOption('Replace');
    await button(page, 'Dry run').click();
    const listed = (name) => page.getByRole('list', { name, exact: true }).textContent();
    assert.match(await listed('Roles to be deleted'), /drift\/extra/);
    assert.match(await listed('Revoked access to be restored'), /outside: read on .*drift\/db/);
    await browser.check(page, 'impact of a replacement');
    await button(page, 'Apply').click();
    await page.getByLabel('to confirm').fill('drift');
    await button(page, 'Delete').click();
    assert.match(await listed('Roles that were deleted'), /drift\/extra/);
    assert.match(await listed('Revoked access that was restored'), /outside: read on/);
  });
  await test('a text that declares the branch itself causes a warning, and cannot replace it', async () => {
    await visit(page, 'policy/billing/prod');
    await field.fill(await api('GET', policyPath('billing/prod')));
    await button(page, 'Dry run').click();
    await sees(page, 'would create a nested copy. Load it into billing');
    await mode.selectOption('Replace');
    await button(page, 'Dry run').click();
    await sees(page, 'and delete the resources listed below');
    assert.equal(await button(page, 'Apply').count(), 0);
    await browser.check(page, 'nested copy');
    await button(page, 'Discard changes').click();
    assert.match(await field.inputValue(), /^- !host/);
  });
  await test('an error in a long text is marked at its line, and only visible lines are drawn', async () => {
    await visit(page, 'policy/billing');
    await field.evaluate((area) => {
      area.value = Array.from({ length: 10_000 }, (_, at) => (at === 8999 ? '- !oops x' : `- !variable "v${at}" # note`)).join('\n');
      area.dispatchEvent(new Event('input'));
    });
    await button(page, 'Dry run').click();
    assert.equal(await page.locator('[data-line="9000"][data-error] .yaml-tag').textContent(), '!oops');
    assert.ok((await page.locator('[data-line]').count()) < 100);
    await button(page, 'Go to line 9000').click();
    await browser.check(page, 'long policy');
    await page.keyboard.type('- !host x');
    assert.equal(await page.locator('[data-line="9000"]:not([data-error])').textContent(), '- !host x');
  });
  await test('the editor starts empty if the current policy cannot be loaded safely', async () => {
    await load('[!group first, !group {id: second, owner: !group first}]');
    await load('- !group {id: first, owner: !group second}');
    await visit(page, 'policy/root');
    await sees(page, 'cannot be expressed as a single policy document');
    assert.equal(await field.inputValue(), '');
  });
  await page.context().close();

  const owner = await browser.openAs(olga, '', { meetsErrors: true });
  const nameField = owner.getByLabel('Name', { exact: true });
  await task('create a policy', 4, async (user) => {
    const name = `billing/"${user.mode}": !a &b *c`;
    await visit(owner, 'overview');
    await user.click(link(owner, 'Policy'));
    await user.click(button(owner, 'Create policy'));
    await user.fill(nameField, name);
    await user.click(button(owner, 'Create'));
    await heading(owner, name).waitFor();
    await api('GET', policyPath(name));
  });
  await task('delete a policy', 3, async (user) => {
    const name = `billing/old-${user.mode}`;
    await load(`- !policy {id: old-${user.mode}, body: [!variable x]}`, 'billing');
    await visit(owner, `policy/${name}`);
    await user.click(button(owner, 'Delete policy'));
    await user.fill(owner.getByLabel(/to confirm/), name);
    await user.click(button(owner, 'Delete'));
    await heading(owner, 'Policy').waitFor();
    await assert.rejects(api('GET', policyPath(name)), /404/);
  });
  await test('a refused name stays in the form', async () => {
    await visit(owner, 'policies');
    await button(owner, 'Create policy').click();
    await nameField.fill('billing/prod');
    await sees(owner, 'already exists');
    await nameField.fill('elsewhere');
    await owner.locator('.preview :is(.bad, .trouble)').waitFor();
    await browser.check(owner, 'create policy');
    await button(owner, 'Cancel').click();
    await button(owner, 'Create policy').click();
    assert.equal(await nameField.inputValue(), 'elsewhere');
  });
});
