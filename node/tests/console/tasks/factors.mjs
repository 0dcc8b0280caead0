// Passkeys in Chromium's virtual authenticator, and codes from oathtool. factors.py starts the directory.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { account, api, credentials, exchange, firstUrl, folder, nodeThatIs, nodes, until } from '../cluster.mjs';
import { CommandLine } from '../command_line.mjs';
import { button, call, heading, inBrowser, logIn, row, sees, test, visit } from '../support.mjs';

const [oathtool, zbarimg, work] = process.argv.slice(2);
const VALUE = 'read with a second factor';
const DEVICE = '<b>Laptop</b>';
const run = (program, ...args) => execFileSync(program, args, { encoding: 'utf8', stdio: 'pipe' }).trim();
const follower = await nodeThatIs('follower');
// A passkey cannot belong to an IP address.
const origins = [firstUrl, follower.url].map((url) => url.replace('127.0.0.1', 'localhost'));
const configure = (key, value) => run(process.env.CONCLAVE, 'config', 'set', key, value, '--config', `${folder}/n1/conclave.toml`);
configure('console.passkey_origins', origins.join());
credentials.add('password-of-carol').add('password-of-dave').add('password-of-erin').add('password-of-frank');

/** Returns a function that lists the passkeys on the device. */
async function plugInAuthenticator(page, abilities = {}) {
  const browser = await page.context().newCDPSession(page);
  await browser.send('WebAuthn.enable');
  const device = await browser.send('WebAuthn.addVirtualAuthenticator', { options: { protocol: 'ctap2', transport: 'usb', ...abilities } });
  return async () => (await browser.send('WebAuthn.getCredentials', device)).credentials;
}

/** The passkey options with which a node responds to a correct password. */
async function passkeyOptions(url, login) {
  const body = JSON.stringify({ login, password: `password-of-${login}`, service: 'corp' });
  const headers = { 'X-Conclave-Console': '1', 'Content-Type': 'application/json' };
  return JSON.parse(await exchange('POST', `${url}/ui/session`, body, headers)).second_factor.passkey;
}

/** Returns a function that gives the code of a number of steps from now. */
async function scan(page) {
  await page.getByRole('img', { name: 'QR code' }).screenshot({ path: `${work}/qr.png` });
  const uri = run(zbarimg, '--quiet', '--raw', '--nodbus', `${work}/qr.png`);
  assert.equal(uri, await page.getByRole('group', { name: 'Setup URI' }).textContent());
  return (steps) => run(oathtool, '--totp', '--base32', `--now=@${Math.floor(Date.now() / 1000) + steps * 30}`, new URL(uri).searchParams.get('secret'));
}

async function enterCode(page, code) {
  await page.getByLabel('Authenticator code').fill(code);
  await button(page, 'Verify code').click();
}

async function logOutAndIn(page, name) {
  await button(page, 'Log out').click();
  await heading(page, 'Log in').waitFor();
  await logIn(page, name, `password-of-${name}`);
}

await inBrowser(async (browser) => {
  browser.base = `${origins[0]}/ui/`;
  const [carol, dave] = [await browser.open('#/secret/shared', { meetsErrors: true }), await browser.open('', { meetsErrors: true })];
  const passkeysOfCarol = await plugInAuthenticator(carol);
  const hasPasskey = await test('a new LDAP user can read nothing until they have enrolled a passkey', async () => {
    await logIn(carol, 'carol', 'password-of-carol');
    await carol.getByLabel('Device name').fill(DEVICE);
    await browser.check(carol, 'enrollment');
    await assert.rejects(call(carol, 'GET', `secrets/${account}/variable/shared`), /401/);
    await button(carol, 'Add passkey').click();
    await button(carol, 'Show').click();
    await sees(carol, VALUE);
    assert.deepEqual((await passkeysOfCarol()).map((one) => one.isResidentCredential), [false]);
    await logOutAndIn(carol, 'carol');
    await button(carol, 'Use passkey').click();
    await button(carol, 'Log out').waitFor();
  });
  const hasApp = await test('zbarimg reads the QR code, and a code from oathtool logs in', async () => {
    await logIn(dave, 'dave', 'password-of-dave');
    const code = await scan(dave);
    await enterCode(dave, code(0));
    await logOutAndIn(dave, 'dave');
    await enterCode(dave, code(5));
    await sees(dave, 'The code is incorrect');
    await browser.check(dave, 'second factor');
    await enterCode(dave, code(1));
    await button(dave, 'Log out').waitFor();
  });

  async function confirmWithPasskey() {
    await carol.getByLabel('Your password').fill('password-of-carol');
    await button(carol, 'Continue').click();
    await button(carol, 'Use passkey').click();
  }
  await test('adding and removing a factor requires an existing one', { needs: [hasPasskey] }, async () => {
    await visit(carol, 'account');
    await row(carol, 'Second factors', DEVICE).waitFor();
    await button(carol, 'Add factor').click();
    await confirmWithPasskey();
    await enterCode(carol, (await scan(carol))(0));
    await row(carol, 'Second factors', 'Authenticator app').waitFor();
    await browser.check(carol, 'factors');
    await row(carol, 'Second factors', 'Authenticator app').getByRole('button').click();
    await confirmWithPasskey();
    await carol.getByRole('dialog', { name: 'Your session has expired' }).waitFor();
    await carol.reload();
    await logIn(carol, 'carol', 'password-of-carol');
    await button(carol, 'Use passkey').waitFor();
    assert.equal(await carol.getByLabel('Authenticator code').count(), 0);
    await button(carol, 'Use passkey').click();
    await button(carol, 'Log out').waitFor();
  });
  await test('after a reset, the session has ended and the user enrolls again', { needs: [hasPasskey, hasApp] }, async () => {
    await visit(carol, 'identity/user/dave');
    await button(carol, 'Reset factors').click();
    await confirmWithPasskey();
    await sees(carol, 'No second factor is enrolled, but one is required.');
    await dave.reload();
    await logIn(dave, 'dave', 'password-of-dave');
    await enterCode(dave, (await scan(dave))(0));
    await button(dave, 'Log out').waitFor();
  });
  const atFollower = { base: `${origins[1]}/ui/`, meetsErrors: true };
  await test('a follower opens the same page at the voters for an enrollment, a code or an invitation', async () => {
    const erin = await browser.open('#/secret/shared', atFollower);
    async function logInAtBoth() {
      await logIn(erin, 'erin', 'password-of-erin');
      await erin.waitForURL((url) => url.href.startsWith(`${firstUrl}/ui/#/secret/shared`));
      await logIn(erin, 'erin', 'password-of-erin');
    }
    await logInAtBoth();
    const code = await scan(erin);
    await enterCode(erin, code(0));
    await button(erin, 'Log out').click();
    await heading(erin, 'Log in').waitFor();
    await erin.goto(`${atFollower.base}#/secret/shared`);
    await logInAtBoth();
    await enterCode(erin, code(1));
    await button(erin, 'Show').waitFor();
    await erin.goto(`${atFollower.base}#/invitation/text`, { waitUntil: 'commit' });
    await erin.waitForURL((url) => url.href.startsWith(`${firstUrl}/ui/#/invitation/text`));
    await erin.context().close();
  });
  await test('a dialog at a follower links to the voters instead of asking for a change', { needs: [hasPasskey] }, async () => {
    await carol.goto(`${atFollower.base}#/account`);
    await button(carol, 'Add factor').click();
    const dialog = carol.getByRole('dialog', { name: 'Add factor' });
    assert.ok((await dialog.getByRole('link').getAttribute('href')).startsWith(`${firstUrl}/ui/#/account`));
    assert.equal(await dialog.locator('input').count(), 0);
  });
  await test('with the voter down, a passkey logs the command line in at a follower', { needs: [hasPasskey] }, async () => {
    const factors = (url) => api('GET', `/factors/${account}/dave`, undefined, undefined, url);
    await until('the follower', async () => (await factors(follower.url)) === (await factors(firstUrl)));
    const voter = nodes().find((node) => node.role === 'voter');
    process.kill(voter.pid, 'SIGSTOP');
    try {
      const terminal = new CommandLine(origins[1]);
      await carol.goto('about:blank');
      await carol.context().clearCookies();
      const exitCode = await terminal.logIn(async (url) => {
        await carol.goto(url);
        await logIn(carol, 'carol', 'password-of-carol');
        await button(carol, 'Use passkey').click();
        await button(carol, 'Allow').click();
      });
      assert.equal(exitCode, 0);
      assert.equal(terminal.run('secret', 'get', 'shared').stdout.trim(), VALUE);
    } finally {
      process.kill(voter.pid, 'SIGCONT');
    }
  });
  // This case comes last, because it ends the passkeys for localhost.
  await test('a resident passkey of the parent domain logs in at a sibling host, and an older passkey still works', async () => {
    const [parent, voterHost, followerHost] = ['conclave.localhost', 'secrets.conclave.localhost', 'readers.conclave.localhost'];
    const [voterOrigin, followerOrigin] = [firstUrl.replace('127.0.0.1', voterHost), follower.url.replace('127.0.0.1', followerHost)];
    const offers = (url, field, host) => until(`${host} as ${field}`, async () => (await passkeyOptions(url, 'frank'))[field] === host);
    configure('console.passkey_origins', voterOrigin);
    await offers(firstUrl, 'rp_id', voterHost);
    const frank = await browser.open('#/account', { base: `${voterOrigin}/ui/`, meetsErrors: true });
    const passkeys = await plugInAuthenticator(frank, { hasResidentKey: true, hasUserVerification: true, isUserVerified: true });
    await logIn(frank, 'frank', 'password-of-frank');
    await button(frank, 'Add passkey').click();
    await button(frank, 'Add factor').click();

    configure('console.passkey_rp_id', parent);
    await offers(firstUrl, 'rp_id', parent);
    await frank.getByLabel('Your password').fill('password-of-frank');
    await button(frank, 'Continue').click();
    await button(frank, 'Use passkey').click();
    await button(frank, 'Use an older passkey').click();
    await frank.getByLabel('Device name').fill('Both hosts');
    await button(frank, 'Add passkey').click();
    await row(frank, 'Second factors', 'Both hosts').waitFor();
    const isResident = Object.fromEntries((await passkeys()).map((one) => [one.rpId, one.isResidentCredential]));
    assert.deepEqual(isResident, { [voterHost]: true, [parent]: true });

    // A prompt names only the first origin, so this order shows when the follower has the setting.
    configure('console.passkey_origins', `${followerOrigin},${voterOrigin}`);
    await offers(follower.url, 'former_rp_id', followerHost);
    await frank.goto(`${followerOrigin}/ui/#/secret/shared`);
    await logIn(frank, 'frank', 'password-of-frank');
    await button(frank, 'Use passkey').click();
    await button(frank, 'Show').click();
    await sees(frank, VALUE);
    assert.equal(new URL(frank.url()).origin, followerOrigin);
  });
});
