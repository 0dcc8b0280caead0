// Every page with realistic data, after a change of leader: its layout on a phone, and the screenshots of the documentation.
// BLESS=1 replaces those screenshots. CONSOLE_SCREENSHOTS=DIRECTORY saves every page in both themes and at the width of a phone.
// Install the Inter font first: the console prefers it to the system font, but does not include it.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { account, admin, api, certificatesIssued, load, makeLeader, nodeThatIs, secretPath, until } from './cluster.mjs';
import { button, heading, inBrowser, link, row, sees, settled, test, visit } from './support.mjs';

const { BLESS, CONSOLE_SCREENSHOTS } = process.env;
const docs = fileURLToPath(new URL('../../docs', import.meta.url));
const DESKTOP = { width: 1280, height: 900 };
const PHONE = { width: 390, height: 844 };

// Read from the source, so that a new page is tested without being listed here.
const source = readFileSync(new URL('../../../api/console/app.js', import.meta.url), 'utf8');
const pageNames = [...source.matchAll(/^ {2}\{ name: '([\w-]+)'/gm)].map(([, name]) => name);

/** What follows the name of a page in its address. */
const SUBJECTS = {
  secret: '/app/db/password',
  folder: '/shop/dev',
  compare: '/shop/dev',
  identity: '/group/app/secrets-managers',
  policy: '/root',
  certificate: '?policy=apic/portal-server',
  'ldap-profile': '/corp',
  'new-application': '?secret=app/db/password',
};

const platform = readFileSync(`${docs}/examples/api-platform.yml`, 'utf8');
const pods = await load(platform.replaceAll('certificate/profile: portal/internal,', '$& certificate/ttl: P14D,'));
await load(`
- !grant {role: !group app/secrets-managers, member: !user alice}
- !webservice {id: conjur/authn-jwt/ci, annotations: {description: Deployment pipelines}}
- !webservice {id: conjur/ldap-sync/corp, annotations: {ldap-sync/base_dn: "dc=example,dc=com"}}
`);
const grant = { group: 'developers', member: 'user:alice', ttl: 3600, reason: 'Investigate the failing checkout' };
SUBJECTS.request = `/${JSON.parse(await api('POST', `/requests/${account}`, JSON.stringify(grant))).id}`;
await load(`
- !host shop
- !permit {role: !group developers, privileges: [read, execute, update, create], resource: !folder shop/dev}
- !permit {role: !host shop, privileges: [read, execute], resource: !folder shop/prod}
`);
for (const [name, more] of Object.entries({
  dev: { FEATURE_NEW_CHECKOUT: 'true', LOG_LEVEL: 'debug', SENTRY_DSN: 'https://errors.example.com/1', STRIPE_API_KEY: 'test-key' },
  staging: { LOG_LEVEL: 'info', SENTRY_DSN: 'https://errors.example.com/1', STRIPE_API_KEY: 'test-key' },
  prod: { LOG_LEVEL: 'info', STRIPE_API_KEY: 'live-key' },
})) {
  const values = { DATABASE_URL: `postgres://db.${name}.example.com/shop`, PORT: '8080', SMTP_HOST: 'mail.example.com', ...more };
  await api('POST', `/folders/${account}/shop%2F${name}`, JSON.stringify({ values }));
}
await certificatesIssued(14);
await api('POST', secretPath('app/db/password'), 'second value');
await api('GET', secretPath('app/db/password'));
await api('GET', secretPath('apic/portal-server/tls.key'), undefined, pods['host/pods/portal']);
await assert.rejects(api('GET', secretPath('app/db/password'), undefined, pods['host/pods/gateway']), /404/);
await makeLeader(await nodeThatIs('standby'));

/** In the page: the document, dialogs and tables, if they scroll horizontally. */
function overflowing() {
  const found = [...document.querySelectorAll('html, dialog, .wide')].filter((element) => element.scrollWidth > element.clientWidth);
  return found.map((element) => element.ariaLabel ?? element.tagName);
}

/** @param {import('playwright-core').Page} page @param {string} name */
async function checkPhoneLayout(page, name) {
  await page.getByRole('heading', { level: 1 }).filter({ hasNotText: 'Page not found' }).waitFor();
  await settled(page);
  for (const [size, colorScheme] of CONSOLE_SCREENSHOTS ? [[DESKTOP, 'dark'], [DESKTOP, 'light'], [PHONE, 'light']] : []) {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: `${CONSOLE_SCREENSHOTS}/${name}-${size.width}-${colorScheme}.png`, fullPage: true, caret: 'initial' });
  }
  assert.deepEqual(await page.evaluate(overflowing), []);
}

async function testPhone(browser) {
  await test('the login page fits a phone', async () => checkPhoneLayout(await browser.open('', { viewport: PHONE }), 'login'));
  const page = await browser.openAs(admin, '', { viewport: PHONE, meetsErrors: true });
  assert.deepEqual(Object.keys(SUBJECTS).filter((name) => !pageNames.includes(name)), []);
  for (const name of pageNames) {
    await test(`${name} fits a phone`, async () => {
      await visit(page, name + (SUBJECTS[name] ?? ''));
      await checkPhoneLayout(page, name);
    });
  }
  await test('a dialog with a preview fits a phone', async () => {
    await visit(page, `secret${SUBJECTS.secret}`);
    await button(page, 'Grant access').click();
    const dialog = page.getByRole('dialog');
    await dialog.getByRole('textbox').fill('pods/postgres-operator');
    await dialog.getByRole('table').waitFor();
    await checkPhoneLayout(page, 'dialog');
    await button(dialog, 'Cancel').click();
  });
  await test('the dialog that shares a folder fits a phone', async () => {
    await visit(page, `folder${SUBJECTS.folder}`);
    await button(page, 'Share folder').click();
    await row(page, 'Folder access', 'developers').waitFor();
    await checkPhoneLayout(page, 'share');
    await button(page, 'Cancel').click();
  });
  await test('the menu of a phone opens on request and closes after navigation', async () => {
    const menu = page.getByRole('navigation', { name: 'Pages' });
    await menu.waitFor({ state: 'hidden' });
    await button(page, 'Menu').click();
    await browser.check(page, 'phone menu');
    await link(menu, 'Cluster').click();
    await heading(page, 'Cluster').waitFor();
    await menu.waitFor({ state: 'hidden' });
    await browser.check(page, 'phone cluster');
  });
  await page.context().close();
}

async function testDesktop(browser) {
  await until('some history', async () => JSON.parse(await api('GET', '/cluster/history')).samples.length >= 1, 300);
  const page = await browser.openAs(admin, '', { viewport: DESKTOP, meetsErrors: true, permissions: ['clipboard-read', 'clipboard-write'] });
  /** @param {string} name @param {'light' | 'dark'} colorScheme */
  async function publish(name, colorScheme) {
    await browser.check(page, name);
    await page.emulateMedia({ colorScheme });
    await page.mouse.move(0, 0);
    await page.evaluate(() => scrollTo(0, 0));
    if (BLESS) await page.screenshot({ path: `${docs}/images/${name}.png`, caret: 'initial' });
  }
  for (const [name, table, text, colorScheme] of [
    ['overview', 'Certificates', 'Fetched by 1 of 1', 'light'],
    ['secret', 'Records', 'pods/gateway', 'light'],
    ['folder', 'Keys', 'STRIPE_API_KEY', 'light'],
    ['compare', 'Comparison', 'Missing', 'dark'],
    ['cluster', 'Elections', /n\d/, 'dark'],
  ]) {
    await test(`${name} has something to show`, async () => {
      await until(name, async () => {
        await visit(page, name + (SUBJECTS[name] ?? ''));
        await page.getByRole('region', { name: table, exact: true }).waitFor();
        return row(page, table, text).isVisible();
      });
      await publish(name, colorScheme);
    });
  }
  await test('a column sorts in both directions', async () => {
    await visit(page, 'cluster');
    const members = page.getByRole('region', { name: 'Members', exact: true });
    const sort = async (direction) => {
      await members.getByRole('button').first().click();
      await members.locator(`[aria-sort=${direction}]`).waitFor();
      return members.getByRole('rowheader').allTextContents();
    };
    const ascending = await sort('ascending');
    assert.deepEqual(ascending, ascending.toSorted());
    assert.deepEqual(await sort('descending'), ascending.toReversed());
  });
  await test('a command is copied to the clipboard', async () => {
    await visit(page, 'audit');
    await button(page, 'Copy command').click();
    await sees(page, 'Copied');
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), await page.locator('.command code').textContent());
  });
  await test('a new application has a preview to show', async () => {
    await visit(page, 'new-application');
    await page.getByLabel('Folders and secrets to read').fill('shop prod');
    await page.getByRole('checkbox', { name: 'shop/dev/', exact: true }).waitFor({ state: 'detached' });
    await page.getByRole('checkbox', { name: 'shop/prod/', exact: true }).check();
    await page.getByLabel('Name', { exact: true }).fill('checkout');
    await page.getByRole('row').filter({ hasText: 'shop/prod/' }).waitFor();
    await page.getByText('YAML for policy').click();
    assert.deepEqual(await page.evaluate(overflowing), []);
    await publish('new-application', 'light');
  });
}

// In this order, because opening the unconfigured LDAP profile adds failures to the Overview.
await inBrowser(testDesktop, testPhone);
