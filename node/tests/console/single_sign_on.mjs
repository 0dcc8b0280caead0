// Logins with the service that clients/single_sign_on.py sets up from the manual, each through Chromium.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { account, api, firstUrl, load, secretPath, until } from './cluster.mjs';
import { CommandLine } from './command_line.mjs';
import { button, enter, sees, test } from './support.mjs';

const { CONCLAVE, CONJUR_CERT_FILE, PATH, SSO_HOME, SSO_VAULT, SSO_VAULT_PORT } = process.env;
const VALUE = 'read after single sign-on';
/** Without the administrator's credentials. A library in `vault` would start a D-Bus daemon and leave it running. */
const env = {
  PATH,
  HOME: SSO_HOME,
  CONJUR_ACCOUNT: account,
  CONJUR_APPLIANCE_URL: firstUrl,
  CONJUR_CERT_FILE,
  VAULT_ADDR: firstUrl,
  VAULT_CACERT: CONJUR_CERT_FILE,
  DBUS_SESSION_BUS_ADDRESS: 'disabled:',
};

/**
 * @param {any} browser
 * @param {string} subject the user's `sub` claim
 * @param {(page: import('playwright-core').Page) => Promise<void>} signIn fills in the provider's forms
 */
export async function testSingleSignOn(browser, subject, signIn) {
  await load(`- !variable sso/key\n- !permit {role: !user "${subject}", privileges: [read, execute], resource: !variable sso/key}`);
  await api('POST', secretPath('sso/key'), VALUE);

  /** Runs a login command, and opens the URL that it prints. @param {string} program @param {string[]} args */
  async function logInWith(program, args) {
    const login = spawn(program, args, { env, stdio: ['ignore', 'pipe', 'pipe'], timeout: 120_000 });
    const closed = once(login, 'close');
    let output = '';
    for (const stream of [login.stdout, login.stderr]) stream.on('data', (chunk) => (output += chunk));
    const context = await browser.chromium.newContext({ ignoreHTTPSErrors: true });
    try {
      const printedUrl = () => output.match(/(https:\/\/\S+client_id=\S+)\s/)?.[1];
      await until('the login URL', () => printedUrl() || login.exitCode !== null);
      assert.ok(printedUrl(), output);
      const page = await context.newPage();
      await page.goto(printedUrl());
      await signIn(page);
      assert.deepEqual(await closed, [0, null], output);
    } finally {
      login.kill();
      await context.close();
    }
  }

  await test('the documented service logs in to the console', async () => {
    const page = await browser.open('#/secret/sso/key', { meetsErrors: true });
    await enter(button(page, 'sso'));
    await signIn(page);
    await button(page, 'Show').waitFor();
    await browser.check(page, 'after single sign-on');
    await enter(button(page, 'Show'));
    await sees(page, VALUE);
    await page.context().close();
  });
  await test('the documented service logs in with conclave login', async () => {
    await logInWith(CONCLAVE, ['login', '--oidc', 'sso']);
    assert.equal(execFileSync(CONCLAVE, ['variable', 'get', '-i', 'sso/key'], { env, encoding: 'utf8' }), VALUE);
  });
  await test('the documented service logs in with conclave login --browser', async () => {
    const terminal = new CommandLine();
    const exitCode = await terminal.logIn(async (url) => {
      const page = await browser.open(new URL(url).hash, { meetsErrors: true });
      await enter(button(page, 'sso'));
      await signIn(page);
      await button(page, 'Allow').click();
    });
    assert.equal(exitCode, 0);
    assert.equal(terminal.run('variable', 'get', '-i', 'sso/key').stdout, VALUE);
  });
  await test('the documented service logs in with vault login', async () => {
    await logInWith(SSO_VAULT, ['login', '-method=oidc', '-path=sso', 'skip_browser=true', `port=${SSO_VAULT_PORT}`]);
    assert.equal(execFileSync(SSO_VAULT, ['read', '-field=key', 'conjur/sso'], { env, encoding: 'utf8' }), VALUE);
  });
}
