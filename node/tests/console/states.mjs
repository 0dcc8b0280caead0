// Each page full, empty, refused and failing, in both themes, and narrow.

import assert from 'node:assert/strict';
import { button, sees, settled, test, visit } from './support.mjs';

export async function testStates(browser, { admin, nobody, id, markup }) {
  // The address, its heading, a text when full, a text without rights, and the route that it needs most.
  const pages = [
    ['overview', 'Overview', 'Healthy 1 voter', 'No secrets yet', 'certificates/'],
    ['secrets', 'Secrets', markup, 'No secrets found.', 'resources/'],
    [`folder/${id}`, `${id}/`, '<u>odd<', 'No secrets in this folder.', 'folders/'],
    [`secret/${id}/password`, `${id}/password`, markup, `The secret ${id}/password does not exist`, 'resources/'],
    ['identities', 'Identities', markup, 'No users found.', 'resources/'],
    [`identity/user/reader@${id}`, `reader@${id}`, `${id}/<u>team`, `The user reader@${id} does not exist`, 'roles/'],
    ['policies', 'Policy', markup, 'No policies found.', 'branches/'],
    ['policy/root', 'root', markup, 'The policy root does not exist', 'resources/'],
    ['audit', 'Audit', 'Export as JSON Lines', 'read privilege on the webservice conjur/audit', 'audit'],
    ['review', 'Access review', 'Permits not used', 'read privilege on the webservice conjur/audit', 'review/'],
    ['cluster', 'Cluster', 'Leader: n1 (term', 'read privilege on the webservice conjur/cluster', 'cluster'],
    ['certificates', 'Certificates', `www.${id}.example`, 'No certificates found.', 'certificates/'],
    ['authenticators', 'Authentication methods', markup, 'No authenticators found', 'authenticators'],
    ['ldap-sync', 'LDAP Sync', markup, 'No sync profiles found', 'resources/'],
  ].map(([address, title, full, without, route]) => ({ address, title, full, without, route, name: address.split('/')[0] }));

  let page = await browser.openAs(admin);
  for (const { address, title, full, name } of pages) {
    await test(`${name}: full, it has the focus on its heading, and does not scroll sideways at a width of 320`, async () => {
      await page.setViewportSize({ width: 1280, height: 800 });
      await visit(page, address);
      await sees(page, full);
      assert.equal(await page.evaluate(() => document.activeElement?.textContent), title);
      await browser.check(page, `full ${name}`);
      await page.setViewportSize({ width: 320, height: 640 });
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 320);
    });
  }
  await page.setViewportSize({ width: 1280, height: 800 });
  await test('with rights but without data, each page says what is not there', async () => {
    for (const [address, text] of Object.entries({
      'secrets?search=nothing': 'No matching secrets.',
      [`secret/${id}/unset`]: 'No value yet.',
      'identities/host?words=nothing': 'No matching hosts found.',
      [`identity/user/nobody@${id}`]: 'No secrets.',
      [`policy/${id}`]: 'This policy has no versions.',
      'audit?words=nowhere': 'No matching events.',
      cluster: 'No elections in this period.',
      'certificates?state=Revoked': 'No matching certificates.',
    })) {
      await visit(page, address);
      await sees(page, text);
      await browser.check(page, `empty ${address}`);
    }
  });
  await page.context().close();

  page = await browser.openAs(admin, '', { meetsErrors: true });
  // A change would load the page again before the button does.
  await page.route('**/api/{changes,events}*', () => {});
  await page.reload();
  for (const { address, full, route, name } of pages) {
    await test(`${name}: without an answer it says so, and a new try brings the data`, async () => {
      const isRoute = (url) => url.pathname.startsWith(`/ui/api/${route}`);
      await page.route(isRoute, (request) => request.abort());
      await visit(page, address);
      await sees(page, 'The server cannot be reached.');
      await browser.check(page, `failing ${name}`);
      await page.unroute(isRoute);
      for (const again of await button(page, 'Try again').elementHandles()) await again.press('Enter');
      await page.getByRole('alert').first().waitFor({ state: 'detached' });
      await sees(page, full);
    });
  }
  await test('an error of the server stands with its reason and request id', async () => {
    await visit(page, 'audit?since=yesterday');
    await sees(page, 'use a date or timestamp such as');
    await sees(page, /^Request ID: [\da-f-]{36}$/);
  });
  await test('after an upgrade the page is loaded again', async () => {
    await visit(page, 'cluster');
    await page.reload();
    await sees(page, 'Members');
    // As a newer server answers: a page of another digest, and a file that needs what the loaded ones lack.
    await page.route(/\/ui\/$/, (route) => route.fulfill({ body: '<script src="./0123/app.js">' }), { times: 1 });
    await page.route(/audit\.js$/, (route) => route.fulfill({ contentType: 'text/javascript', body: "import { added } from '../lib/api.js';" }), { times: 1 });
    await visit(page, 'audit');
    await sees(page, 'Export as JSON Lines');
  });
  await page.context().close();

  page = await browser.openAs(nobody, '', { meetsErrors: true });
  await test('who has no rights is offered no pages for running the cluster', async () => {
    await settled(page);
    const offered = await page.getByRole('navigation', { name: 'Pages' }).getByRole('link').allTextContents();
    assert.deepEqual(offered, ['Overview', 'Secrets']);
  });
  for (const { address, without, name } of [...pages, { address: 'ldap-profile/corp', without: 'The profile corp does not exist', name: 'ldap-profile' }]) {
    await test(`${name}: without rights it says what is missing`, async () => {
      await visit(page, address);
      await sees(page, without);
      await browser.check(page, `refused ${name}`);
    });
  }
  await page.context().close();
}
