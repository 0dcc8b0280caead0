// Log-in at an OpenID provider and at a directory, LDAP Sync, and a proxy in front. partners.py starts the partners.

import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, request } from 'node:https';
import { admin, ca, credentials, firstUrl, load } from './cluster.mjs';
import { testSingleSignOn } from './single_sign_on.mjs';
import { button, enter, heading, inBrowser, link, logIn, row, sees, test, visit } from './support.mjs';

const [directoryUrl, directoryPid, work, clientSecret] = process.argv.slice(2);
const carol = { login: 'carol', key: 'password-of-carol' };
credentials.add(clientSecret).add(carol.key);

await inBrowser(async (browser) => {
  /** @param {string} name */
  async function logInAtProvider(name) {
    const page = await browser.open('#/secret/app/db/url', { meetsErrors: true });
    await enter(button(page, 'Company login'));
    await page.getByPlaceholder('Enter any login').fill(name);
    await page.getByPlaceholder('and password').fill('any');
    await button(page, 'Sign-in').click();
    await button(page, 'Continue').click();
    return page;
  }
  await test('log-in at the provider leads back to the page that was asked for, without the code in the address', async () => {
    const page = await logInAtProvider('alice');
    await heading(page, 'app/db/url').waitFor();
    await sees(page, 'You need the execute privilege');
    assert.equal(page.url(), `${browser.base}#/secret/app/db/url`);
    await browser.check(page, 'after the provider');
    await page.context().close();
  });
  await test('an OIDC user authenticates again in another tab to rotate an API key', async () => {
    await load('- !host {id: owned-by-alice, owner: !user alice}');
    const page = await logInAtProvider('alice');
    await heading(page, 'app/db/url').waitFor();
    await visit(page, 'identity/host/owned-by-alice');
    await enter(button(page, 'Rotate API key'));
    const [tab] = await Promise.all([page.context().waitForEvent('page'), enter(button(page, 'Authenticate again'))]);
    await tab.getByPlaceholder('Enter any login').fill('alice');
    await tab.getByPlaceholder('and password').fill('any');
    await button(tab, 'Sign-in').click();
    await sees(page, 'Identity confirmed.');
    await enter(button(page, 'Rotate'));
    await sees(page, 'Copy this API key now');
    await page.context().close();
  });
  await test('somebody whom only the provider knows is refused', async () => {
    const page = await logInAtProvider('stranger');
    await sees(page, 'Login failed.');
    await browser.check(page, 'refused after the provider');
    await page.context().close();
  });
  await testSingleSignOn(browser, '1234', async (page) => {
    await page.getByPlaceholder('Enter any login').fill('1234');
    await page.getByPlaceholder('and password').fill('any');
    await button(page, 'Sign-in').click();
    await button(page, 'Continue').click();
  });
  await test('the console works below any path of a proxy', async () => {
    const tls = { key: readFileSync(`${work}/server.key`), cert: readFileSync(`${work}/server.pem`) };
    const proxy = createServer(tls, (from, to) => {
      const options = { method: from.method, headers: from.headers, ca };
      from.pipe(request(firstUrl + from.url.replace('/tools/secrets', ''), options, (answer) => answer.pipe(to.writeHead(answer.statusCode, answer.headers))));
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const page = await browser.openAs(admin, '#/secrets', { base: `https://127.0.0.1:${proxy.address().port}/tools/secrets/ui` });
    await link(page, 'app/db/password').waitFor();
    await page.context().close();
  });

  const page = await browser.openAs(admin, '#/ldap-sync', { meetsErrors: true });
  const previewed = await test('LDAP Sync shows what a run would create, and names with markup stay text', async () => {
    await enter(link(page, 'corp'));
    await sees(page, 'The directory has 3 users and 1 group.');
    await row(page, 'Preview', 'user e<b>rincreated').waitFor();
    await sees(page, 'No runs yet.');
    await browser.check(page, 'sync preview');
  });
  await test('a filter is tried at the directory, and cannot be run', { needs: [previewed] }, async () => {
    await enter(page.getByLabel('User filter'), '(uid=c*');
    await sees(page, 'must be an LDAP filter');
    await enter(page.getByLabel('User filter'), ')');
    await sees(page, 'The directory has 1 user and 1 group.');
    await sees(page, 'ldap-sync/user_filter: "(uid=c*)"');
    assert.equal(await button(page, 'Sync now').count(), 0);
    await enter(link(page, 'Clear'));
    await sees(page, 'The directory has 3 users');
  });
  const synced = await test('a run is listed, and leaves nothing to change', { needs: [previewed] }, async () => {
    await enter(button(page, 'Sync now'));
    await row(page, 'Runs', /applied4 created/).waitFor();
    await sees(page, 'No changes are pending.');
  });
  await test('the guard stops a large removal until the name is typed; who is gone is disabled', { needs: [synced] }, async () => {
    execFileSync('ldapdelete', ['-Q', '-Y', 'EXTERNAL', '-H', directoryUrl, 'cn=person1,dc=example,dc=org', 'cn=person2,dc=example,dc=org']);
    await enter(button(page, 'Preview'));
    await sees(page, 'This sync exceeds the removal limit');
    await browser.check(page, 'sync guard');
    await enter(button(page, 'Sync anyway'));
    await enter(page.getByLabel('to confirm'), 'corp');
    await row(page, 'Runs', '2 removed').waitFor();
    await visit(page, 'identity/user/e<b>rin');
    await sees(page, 'by LDAP Sync corp');
    await sees(page, '<img src=x');
    await browser.check(page, 'disabled user');
  });

  const early = await browser.open('', { meetsErrors: true });
  await early.getByLabel('Password or API key').waitFor();
  const enabled = await test('once a directory is enabled, the server takes no other way, not even for admin', { needs: [synced] }, async () => {
    await load('- !permit {role: !group ops, privileges: [authenticate], resource: !webservice conjur/authn-ldap/corp}');
    await visit(page, 'authenticators');
    await row(page, 'Services', /authn-oidc.*OK/).waitFor();
    await enter(button(page, 'Enable'));
    await enter(page.getByLabel('to confirm'), 'authn-ldap/corp');
    await enter(page.getByLabel('Your password'), admin.key);
    await row(page, 'Services', /authn-ldap.*OK/).waitFor();
    await sees(page, 'Console login methods: authn-ldap/corp.');
    await logIn(early, admin.login, admin.key);
    await sees(early, 'this login method is not enabled');
    await early.reload();
    await logIn(early, admin.login, admin.key);
    await early.getByRole('alert').waitFor();
    assert.deepEqual(await early.getByRole('button').allTextContents(), ['Log in']);
  });
  await test('the password of the directory logs in, with the rights of its groups', { needs: [enabled] }, async () => {
    const own = await browser.openAs(carol, '#/secret/app/db/password');
    await enter(button(own, 'Show'));
    await sees(own, 'correct horse battery staple');
    await load('- !host {id: owned-by-ops, owner: !group ops}');
    await visit(own, 'identity/host/owned-by-ops');
    await enter(button(own, 'Rotate API key'));
    await enter(own.getByLabel('Your password'), carol.key);
    await sees(own, 'Copy this API key now');
    await own.context().close();
  });
  await test('user add and the invitation page warn that the console refuses a local password', { needs: [enabled] }, async () => {
    const password = 'Correct-Horse-9-Battery';
    credentials.add(password);
    const added = spawnSync(process.env.CONCLAVE, ['user', 'add', 'frank'], { encoding: 'utf8' });
    assert.equal(added.status, 0, added.stderr);
    assert.match(added.stderr, /Warning: the web console will refuse this user's password.*console\.log_in/s);
    const invited = await browser.open(new URL(added.stdout.trim()).hash, { meetsErrors: true });
    await invited.getByLabel('New password').fill(password);
    await invited.getByLabel('Repeat password').fill(password);
    await button(invited, 'Set password').click();
    await sees(invited, 'Password set. It works only on the command line');
    await invited.context().close();
  });
  const broken = await test('with the directory down, log-in, status and preview say so', { needs: [enabled] }, async () => {
    process.kill(Number(directoryPid), 'SIGKILL');
    await logIn(early, carol.login, carol.key);
    await sees(early, /the directory is unreachable or misconfigured.*conclave authenticator disable/);
    await browser.check(early, 'directory down');
    await visit(page, 'authenticators');
    await row(page, 'Services', /authn-ldap.*Error/).waitFor();
    await browser.check(page, 'failing service');
    await visit(page, 'ldap-profile/corp');
    await page.getByRole('alert').filter({ hasText: /directory/i }).waitFor();
    await browser.check(page, 'failing preview');
  });
  await test('a broken directory is disabled without reauthentication', { needs: [broken] }, async () => {
    await visit(page, 'authenticators');
    // Discards the proof.
    await page.reload();
    await enter(button(row(page, 'Services', /authn-ldap.*Error/), 'Disable'));
    await enter(page.getByLabel('to confirm'), 'authn-ldap/corp');
    await row(page, 'Services', /authn-ldap.*Disabled/).waitFor();
  });
});
