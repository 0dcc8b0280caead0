// Log-in by password, what happens when a session ends, and log-out.

import assert from 'node:assert/strict';
import { call, heading, logIn, settled, test } from './support.mjs';

export async function testLogIn(browser, { admin }) {
  const page = await browser.open('#/secrets?search=nothing', { meetsErrors: true });
  await heading(page, 'Log in').waitFor();
  await test('a wrong password is refused, and the name stays', async () => {
    await browser.check(page, 'log-in');
    browser.confidential.add('wrong-password');
    await logIn(page, admin.login, 'wrong-password');
    await page.getByText('Incorrect username or password.').waitFor();
    assert.equal(await page.getByLabel('Username').inputValue(), admin.login);
    assert.equal(await page.getByLabel(/^Password/).inputValue(), '');
  });
  const loggedIn = await test('the right one opens the page of the address', async () => {
    await logIn(page, admin.login, admin.key);
    await heading(page, 'Secrets').waitFor();
    await page.getByText('Results for “nothing”').waitFor();
  });
  await test('another tab is logged in already', { needs: [loggedIn] }, async () => {
    const tab = await page.context().newPage();
    await tab.goto(`${browser.base}#/overview`);
    await heading(tab, 'Overview').waitFor();
    await tab.close();
  });
  await page.context().close();

  await test('a node that can log nobody in says why, and a new try works', async () => {
    const context = await browser.chromium.newContext({ ignoreHTTPSErrors: true });
    const tab = await context.newPage();
    await tab.route('**/ui/session', (route) => route.fulfill({ status: 503, json: { error: { code: 'x', message: 'This node is sealed.' } } }));
    await tab.goto(browser.base);
    await tab.getByText('This node is sealed.').waitFor();
    await tab.unroute('**/ui/session');
    await tab.getByRole('button', { name: 'Try again' }).click();
    await tab.getByLabel('Username').waitFor();
    await context.close();
  });
}

/** Tests how sessions end. */
export async function testSession(browser, { admin, id }) {
  const page = await browser.openAs(admin, `#/secret/${id}/unset`, { meetsErrors: true });
  // The tests say which request finds the session ended.
  await page.route('**/api/{changes,events}*', () => {});
  await page.reload();
  const field = page.getByLabel('New value (whitespace is kept)');
  await field.waitFor();
  await test('a session that has ended covers the page; after log-in in place the form is still there', async () => {
    await field.fill('typed before the end');
    await settled(page);
    await page.context().clearCookies();
    await page.getByRole('button', { name: 'Save', exact: true }).click();
    const cover = page.getByRole('dialog', { name: 'Your session has expired' });
    await cover.waitFor();
    await page.keyboard.press('Escape');
    await page.keyboard.press('Escape');
    assert.ok(await cover.isVisible());
    await browser.check(page, 'session-ended');
    await cover.getByLabel(/^Password/).fill(admin.key);
    await page.keyboard.press('Enter');
    await cover.waitFor({ state: 'detached' });
    assert.equal(await field.inputValue(), 'typed before the end');
    await page.getByText('so nothing was changed').waitFor();
    assert.equal(await page.evaluate(() => document.activeElement?.textContent), 'Save');
  });
  await test('a log-in in another tab uncovers this one', async () => {
    await page.context().clearCookies();
    await page.getByRole('link', { name: 'Certificates' }).click();
    const cover = page.getByRole('dialog', { name: 'Your session has expired' });
    await cover.waitFor();
    const tab = await page.context().newPage();
    await tab.goto(browser.base);
    await logIn(tab, admin.login, admin.key);
    await heading(tab, 'Overview').waitFor();
    await tab.close();
    await page.evaluate(() => dispatchEvent(new Event('focus')));
    await cover.waitFor({ state: 'detached' });
    await page.getByRole('region', { name: 'Certificates' }).waitFor();
  });
  await test('a log-out that does not reach the server says so', async () => {
    await page.route('**/ui/session', (route) => route.abort());
    await page.getByRole('button', { name: 'Log out' }).click();
    await page.getByRole('dialog').getByText('You are still logged in').waitFor();
    await browser.check(page, 'not-logged-out');
    await page.keyboard.press('Escape');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await page.unroute('**/ui/session');
  });
  await test('after log-out the page is gone, and so are the rights', async () => {
    // Other pages have fields with the same names, so wait until this one is loaded anew.
    await Promise.all([page.waitForEvent('load'), page.getByRole('button', { name: 'Log out' }).click()]);
    await page.getByLabel('Password').waitFor();
    await assert.rejects(call(page, 'GET', 'whoami'), /401/);
    await page.context().close();
  });
  await test('two minutes before the end the page asks, and a key press keeps the session', async () => {
    const own = await browser.open();
    await own.clock.install();
    await own.route('**/api/{changes,events}*', () => {});
    await own.reload();
    await logIn(own, admin.login, admin.key);
    await heading(own, 'Overview').waitFor();
    let ends_in = 90;
    await own.route('**/ui/session', async (route) => {
      const answer = await route.fetch();
      await route.fulfill({ response: answer, json: { ...(await answer.json()), ends_in } });
    });
    await own.clock.fastForward('08:00:00');
    await own.getByRole('dialog', { name: 'Your session expires soon' }).waitFor();
    ends_in = 900;
    await own.keyboard.press('Enter');
    await own.getByRole('dialog').waitFor({ state: 'detached' });
    // Eight hours are over: use does not help, and the page does not insist.
    ends_in = 60;
    await own.clock.fastForward('08:00:00');
    await own.getByRole('button', { name: 'Stay logged in' }).click();
    await own.getByRole('dialog').waitFor({ state: 'detached' });
    await own.clock.runFor(20_000);
    assert.equal(await own.getByRole('dialog').count(), 0);
    await own.context().close();
  });
}
