// Creating users and groups, changing members, and the Account page.

import assert from 'node:assert/strict';
import { account, admin, api, credentials, load } from '../cluster.mjs';
import { button, heading, inBrowser, link, sees, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const ODD = `'" !x &y *z: #`;
const TEAM = `/roles/${account}/group/shop%2Fteam?members`;

const { intern, owner } = await load(`
- !user intern
- !user owner
- !group interns
- !grant {role: !group interns, member: !user intern}
- !policy
  id: shop
  owner: !user owner
  body: [!group team, !variable token, !permit {role: !group team, privilege: execute, resource: !variable token}]`);

const members = async () => JSON.parse(await api('GET', TEAM)).filter((row) => !row.ownership).map((row) => row.member);

async function testAdministration(browser) {
  const page = await browser.openAs(owner);
  const groups = await task('create a group', 5, async (user) => {
    await visit(page, 'overview');
    await user.click(link(page, 'Identities'));
    await user.click(link(page, 'Groups'));
    await user.click(button(page, 'Create group'));
    await user.fill(page.getByLabel('Name', { exact: true }), `${user.mode} ${ODD}`);
    await user.click(button(page, 'Create'));
    await heading(page, `shop/${user.mode} ${ODD}`).waitFor();
    await api('GET', `/roles/${account}/group/${encodeURIComponent(`shop/${user.mode} ${ODD}`)}`);
  });
  await task('create a user', 6, async (user) => {
    await visit(page, 'overview');
    await user.click(link(page, 'Identities'));
    await user.click(button(page, 'Create user'));
    await user.fill(page.getByLabel('Name', { exact: true }), user.mode);
    await user.fill(page.getByLabel('Your password'), owner.key);
    if (user.mode === 'keyboard') await browser.check(page, 'create user');
    await user.click(button(page, 'Create'));
    const invitation = (await page.getByRole('group', { name: 'Invitation link' }).textContent()).split('/').at(-1);
    credentials.add(invitation);
    const accepted = await api('POST', '/invitations', JSON.stringify({ invitation, password: 'Correct-Horse-9-Battery' }));
    assert.equal(JSON.parse(accepted).login, `${user.mode}@shop`);
    await user.click(button(page, 'Done'));
  });
  const added = await task('add a group member', 4, async (user) => {
    const name = `shop/${user.mode} ${ODD}`;
    await visit(page, 'identity/group/shop/team');
    await user.click(button(page, 'Add member'));
    await user.fill(page.getByLabel('User, host, group or layer'), name);
    await sees(page.getByRole('dialog'), 'shop/token');
    await user.click(button(page, 'Add'));
    await button(page, `Remove ${name}`).waitFor();
    assert.ok((await members()).includes(`${account}:group:${name}`));
    if (user.mode === 'keyboard') await browser.check(page, 'group');
  }, groups);
  await task('remove a group member', 4, async (user) => {
    const name = `shop/${user.mode} ${ODD}`;
    await user.click(button(page, `Remove ${name}`));
    await user.click(button(page, 'Remove'));
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    assert.ok(!(await members()).includes(`${account}:group:${name}`));
  }, added);
  await test('a member that was added through the API can be removed', async () => {
    await api('POST', `${TEAM}&member=user:${admin.login}`);
    await visit(page, 'identity/group/shop/team');
    await button(page, `Remove ${admin.login}`).click();
    await button(page, 'Remove').click();
    await sees(page, 'No members yet.');
    assert.deepEqual(await members(), []);
  });
  await page.context().close();
}

async function testAccount(browser) {
  const page = await browser.openAs(intern, '#/identity/user/intern', { meetsErrors: true });
  let current = intern.key;
  await test('a user without privileges sees their groups, and a weak password stays in the form', async () => {
    await heading(page, 'Account').waitFor();
    await sees(page, 'interns');
    await page.getByLabel('Current password').fill(current);
    await page.getByLabel('New password').fill('weak');
    await button(page, 'Change password').click();
    await sees(page, 'does not meet the requirements');
    assert.equal(await page.getByLabel('New password').inputValue(), 'weak');
    await browser.check(page, 'account');
  });
  await task('change your password', 4, async (user) => {
    const password = `New-Password-1 ${ODD} ${user.mode}`;
    credentials.add(password);
    await visit(page, 'overview');
    await user.click(link(page, 'intern'));
    await user.fill(page.getByLabel('Current password'), current);
    await user.fill(page.getByLabel('New password'), password);
    await user.click(button(page, 'Change password'));
    await sees(page, 'Password changed.');
    current = password;
    await (await browser.openAs({ login: 'intern', key: password })).context().close();
    assert.equal(await page.getByRole('dialog').count(), 0, 'the user stays logged in');
  });
}

await inBrowser(testAdministration, testAccount);
