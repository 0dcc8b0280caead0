// Adding an application, running its examples, rotating its API key, and retiring it. Requires curl, Go, and PyYAML in $PYTHON.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { admin, api, credentials, folder, load, secretPath } from '../cluster.mjs';
import { button, inBrowser, link, sees, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const PYTHON = process.env.PYTHON ?? 'python3';
const ODD = `'"\`$(id) \\ !x &y *z: #é%`;
const SECRET = `shop/odd ${ODD}\nline`;
const VALUE = 'value-for-the-application';

const { owner } = await load(`
- !user owner
- !policy {id: shop, owner: !user owner, body: [!variable ${JSON.stringify(SECRET.slice('shop/'.length))}, !variable other]}`);
await api('POST', secretPath(SECRET), VALUE);
await api('POST', secretPath('shop/other'), VALUE);

const block = (page, name) => page.getByRole('group', { name, exact: true }).textContent();
const fetchSecret = (host, name = SECRET) => api('GET', secretPath(name), undefined, host);

async function shownKey(page) {
  const key = await block(page, 'API key');
  credentials.add(key);
  return key;
}

await inBrowser(async (browser) => {
  let page = await browser.openAs(admin);
  let host;
  const added = await task('add an application', 7, async (user) => {
    await visit(page, 'overview');
    await user.click(link(page, 'Add application'));
    await user.fill(page.getByLabel('Name', { exact: true }), `${user.mode} ${ODD}`);
    await user.fill(page.getByLabel('Folders and secrets to read'), 'odd');
    await user.check(page.getByRole('checkbox', { name: 'shop/odd' }));
    await user.fill(page.getByLabel('Your password'), admin.key);
    await user.click(button(page, 'Add application'));
    host = { login: `host/${user.mode} ${ODD}`, key: await shownKey(page) };
    assert.equal(await fetchSecret(host), VALUE);
    await assert.rejects(fetchSecret(host, 'shop/other'), /: 404/);
  });

  await test('every example fetches the secret', { needs: added }, async () => {
    await browser.check(page, 'application added');
    const cwd = mkdtempSync(join(folder, 'examples-'));
    const env = { ...process.env, CONJUR_AUTHN_API_KEY: host.key };
    const run = (program, ...args) => execFileSync(program, args, { cwd, env, encoding: 'utf8' });
    async function save(language, file) {
      await button(page, language).click();
      writeFileSync(join(cwd, file), await block(page, `${language} example`));
      return file;
    }
    const [ca] = await Promise.all([page.waitForEvent('download'), button(page, 'Download conclave-ca.pem').click()]);
    await ca.saveAs(join(cwd, ca.suggestedFilename()));
    writeFileSync(join(cwd, 'your-app'), '#!/bin/sh\nenv', { mode: 0o755 });
    env.PATH = `${dirname(process.env.CONCLAVE)}:${env.PATH}`;
    assert.match(run('sh', await save('conclave run', 'run.sh')), new RegExp(`^ODD_\\w+_LINE=${VALUE}$`, 'm'));
    assert.equal(run('sh', await save('curl', 'example.sh')), VALUE);
    assert.equal(run(PYTHON, await save('Python', 'example.py')), VALUE);
    assert.equal(run('go', 'run', await save('Go', 'example.go')), VALUE);

    const toJson = 'import json, sys, yaml; print(json.dumps(yaml.safe_load(open(sys.argv[1]))))';
    const pod = JSON.parse(run(PYTHON, '-c', toJson, await save('Kubernetes', 'pod.yaml')));
    assert.equal(pod.metadata.name, 'app-keyboard-id-x-y-z');
    const [container] = pod.spec.initContainers;
    for (const { name, value } of container.env) env[name] ??= value;
    rmSync(join(cwd, ca.suggestedFilename()));
    run(...container.command);
    assert.equal(readFileSync(join(cwd, 'value'), 'utf8'), VALUE);
  });

  await task('rotate an API key', 4, async (user) => {
    await visit(page, `identity/${encodeURIComponent(host.login)}`);
    await user.click(button(page, 'Rotate API key'));
    await user.fill(page.getByLabel('Your password'), admin.key);
    await user.click(button(page, 'Rotate'));
    const key = await shownKey(page);
    await assert.rejects(fetchSecret(host), /: 401/);
    host.key = key;
    assert.equal(await fetchSecret(host), VALUE);
    if (user.mode === 'mouse') await browser.check(page, 'rotated key');
    await user.click(button(page, 'Done'));
  }, added);

  await task('retire an application', 3, async (user) => {
    const name = host.login.slice('host/'.length);
    await page.context().close();
    // The undo restores a credential, so the server first refuses it and asks for the password.
    page = await browser.openAs(admin, '#/identities/host', { meetsErrors: true });
    await user.click(link(page, name));
    await user.click(button(page, 'Delete application'));
    await sees(page, 'Deletes');
    if (user.mode === 'mouse') await browser.check(page, 'delete application');
    await user.click(button(page, 'Delete'));
    await sees(page, `Deleted application ${name}.`);
    await assert.rejects(fetchSecret(host), /: 401/);
    assert.equal(await fetchSecret(admin), VALUE);

    await button(page, 'Undo').click();
    await button(page, 'Undo change').click();
    await page.getByLabel('Your password').fill(admin.key);
    await page.keyboard.press('Enter');
    await page.locator(':focus', { hasText: /^\s*Change \d+ was undone/ }).waitFor();
    assert.equal(await fetchSecret(host), VALUE);
  }, added);

  await test('an application that owns a secret is deleted only after its name is typed', async () => {
    await load('[!host keeper, !variable {id: kept, owner: !host keeper}]');
    await visit(page, 'identity/host/keeper');
    await button(page, 'Delete application').click();
    await sees(page, 'This also deletes 1 resource');
    assert.ok(await button(page, 'Delete').isDisabled());
    await page.getByLabel('to confirm').fill('keeper');
    await button(page, 'Delete').click();
    await sees(page, "of policy 'root' declares");
    await sees(page, 'Deleted application keeper.');
  });
  await page.context().close();

  await test('a branch owner recovers from a wrong password and a lost response', async () => {
    page = await browser.openAs(owner, '#/new-application?secret=shop/other', { meetsErrors: true });
    await page.getByLabel('Name', { exact: true }).fill('web');
    await page.getByLabel('Your password').fill('wrong');
    await button(page, 'Add application').click();
    await sees(page, 'Incorrect password.');
    await browser.check(page, 'application refused');
    await visit(page, 'new-application?secret=shop/other');
    await page.route(/policy\/shop$/, async (route) => {
      await load(route.request().postData(), 'shop');
      await route.abort();
    });
    await page.getByLabel('Your password').fill(owner.key);
    await button(page, 'Add application').click();
    await sees(page, 'may or may not have been applied');
    await link(page.getByRole('alert'), 'shop/web').click();
    await button(page, 'Rotate API key').click();
    await page.getByLabel('Your password').fill(owner.key);
    await button(page, 'Rotate').click();
    assert.equal(await fetchSecret({ login: 'host/shop/web', key: await shownKey(page) }, 'shop/other'), VALUE);
    await button(page, 'Done').click();
    await page.setViewportSize({ width: 390, height: 800 });
    await browser.check(page, 'host narrow');
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
  });
});
