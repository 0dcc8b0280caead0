// The LDAP wizard against OpenLDAP with a private CA, which ldap.py starts.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { account, admin, api, credentials, load } from '../cluster.mjs';
import { button, call, inBrowser, link, logIn, row, sees, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const [url, closedUrl, caFile, unusualGroup] = process.argv.slice(2);
const BASE = 'dc=example,dc=org';
const [searcher, carol, dave, erin] = ['conclave', 'carol', 'dave', 'erin'].map((login) => ({ login, key: `password-of-${login}` }));
for (const { key } of [searcher, carol, dave, erin]) credentials.add(key);
const caCert = readFileSync(caFile, 'utf8');

const json = async (path) => JSON.parse(await api('GET', path));
const isEnabled = async (name) => (await json('/authenticators')).enabled.includes(`authn-ldap/${name}`);
const disable = (name) => api('PATCH', `/authn-ldap/${name}/${account}?enabled=false`);

await inBrowser(async (browser) => {
  const page = await browser.openAs(admin, '#/ldap-sync', { meetsErrors: true });
  const field = (label) => page.getByLabel(label, { exact: true });
  const click = (name) => button(page, name).click();
  async function fill(values) {
    for (const [label, value] of Object.entries(values)) await field(label).fill(value);
  }
  const connection = { 'Server URL': url, 'Base DN': BASE, 'Bind DN': `cn=conclave,${BASE}`, 'Bind password': searcher.key };

  await test('the owner of one branch is not offered the wizard', async () => {
    const { keeper } = await load('- !user keeper\n- !policy {id: kept, owner: !user keeper}');
    const own = await browser.openAs(keeper, '#/ldap-setup');
    await sees(own, 'You need the create and update privileges');
    await visit(own, 'authenticators');
    await sees(own, 'No authenticators found');
    assert.equal(await link(own, 'Set up LDAP').count(), 0);
    await own.context().close();
  });
  const connected = await test('each connection failure states its cause', async () => {
    await sees(page, 'No sync profiles found');
    await browser.check(page, 'ldap empty');
    await link(page, 'Set up LDAP').click();
    for (const [values, message] of [
      [{ ...connection, 'Server URL': closedUrl }, 'the server is unreachable'],
      [{ 'Server URL': url }, 'issued by an unknown CA'],
      [{ 'CA certificate': caCert, 'Base DN': 'dc=nowhere' }, 'check the base DN'],
      [{ 'Base DN': BASE, 'Server URL': `${url} ${closedUrl}` }, 'the server is unreachable'],
      [{ 'Server URL': url, 'Bind password': 'wrong' }, 'check the bind DN and password'],
    ]) {
      await fill(values);
      await click('Continue');
      await sees(page, message);
    }
    await browser.check(page, 'ldap connection');
    await fill(connection);
    await click('Continue');
  });
  await test('the Active Directory preset accepts domains, and names only new groups by account name', { needs: [connected] }, async () => {
    const { annotations, logins, resumedAttribute } = await page.evaluate(async () => {
      const config = await import(performance.getEntriesByType('resource').find(({ name }) => name.includes('/ldap-config.js')).name);
      const draft = { ...config.INITIAL, baseDn: 'OU=Staff,DC=corp,DC=example', userFilter: '(a=b)' };
      return {
        annotations: Object.assign({}, ...config.editsBeforeSync(draft).map((edit) => edit.body?.[0].annotations)),
        logins: ['corp\\ann', 'ann@CORP', 'a@corp.example'].map((username) => JSON.parse(config.testRequest({ ...draft, username }, 'login')).login),
        resumedAttribute: config.fieldsOf({ 'console/preset': 'ad' }).groupAttribute,
      };
    });
    assert.equal(annotations['ldap-authn/domains'], 'CORP');
    assert.equal(annotations['ldap-authn/filter_template'], '(&(a=b)(|(sAMAccountName=%s)(userPrincipalName=%s)))');
    assert.equal(annotations['ldap-authn/login_attribute'], 'sAMAccountName');
    assert.deepEqual([annotations['ldap-sync/group_attribute_mapping/name'], resumedAttribute], ['sAMAccountName', 'cn']);
    assert.deepEqual(
      logins.map((login) => login.filter_template.replace('%s', login.username)),
      ['(&(a=b)(sAMAccountName=ann))', '(&(a=b)(sAMAccountName=ann))', '(&(a=b)(userPrincipalName=a@corp.example))'],
    );
  });
  const searched = await test('filters show bounded live results', { needs: [connected] }, async () => {
    await sees(page, 'At least one user and one group are required');
    await click('Back');
    await field('Directory type').selectOption('OpenLDAP');
    await click('Continue');
    await sees(page, '203 groups');
    await sees(page, 'Skipped entries (1)');
    await browser.check(page, 'ldap search');
    await click('Show 180 more groups');
    await sees(page, 'Only the first 200 are shown.');
    await fill({ 'User filter': '(uid=c*' });
    await sees(page, 'not a valid filter');
    await fill({ 'User filter': '(&\n  (uid=c*)\n  (!(sn="a": b)))', 'Group filter': '(cn=o*)' });
    await sees(page, /^1 user$/);
    await click('Continue');
  });
  async function testLogin(password) {
    await fill({ 'Directory username': 'Carol', 'Directory password': password });
    await click('Test login');
  }
  const reviewed = await test('a login must succeed before the review, and nothing is stored yet', { needs: [searched] }, async () => {
    await testLogin('wrong');
    await sees(page, 'the directory rejected the password');
    assert.ok(await button(page, 'Continue').isDisabled());
    await testLogin(carol.key);
    await field('Administrators group').selectOption('None');
    assert.ok(await button(page, 'Continue').isDisabled());
    await field('Administrators group').selectOption('ops');
    await browser.check(page, 'ldap login');
    await click('Continue');
    await visit(page, 'ldap-setup');
    await sees(page, 'YAML for policy root');
    await sees(page, 'conclave authenticator disable -i authn-ldap/corp');
    await browser.check(page, 'ldap review');
    assert.deepEqual(await json(`/resources/${account}?words=ldap`), []);
  });
  async function confirmIdentity(password) {
    await fill({ 'Your password': password });
    await click('Confirm');
  }
  await test('nothing is stored unless the administrator authenticates again', { needs: [reviewed] }, async () => {
    await click('Enable LDAP');
    await confirmIdentity('wrong');
    await sees(page, 'Incorrect password.');
    await browser.check(page, 'ldap reauthentication');
    await button(page.getByRole('dialog'), 'Cancel').click();
    await sees(page, 'This change requires you to confirm your identity.');
    assert.deepEqual(await json(`/resources/${account}?words=ldap`), []);
  });
  const resumed = await test('an interrupted setup is reported and can be resumed, also after a reload', { needs: [reviewed] }, async () => {
    async function interrupt(route) {
      await page.route(route, (request) => request.abort(), { times: 1 });
      await click('Enable LDAP');
      await confirmIdentity(admin.key);
      await sees(page, 'Setup is incomplete.');
      assert.equal(await isEnabled('corp'), false);
    }
    await interrupt('**/api/secrets/**');
    await page.setViewportSize({ width: 390, height: 800 });
    await browser.check(page, 'ldap interrupted');
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
    await page.setViewportSize({ width: 1280, height: 800 });
    const edited = { 'ldap-sync/removal': 'keep', 'ldap-sync/page_size': '50' };
    await load(`- !webservice {id: conjur/ldap-sync/corp, owner: !policy conjur/ldap-sync/corp, annotations: ${JSON.stringify(edited)}}`);
    await visit(page, 'ldap-sync');
    await page.reload();
    await link(page, 'Resume setup').click();
    await fill({ 'Bind password': searcher.key, 'CA certificate': caCert });
    await click('Continue');
    await sees(page, /^1 user$/);
    await click('Continue');
    await testLogin(carol.key);
    await field('Administrators group').selectOption('ops');
    await click('Continue');
    await interrupt(`**/api/ldap-sync/${account}/corp`);
    await click('Resume setup');
    await sees(page, /^LDAP is enabled$/);
    await browser.check(page, 'ldap enabled');
    assert.ok(await isEnabled('corp'));
    await disable('corp');
    const { annotations } = await json(`/resources/${account}/webservice/conjur/ldap-sync/corp`);
    for (const [name, value] of Object.entries(edited)) assert.equal(annotations.find((one) => one.name === name)?.value, value);
  });
  await test('a completed setup is not overwritten', { needs: [resumed] }, async () => {
    await visit(page, 'ldap-setup');
    await fill(connection);
    await click('Continue');
    await sees(page, 'already exists. Choose a different name.');
  });

  const [, enabled] = await task('set up LDAP login and sync', 24, async (user) => {
    await visit(page, 'overview');
    await page.reload();
    await user.click(link(page, 'Authentication methods'));
    await user.click(link(page, 'Set up LDAP'));
    await user.select(field('Directory type'), 'OpenLDAP');
    for (const [label, value] of Object.entries({ Name: user.mode, ...connection, 'Bind password': 'wrong' })) await user.fill(field(label), value);
    await user.upload(field('CA certificate file'), { name: 'ca.pem', mimeType: 'text/plain', buffer: Buffer.from(caCert) });
    await page.waitForFunction(() => document.querySelector('textarea').value);
    await user.click(button(page, 'Test connection'));
    await sees(page, 'check the bind DN and password');
    await user.fill(field('Bind password'), searcher.key);
    await user.click(button(page, 'Test connection'));
    await sees(page, 'Connection successful.');
    await user.click(button(page, 'Continue'));
    await user.fill(field('Group filter'), '(&(member=*)(!(cn=team*)))');
    await sees(page, /^3 groups$/);
    await user.click(button(page, 'Continue'));
    await user.fill(field('Directory username'), carol.login);
    await user.fill(field('Directory password'), carol.key);
    await user.click(button(page, 'Test login'));
    await user.select(field('Administrators group'), 'ops');
    await user.check(field(unusualGroup));
    await user.click(button(page, 'Continue'));
    await user.click(button(page, 'Enable LDAP'));
    await user.fill(field('Your password'), admin.key);
    await user.click(button(page, 'Confirm'));
    await sees(page, /^LDAP is enabled$/);

    assert.deepEqual((await json(`/ldap-sync/${account}/${user.mode}/runs`)).map((run) => run.outcome), ['applied']);
    assert.equal((await json(`/ldap-sync/${account}/${user.mode}`)).changes, '');
    const { annotations } = await json(`/resources/${account}/webservice/conjur/authn-ldap/${user.mode}`);
    assert.equal(annotations.find(({ name }) => name === 'ldap-authn/api_key_recheck')?.value, 'PT5M');
    const own = await browser.openAs(carol, '#/ldap-sync');
    await row(own, 'Profiles', new RegExp(`${user.mode}.*Every hour`)).waitFor();
    await link(own, 'Set up LDAP').waitFor();
    await call(own, 'GET', `secrets/${account}/variable/app/db/password`);
    await own.context().close();
    if (user.mode === 'mouse') await disable(user.mode);
  });
  await test('other selected groups log in without privileges, and unselected ones cannot log in', { needs: [enabled] }, async () => {
    const own = await browser.open('', { meetsErrors: true });
    await logIn(own, erin.login, erin.key);
    await sees(own, 'You need the authenticate privilege');
    await logIn(own, dave.login, dave.key);
    await button(own, 'Log out').waitFor();
    await assert.rejects(call(own, 'GET', `secrets/${account}/variable/app/db/password`), /404/);
    await visit(page, 'authenticators');
    await row(page, 'Services', /keyboard.*OK/).waitFor();
    await browser.check(page, 'ldap authenticators');
  });
});
