// A colleague is invited, logs in on the command line through the console, and leaves.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { admin, api, credentials, secretPath, until } from '../cluster.mjs';
import { CommandLine } from '../command_line.mjs';
import { button, heading, inBrowser, row, sees, test, visit } from '../support.mjs';

const PASSWORD = 'Correct-Horse-9-Battery';
const asAdmin = (...args) => execFileSync(process.env.CONCLAVE, args, { encoding: 'utf8', stdio: 'pipe' });

credentials.add(PASSWORD);
for (const name of ['READ', 'UNREAD']) asAdmin('secret', 'create', `shop/dev/${name}`, '-v', `value of ${name}`);
asAdmin('group', 'create', 'shoppers');
asAdmin('grant', 'group:shoppers', 'shop/dev/');
const invitation = asAdmin('user', 'add', 'carol', '--group', 'shoppers').trim();

async function setPassword(page) {
  await page.getByLabel('New password').fill(PASSWORD);
  await page.getByLabel('Repeat password').fill(PASSWORD);
  await button(page, 'Set password').click();
}

await inBrowser(async (browser) => {
  const openInvitation = () => browser.open(new URL(invitation).hash, { meetsErrors: true });
  const page = await openInvitation();
  const terminal = new CommandLine();
  const joined = await test('an invited user sets a password and reads a folder, and the link works only once', async () => {
    assert.equal(await page.getByLabel('Username').inputValue(), 'carol');
    await browser.check(page, 'invitation');
    await setPassword(page);
    await heading(page, 'Overview').waitFor();
    await visit(page, 'folder/shop/dev');
    await sees(page, 'UNREAD');
    const again = await openInvitation();
    await setPassword(again);
    await sees(again, 'has been used');
    await again.context().close();
  });

  const answer = (choice) => async (url, code) => {
    await page.goto(url);
    await sees(page, code);
    await page.getByLabel('Your password').fill(PASSWORD);
    await browser.check(page, 'command line login');
    await button(page, choice).click();
    await sees(page, 'You can close this page');
  };
  await test('a denied login saves nothing', { needs: [joined] }, async () => {
    assert.equal(await terminal.logIn(answer('Deny')), 4);
    assert.throws(() => terminal.savedKey(), { code: 'ENOENT' });
  });
  const loggedOut = await test('login --browser saves a session key, and logout ends a copy of it', { needs: [joined] }, async () => {
    assert.equal(await terminal.logIn(answer('Allow')), 0);
    const copy = { login: 'carol', key: terminal.savedKey() };
    credentials.add(copy.key);
    assert.match(copy.key, /^session\./);
    assert.equal(await api('GET', secretPath('shop/dev/READ'), undefined, copy), 'value of READ');
    assert.equal(terminal.run('whoami').status, 0);
    assert.equal(terminal.run('logout').status, 0);
    await assert.rejects(api('GET', '/whoami', undefined, copy), /401/);
  });

  await test('disabling a user ends their logins, and lists a secret until it is rotated', { needs: [loggedOut] }, async () => {
    assert.equal(await terminal.logIn(answer('Allow')), 0);
    await page.goto(browser.base);
    await until('the audit record', () => asAdmin('user', 'offboard', 'carol', '--dry-run').includes('shop/dev/READ'));
    const manager = await browser.openAs(admin, '#/identity/user/carol');
    await button(manager, 'Disable user').click();
    await button(manager, 'Disable').click();
    await row(manager, 'Secrets to rotate', 'shop/dev/READ').waitFor();
    assert.equal(await row(manager, 'Secrets to rotate', 'UNREAD').count(), 0);
    await browser.check(manager, 'disabled user');
    assert.equal(terminal.run('whoami').status, 4);
    await page.reload();
    await heading(page, 'Log in').waitFor();
    await api('POST', secretPath('shop/dev/READ'), 'rotated');
    await visit(manager, 'identity/user/carol');
    await sees(manager, 'No secret that this user has seen remains to be rotated.');

    await button(manager, 'Enable user').click();
    await manager.getByLabel('Your password').fill(admin.key);
    await button(manager, 'Enable').click();
    await button(manager, 'Disable user').waitFor();
    await browser.openAs({ login: 'carol', key: PASSWORD });
    assert.equal(terminal.run('whoami').status, 4);

    asAdmin('app', 'add', 'till');
    await visit(manager, 'identity/host/till');
    await button(manager, 'Disable host').click();
    await button(manager, 'Disable').click();
    await button(manager, 'Enable host').waitFor();
  });
});
