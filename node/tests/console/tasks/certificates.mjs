// Creates a CA, and issues, downloads, renews and revokes certificates. OpenSSL verifies every download.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { account, admin, api, folder, load } from '../cluster.mjs';
import { button, call, heading, inBrowser, link, row, sees, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const openssl = (line) => execFileSync('openssl', line.split(' '), { cwd: folder, encoding: 'utf8', stdio: 'pipe' });
const verify = (options) => openssl(`verify -x509_strict -purpose sslserver -untrusted tls.crt ${options} tls.crt`);
const inventory = async (query) => JSON.parse(await api('GET', `/certificates/${account}?${new URLSearchParams(query)}`)).certificates;
const mouse = { click: (target) => target.click() };

/** Saves a download in the directory in which OpenSSL runs. */
async function save(page, what, user = mouse) {
  const [file] = await Promise.all([page.waitForEvent('download'), user.click(page.getByLabel(`Download ${what}`, { exact: true }))]);
  await file.saveAs(join(folder, file.suggestedFilename()));
}

async function saveKeyPair(page, user) {
  await save(page, 'tls.crt', user);
  await save(page, 'tls.key', user);
  const publicKey = openssl('pkey -in tls.key -pubout');
  assert.equal(openssl('x509 -in tls.crt -noout -pubkey'), publicKey);
  return publicKey;
}

await inBrowser(async (browser) => {
  const page = await browser.openAs(admin, '', { meetsErrors: true });
  const names = page.getByLabel('Names', { exact: true });
  const open = (name) => visit(page, `certificate?policy=certificates/${name}.corp.example`);
  async function check(name) {
    await browser.check(page, name);
    await page.setViewportSize({ width: 390, height: 800 });
    const pictures = process.env.CONSOLE_SCREENSHOTS;
    if (pictures) await page.screenshot({ path: join(pictures, `${name}-phone.png`), fullPage: true, caret: 'initial' });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
    await page.setViewportSize({ width: 1280, height: 800 });
  }

  const created = await test('without a CA, an administrator is offered a form that creates one', async () => {
    await link(page, 'Issue certificate').click();
    await page.getByLabel('Allowed domains').fill('corp.example');
    await page.getByLabel('CA name').fill('root');
    await sees(page, 'The name "root" is reserved.');
    await page.getByLabel('CA name').fill('internal');
    await sees(page, 'webservice conjur/internal/ca/web');
    await check('new-ca');
    await button(page.getByRole('dialog'), 'Create CA').click();
    await sees(page, 'Allowed names: corp.example, subdomains of corp.example.');
  });

  const issued = await task('issue a certificate and download it with its key', 5, async (user) => {
    await visit(page, 'overview');
    await user.click(link(page, 'Issue certificate'));
    await user.fill(names, `${user.mode}.corp.example, corp.example`);
    await user.click(button(page, 'Issue certificate'));
    await saveKeyPair(page, user);
    browser.confidential.add(openssl('pkey -in tls.key').split('\n')[2]);
    await save(page, 'ca.crt');
    for (const name of [`${user.mode}.corp.example`, 'corp.example']) verify(`-CAfile ca.crt -verify_hostname ${name}`);
  }, [created]);

  await task('download a CA', 3, async (user) => {
    await visit(page, 'overview');
    await user.click(link(page, 'Certificates'));
    await save(page, 'root certificate of internal', user);
    await save(page, 'chain of internal', user);
    verify('-CAfile internal-ca.crt');
    openssl('verify -CAfile internal-chain.pem tls.crt');
    for (const what of ['chain', 'CRL']) await save(page, `${what} of connect`);
    openssl('crl -inform DER -in connect.crl -CAfile connect-chain.pem -noout');
  }, issued);

  await task('renew a certificate', 3, async (user) => {
    await open(user.mode);
    const before = await saveKeyPair(page);
    await user.click(button(page, 'Renew'));
    await user.click(button(page, 'Renew certificate'));
    await sees(page, 'The new certificate is shown below.');
    assert.notEqual(await saveKeyPair(page), before);
    verify('-CAfile ca.crt');
  }, issued);

  await task('revoke a certificate', 3, async (user) => {
    await open(user.mode);
    await save(page, 'tls.crt');
    await user.click(button(page, 'Revoke'));
    await sees(page, 'Conclave replaces it automatically');
    await user.select(page.getByLabel('Reason'), 'Key compromise');
    if (user.mode === 'mouse') await check('revoke');
    await user.click(button(page, 'Revoke certificate'));
    await sees(page, /Revoked certificate .* The new certificate is shown below/);
    if (user.mode === 'mouse') await check('certificate');
    await page.locator('dt:text-is("Replaces") + dd a').click();
    await sees(page, '(Key compromise)');
    assert.equal(await page.getByRole('button', { name: /Revoke|Renew|tls\.key/ }).count(), 0);

    await visit(page, 'certificates');
    await save(page, 'CRL of internal');
    assert.match(openssl('crl -inform DER -in internal.crl -noout -text'), /Key Compromise/);
    const withCrl = '-CAfile ca.crt -crl_check -CRLfile internal.crl';
    assert.throws(() => verify(withCrl), /certificate revoked/);
    await link(page, `${user.mode}.corp.example`).click();
    await save(page, 'tls.crt');
    verify(withCrl);
  }, issued);

  const corrected = await test('a name that is not allowed is reported and can be corrected; hostile text stays text', { needs: [created] }, async () => {
    const policy = `a"b' !x &y *z: <b>#`;
    await load('- !host shop');
    await visit(page, 'new-certificate');
    await names.fill('other.example "!user *evil:');
    await page.getByLabel('Policy ID').fill(policy);
    await page.getByLabel('TTL in days').fill('5');
    await page.getByLabel('Grant access to').fill('shop');
    await button(page, 'Issue certificate').click();
    await sees(page, 'The certificate cannot be issued: subject alternative name other.example is not allowed by profile web');
    await check('failed');
    await button(page, 'Edit names').click();
    assert.equal(await names.inputValue(), 'other.example "!user *evil:');
    await names.fill('short.corp.example');
    await button(page, 'Save').click();
    await heading(page, 'short.corp.example').waitFor();
    await sees(page, /shop: not fetched/);
    assert.deepEqual((await inventory({ policy })).map((one) => [one.policy, one.state]), [[policy, 'Ready']]);
  });

  await test('the list sorts and filters by expiry, and the Overview links to a certificate', { needs: [...issued, corrected] }, async () => {
    const titles = () => page.getByRole('region', { name: 'Certificates', exact: true }).locator('tbody th a').allTextContents();
    await visit(page, 'certificates?issuer=internal');
    await button(page, 'Names').click();
    await check('certificates');
    assert.deepEqual(await titles(), ['keyboard.corp.example', 'mouse.corp.example', 'short.corp.example']);
    await page.getByLabel('Expires').selectOption('Within 7 days');
    await button(page, 'Search').click();
    await row(page, 'Certificates', 'mouse').waitFor({ state: 'detached' });
    assert.deepEqual(await titles(), ['short.corp.example']);
    await visit(page, 'overview');
    await link(page, 'short.corp.example').click();
    await heading(page, 'short.corp.example').waitFor();
  });

  await test('after a lost response, the form keeps its input and leads to the certificate', { needs: [created] }, async () => {
    await visit(page, 'new-certificate');
    await names.fill('lost.corp.example');
    await sees(page, 'YAML for policy root');
    await check('new-certificate');
    await page.route(/policy\/root$/, async (route) => {
      await load(route.request().postData());
      await route.abort();
    }, { times: 1 });
    await button(page, 'Issue certificate').click();
    await sees(page, 'may or may not have been applied');
    assert.equal(await names.inputValue(), 'lost.corp.example');
    await link(page, 'Check for its certificate').click();
    await saveKeyPair(page);
  });

  await test('the owner of a branch issues once it is permitted, and sees only its own certificates', { needs: issued }, async () => {
    const { olga } = await load('- !user olga\n- !policy {id: team, owner: !user olga}');
    const own = await browser.openAs(olga, '#/new-certificate', { meetsErrors: true });
    await sees(own, 'Ask an administrator');
    await load('- !permit {role: !policy team, privileges: [issue], resource: !webservice conjur/internal/ca/web}');
    await visit(own, 'new-certificate');
    await own.getByLabel('Names', { exact: true }).fill('wiki');
    await button(own, 'Issue certificate').click();
    await button(own, 'Edit names').click();
    await own.getByLabel('Names', { exact: true }).fill('wiki.corp.example');
    await button(own, 'Save').click();
    await saveKeyPair(own);
    assert.equal(await own.getByRole('button', { name: /Revoke|Renew/ }).count(), 0);
    const { certificates } = JSON.parse(await call(own, 'GET', `certificates/${account}`));
    assert.deepEqual(certificates.map((one) => one.policy), ['team/wiki']);
    assert.equal(JSON.parse(await api('GET', `/resources/${account}/policy/team/wiki`)).owner, `${account}:policy:team`);
    await visit(own, `certificate/${(await inventory({ name: 'mouse' }))[0].serial_number}`);
    await sees(own, 'Certificate not found');
  });

  await test('a session cannot sign a CSR, but can revoke the certificate of a host', { needs: issued }, async () => {
    await assert.rejects(call(page, 'POST', `ca/${account}/internal/sign`), /: 404/);
    for (const verb of ['sign', 'issue']) await assert.rejects(call(page, 'POST', `v1/internal/${verb}/web`), /: 405/);
    const roles = await load('- !host api\n- !permit {role: !host api, privileges: [issue], resource: !webservice conjur/internal/ca/web}');
    const env = { ...process.env, CONJUR_AUTHN_LOGIN: 'host/api', CONJUR_AUTHN_API_KEY: roles['host/api'].key };
    execFileSync(env.CONCLAVE, ['cert', 'issue', 'internal/web', 'api.corp.example', '--dir', join(folder, 'api')], { env, stdio: 'pipe' });
    await visit(page, 'certificates');
    await link(page, 'api.corp.example').click();
    await save(page, 'tls.crt');
    assert.equal(openssl('crl2pkcs7 -nocrl -certfile tls.crt'), openssl('crl2pkcs7 -nocrl -certfile api/tls.crt'));
    assert.equal(await page.getByRole('button', { name: /Renew|tls\.key/ }).count(), 0);
    await button(page, 'Revoke').click();
    await button(page, 'Revoke certificate').click();
    await sees(page, '(Unspecified)');
    assert.equal((await inventory({ host: 'api' }))[0].state, 'Revoked');
  });
});
