// Daily work with folders. Each counted task starts on the page of its folder, or on the Overview if it has none.

import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { account, admin, api, credentials, load, secretPath, until } from '../cluster.mjs';
import { button, heading, inBrowser, link, row, sees, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const read = (name, person) => api('GET', secretPath(name), undefined, person);
const store = (path, values, person) => api('POST', `/folders/${account}/${encodeURIComponent(path)}`, JSON.stringify({ values, overwrite: true }), person);
const file = (content, name = '.env') => ({ name, mimeType: 'text/plain', buffer: Buffer.from(content) });

const people = await load(`
- !user dana
- !user viewer
- !user lister
- !user fixer
- !user by-mouse
- !user by-keyboard
- !group mouse
- !group keyboard
- !grant {role: !group mouse, member: !user by-mouse}
- !grant {role: !group keyboard, member: !user by-keyboard}
- !variable shop/prod/DECLARED
- !permit {role: !user dana, privileges: [read, execute, update, create], resource: !folder lab/dev}
- !permit {role: !user viewer, privileges: [read, execute], resource: !folder shop}
- !permit {role: !user lister, privileges: [read], resource: !folder fix/open}
- !permit {role: !user fixer, privileges: [read, execute, update, create], resource: !folder fix}
`);
await store('shop/dev', { PORT: '80', TOKEN: 'dev-token', ONLY_mouse: 'm', ONLY_keyboard: 'k' });
await store('shop/prod', { PORT: '80', TOKEN: 'prod-token', DECLARED: 'd' });

async function downloaded(page, click) {
  const [download] = await Promise.all([page.waitForEvent('download'), click()]);
  return text(await download.createReadStream());
}

async function testTasks(browser) {
  const page = await browser.openAs(admin);
  for (const value of ['dev-token', 'prod-token', 'imported-token']) browser.confidential.add(value);

  await task('import a .env file into a folder', 4, async (user) => {
    const path = `*"${user.mode}": &`;
    await visit(page, `folder/${encodeURIComponent(path)}`);
    await user.click(link(page, 'Import'));
    await user.upload(button(page, 'Choose file'), file('# Comment\nTOKEN=imported-token\nKEY="a\nb"\nEMPTY=\nLogging:Level=1\n'));
    await sees(page, '4 keys, of which 4 are new.');
    await sees(page, /^Line 3: /);
    assert.equal(await page.getByText('imported-token').count(), 0);
    if (user.mode === 'mouse') await browser.check(page, 'import preview');
    await user.click(button(page, 'Import'));
    await sees(page, 'Imported 4 secrets.');
    assert.deepEqual(await Promise.all(['TOKEN', 'KEY', 'EMPTY', 'Logging:Level'].map((key) => read(`${path}/${key}`))), ['imported-token', 'a\nb', '', '1']);
  });
  const shared = await task('give a group write access to dev only', 4, async (user) => {
    await visit(page, 'folder/shop/dev');
    await user.click(button(page, 'Share folder'));
    await user.fill(page.getByLabel('User, host, group or layer'), user.mode);
    await user.select(page.getByLabel('Access level'), 'Read and write');
    await row(page, 'Access changes in root', /by-.*gains create.*shop\/dev\//).waitFor();
    await row(page, 'Folder access', /viewerReadshop\/Inherited/).waitFor();
    if (user.mode === 'mouse') await browser.check(page, 'share folder');
    await user.click(button(page, 'Share'));
    await sees(page, `Granted read and write access to group ${user.mode}.`);
    const member = people[`by-${user.mode}`];
    await store('shop/dev', { PORT: '80' }, member);
    await assert.rejects(read('shop/prod/TOKEN', member), /: 404/);
  });
  await task('add an application that reads prod, now and later', 6, async (user) => {
    await visit(page, 'overview');
    await user.click(link(page, 'Add application'));
    await user.fill(page.getByLabel('Name', { exact: true }), `app-${user.mode}`);
    await user.fill(page.getByLabel('Folders and secrets to read'), 'shop/prod');
    await user.check(page.getByRole('checkbox', { name: 'shop/prod/', exact: true }));
    await user.fill(page.getByLabel('Your password'), admin.key);
    await user.click(button(page, 'Add application'));
    const host = { login: `host/app-${user.mode}`, key: await page.getByRole('group', { name: 'API key', exact: true }).textContent() };
    credentials.add(host.key);
    await sees(page, 'conclave run --from shop/prod --');
    await store('shop/prod/later', { [user.mode]: 'later' });
    assert.deepEqual([await read('shop/prod/TOKEN', host), await read(`shop/prod/later/${user.mode}`, host)], ['prod-token', 'later']);
    await assert.rejects(read('shop/dev/TOKEN', host), /: 404/);
  });
  await task('see which keys prod lacks, and copy one from dev', 5, async (user) => {
    const key = `ONLY_${user.mode}`;
    await visit(page, 'folder/shop/dev');
    await user.click(link(page, 'Compare'));
    for (const cells of [`${key}\\s*SetMissing`, 'PORT\\s*Same\\s*Same', 'TOKENValue AValue B']) await row(page, 'Comparison', new RegExp(cells)).waitFor();
    if (user.mode === 'mouse') await browser.check(page, 'comparison');
    await user.click(button(page, `Copy from dev to prod: ${key}`));
    await row(page, 'Comparison', new RegExp(`${key}\\s*Same\\s*Same`)).waitFor();
    assert.equal(await read(`shop/prod/${key}`), user.mode[0]);
  });
  await task('export a folder', 2, async (user) => {
    await visit(page, 'folder/shop/dev');
    await user.click(button(page, 'Download'));
    assert.match(await downloaded(page, () => user.click(button(page, '.env file'))), /^TOKEN=.?dev-token.?$/m);
  });

  await test('a folder permit is named as the reason and in the history, and is revoked on its folder', { needs: shared }, async () => {
    await visit(page, 'secret/shop/dev/TOKEN');
    await row(page, 'Access', /by-mouseMember of group\smousePermit on folder\sshop\/dev\//).waitFor();
    await visit(page, 'identity/user/by-mouse');
    await row(page, 'Secrets', /TOKEN.*Permit on folder\sshop\/dev\//).waitFor();
    await visit(page, 'history');
    await row(page, 'Changes', /Granted .* on shop\/dev\/ to group.mouse/).waitFor();
    await visit(page, 'folder/shop/dev');
    await button(page, 'Share folder').click();
    await button(page, 'Revoke group mouse').click();
    await button(page, 'Revoke').click();
    await sees(page, 'Revoked the direct grant to group mouse.');
    await assert.rejects(read('shop/dev/TOKEN', people['by-mouse']), /: 404/);
    await visit(page, 'overview');
    await sees(page, /Revoked .* on shop\/dev\/ from group.mouse/);
  });
  await test('selected keys are copied, and deleted although a policy declares one', async () => {
    await visit(page, 'folder/shop/prod');
    for (const key of ['DECLARED', 'TOKEN']) await page.getByLabel(`Select ${key}`).check();
    await button(page, 'Copy to folder').click();
    await button(page, 'shop/dev/').click();
    await page.getByLabel('Overwrite 1 existing value').waitFor();
    await button(page, 'Copy').click();
    await sees(page, 'Copied 1 secret to shop/dev/; kept 1 existing value.');
    assert.deepEqual([await read('shop/dev/DECLARED'), await read('shop/dev/TOKEN')], ['d', 'dev-token']);
    await button(page, 'Undo').waitFor();
    await page.locator(':focus', { hasText: /^\s*Copied 1 secret/ }).waitFor();
    for (const key of ['DECLARED', 'TOKEN']) await page.getByLabel(`Select ${key}`).check();
    await button(page, 'Delete').click();
    await button(page.getByRole('dialog'), 'Delete').click();
    await sees(page, 'Deleted 2 secrets.');
    await button(page, 'Undo').waitFor();
    for (const key of ['DECLARED', 'TOKEN']) await assert.rejects(read(`shop/prod/${key}`), /: 404/);
  });
  await test('variables are expanded on request, and the filter finds a key that is not on the first page', async () => {
    await store('wide', Object.fromEntries(Array.from({ length: 1000 }, (_, at) => [`KEY_${at}`, 'x'])));
    await visit(page, 'import-secrets?under=wide');
    await page.getByLabel('Or paste the contents').fill('Z_HOST=db\nZ_URL=pg://$Z_HOST/a b');
    await page.getByLabel('Expand variables').check();
    await sees(page, /without braces was expanded/);
    await button(page, 'Import').click();
    await page.getByLabel('Filter keys').fill('z_u');
    await link(page, 'Z_URL').waitFor();
    await sees(page, '1 of 1,002 secrets');
    await button(page, 'Download').click();
    assert.match(await downloaded(page, () => button(page, 'Docker env file').click()), /^Z_URL=pg:\/\/db\/a b$/m);
  });
  await test('the policy editor previews a folder permit, and the application form says when its list is incomplete', async () => {
    await store('many', Object.fromEntries(Array.from({ length: 31 }, (_, at) => [`KEY_${at}`, 'x'])));
    await visit(page, 'policy/root');
    await page.locator('textarea:read-write').fill('- !permit {role: !user viewer, privileges: [read], resource: !folder many}');
    await button(page, 'Dry run').click();
    await row(page, 'Access changes', /viewergains readfolder\smany\//).waitFor();
    await button(page, 'Discard changes').click();
    await visit(page, 'new-application');
    await page.getByLabel('Folders and secrets to read').fill('many');
    await sees(page, 'Not all matches are listed.');
  });
  await page.context().close();
}

async function testImportErrors(browser) {
  await test('a bad file writes nothing, and values are overwritten only as previewed', async () => {
    await store('env', { A: 'old', SAME: 'same' });
    const page = await browser.openAs(admin, '#/import-secrets?under=env', { meetsErrors: true, viewport: { width: 390, height: 800 } });
    const paste = page.getByLabel('Or paste the contents');
    await paste.fill('B=1\nbroken');
    await sees(page, /Pasted text, line 2: /);
    assert.ok(await button(page, 'Import').isDisabled());
    await paste.fill('{"A": "new", "B": "2", "SAME": "same"}');
    await button(page, 'Import').click();
    await sees(page, 'Imported 1 secret; 1 unchanged; kept 1 existing value.');
    assert.deepEqual([await read('env/A'), await read('env/B')], ['old', '2']);

    await link(page, 'Import').click();
    await page.locator('[type=file]').setInputFiles(file('A: new\nC: mine\n', 'values.yml'));
    await page.getByLabel('Overwrite 1 existing value').check();
    await store('env', { C: 'theirs' });
    await button(page, 'Import').click();
    await page.getByLabel('Overwrite 2 existing values').waitFor();
    assert.deepEqual([await read('env/A'), await read('env/C')], ['old', 'theirs']);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
    await button(page, 'Import').click();
    await sees(page, 'Imported 2 secrets.');
    assert.deepEqual([await read('env/A'), await read('env/C')], ['new', 'mine']);
    await page.context().close();
  });
}

// These pages are opened without `meetsErrors`, so any refused request fails the run.
async function testDevelopers(browser) {
  const offered = async (page) => (await page.locator('.page-header .actions > *').allTextContents()).map((label) => label.trim());
  await test('a developer with write access to one empty folder finds it, and does all daily work there', async () => {
    const page = await browser.openAs(people.dana, '', { permissions: ['clipboard-read', 'clipboard-write'] });
    const fetches = () => browser.urls.filter((url) => url.includes('/ui/api/secrets/')).length;
    await link(page, 'lab/dev/').waitFor();
    for (const name of ['Secrets', 'lab', 'dev']) await link(page, name).click();
    await sees(page, 'No secrets in this folder.');
    assert.deepEqual(await offered(page), ['Import', 'Add secret']);

    const before = fetches();
    await button(page, 'Add secret').click();
    await page.getByLabel('Key', { exact: true }).fill('<b>KEY');
    await page.getByRole('textbox', { name: 'Value' }).fill('first é');
    await button(page, 'Add').click();
    await row(page, 'Keys', /KEY•+v1/).waitFor();
    assert.equal(fetches(), before);
    await button(page, 'Copy <b>KEY').click();
    await sees(page, 'Copied');
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), 'first é');
    await button(page, 'Show <b>KEY').click();
    await row(page, 'Keys', 'first é').waitFor();
    await browser.check(page, 'folder');
    await page.evaluate(() => document.dispatchEvent(new Event('visibilitychange')));
    await row(page, 'Keys', /KEY•+v1/).waitFor();

    await button(page, 'Edit <b>KEY').click();
    assert.equal(await page.getByLabel('Value of <b>KEY').inputValue(), 'first é');
    await page.getByLabel('Value of <b>KEY').fill('second');
    await button(page, 'Save').click();
    await row(page, 'Keys', /KEY•+v2/).waitFor();
    await button(page, 'Download').click();
    assert.deepEqual(JSON.parse(await downloaded(page, () => button(page, 'JSON file').click())), { '<b>KEY': 'second' });

    await page.getByLabel('Select all').check();
    await button(page, 'Delete').click();
    await button(page.getByRole('dialog'), 'Delete').click();
    await sees(page, 'No secrets in this folder.');
    await button(page, 'Undo').click();
    await button(page, 'Undo change').click();
    await link(page, '<b>KEY').waitFor();
    assert.equal(await read('lab/dev/<b>KEY', people.dana), 'second');

    await visit(page, 'new-secret');
    await page.getByLabel('Name', { exact: true }).fill('lab/prod/OTHER');
    await sees(page, 'You need write access to lab/prod/');
    await page.getByLabel('Name', { exact: true }).fill('lab/dev/OTHER');
    await button(page, 'Generate').click();
    await button(page, 'Create secret').click();
    await button(page, 'Delete secret').click();
    await page.getByLabel('to confirm').fill('lab/dev/OTHER');
    await page.route('**/api/folders/**', async (route) => {
      // The page checks its session once it has learned of the deletion. Only then does it get the response.
      const [response] = await Promise.all([route.fetch(), page.waitForResponse('**/ui/session')]);
      await route.fulfill({ response });
    }, { times: 1 });
    await button(page, 'Delete').click();
    await heading(page, 'lab/dev/').waitFor();
    await assert.rejects(read('lab/dev/OTHER'), /: 404/);
    await page.context().close();
  });
  await test('an open editor forgets the stored value when the session expires', async () => {
    const page = await browser.openAs(admin, '#/folder/shop/dev', { meetsErrors: true });
    await page.clock.install();
    await page.reload();
    await button(page, 'Edit TOKEN').click();
    assert.equal(await page.getByLabel('Value of TOKEN').inputValue(), 'dev-token');
    await page.context().setOffline(true);
    await until('the cover', () => page.clock.fastForward('16:00').then(() => page.getByRole('dialog', { name: 'Your session has expired' }).isVisible()));
    assert.deepEqual(await page.locator('main textarea').evaluateAll((areas) => areas.map((area) => area.value)), ['']);
    await page.context().close();
  });
  await test('a reader of a folder is offered no changes', async () => {
    const page = await browser.openAs(people.viewer, '#/folder/shop/dev');
    await button(page, 'Show values').click();
    await row(page, 'Keys', 'dev-token').waitFor();
    assert.deepEqual(await offered(page), ['Download']);
    assert.equal(await page.locator('main').locator('[type=checkbox], [aria-label^=Edit]').count(), 0);
    await link(page, 'Compare').click();
    await row(page, 'Comparison', 'Missing').waitFor();
    assert.equal(await page.getByRole('button', { name: /^Copy from/ }).count(), 0);
    await page.context().close();
  });
}

async function testCorrections(browser) {
  const page = await browser.openAs(people.fixer);
  const readAll = (path, keys) => Promise.all(keys.map((key) => read(`${path}/${key}`)));

  await task('roll back an import from the history', 3, async (user) => {
    const path = `fix/import-${user.mode}`;
    await store(path, { A: 'a', B: 'b' });
    await store(path, { A: 'wrong', B: 'wrong', DEBUG: '1' }, people.fixer);
    await visit(page, `folder/${path}`);
    await user.click(link(page, 'History'));
    await user.click(row(page, 'Changes', `${path}/DEBUG`).getByRole('button', { name: /^Undo/ }));
    for (const cells of ['ARestore earlier value', 'BRestore earlier value', 'DEBUGDelete']) await row(page, 'Secrets', `${path}/${cells}`).waitFor();
    if (user.mode === 'mouse') await browser.check(page, 'undo an import');
    await user.click(button(page, 'Undo change'));
    await page.locator(':focus', { hasText: /^\s*Change \d+ was undone/ }).waitFor();
    assert.deepEqual(await readAll(path, ['A', 'B']), ['a', 'b']);
    await assert.rejects(read(`${path}/DEBUG`), /: 404/);
  });
  await task('roll back an import right after it', 2, async (user) => {
    const path = `fix/again-${user.mode}`;
    await store(path, { A: 'a' });
    await visit(page, `import-secrets?under=${path}`);
    await page.getByLabel('Or paste the contents').fill('A=wrong');
    await page.getByLabel('Overwrite 1 existing value').check();
    await button(page, 'Import').click();
    await user.click(button(page, 'Undo'));
    await user.click(button(page, 'Undo change'));
    await row(page, 'Keys', /A•+v3/).waitFor();
    assert.equal(await read(`${path}/A`), 'a');
  });
  await task('rename a secret', 3, async (user) => {
    const path = `fix/rename-${user.mode}`;
    for (const value of ['first', 'second']) await store(path, { OLD: value });
    await visit(page, `folder/${path}`);
    await user.click(button(page, 'Rename OLD'));
    await user.fill(page.getByLabel('New ID'), user.mode === 'mouse' ? `${path}/NEW` : 'NEW');
    await sees(page, 'Nobody gains or loses access.');
    await user.click(button(page, 'Rename'));
    await row(page, 'Keys', /NEW•+v2/).waitFor();
    await page.locator(':focus', { hasText: /^\s*Renamed / }).waitFor();
    if (user.mode === 'mouse') await browser.check(page, 'renamed');
    assert.equal(await api('GET', `${secretPath(`${path}/NEW`)}?version=1`), 'first');
    await assert.rejects(read(`${path}/OLD`), /: 404/);
  });
  await task('delete a folder', 3, async (user) => {
    const path = `fix/gone-${user.mode}`;
    await store('fix', { [`gone-${user.mode}`]: 'namesake', [`gone-${user.mode}-2/A`]: 'neighbor' });
    await store(path, { A: 'a', 'sub/B': 'b' });
    await visit(page, `folder/${path}`);
    await user.click(button(page, 'Delete folder'));
    await sees(page.getByRole('dialog'), 'sub/B');
    assert.ok(await button(page, 'Delete').isDisabled());
    await store(path, { LATER: 'later' });
    await user.fill(page.getByLabel('to confirm'), path);
    if (user.mode === 'mouse') await browser.check(page, 'delete a folder');
    await user.click(button(page, 'Delete'));
    await page.locator(':focus', { hasText: /^\s*Deleted 2 secrets/ }).waitFor();
    for (const key of ['A', 'sub/B']) await assert.rejects(read(`${path}/${key}`), /: 404/);
    assert.deepEqual(await Promise.all([path, `${path}-2/A`, `${path}/LATER`].map((name) => read(name))), ['namesake', 'neighbor', 'later']);
    await button(page, 'Undo').click();
    await button(page, 'Undo change').click();
    await sees(page, 'was undone.');
    assert.deepEqual(await readAll(path, ['A', 'sub/B']), ['a', 'b']);
  });
  await test('"Select all" obeys the filter before the server has searched', async () => {
    await store('fix/filter', { TMP: '1', KEEP: '2' });
    await visit(page, 'folder/fix/filter');
    await page.route(/search=/, () => {});
    await page.getByLabel('Filter keys').fill('tmp');
    await page.getByLabel('Select all').check();
    await button(page, 'Delete').click();
    assert.deepEqual(await page.getByRole('dialog').getByRole('listitem').allTextContents(), ['TMP']);
  });
  await page.context().close();

  const owner = await browser.openAs(admin);
  const moved = await task('move a folder', 3, async (user) => {
    const [from, to] = [`fix/move-${user.mode}`, `fix/open/${user.mode}`];
    for (const value of ['first', 'second']) await store(from, { A: value, 'sub/B': 'b' });
    await visit(owner, `folder/${from}`);
    await user.click(button(owner, 'Move folder'));
    await user.fill(owner.getByLabel('New path'), to);
    await sees(owner, `This moves 2 secrets to ${to}/,`);
    await row(owner, 'Access changes', /listergains read/).waitFor();
    if (user.mode === 'mouse') await browser.check(owner, 'move a folder');
    await user.click(button(owner, 'Move'));
    await heading(owner, `${to}/`).waitFor();
    await sees(owner, 'Moved 2 secrets');
    assert.deepEqual(await readAll(to, ['A', 'sub/B']), ['second', 'b']);
    await assert.rejects(read(`${from}/A`), /: 404/);
  });
  await test('a move is undone where it ended, and the history names its keys', { needs: moved }, async () => {
    await button(owner, 'Undo').click();
    await button(owner, 'Undo change').click();
    await heading(owner, 'fix/move-keyboard/').waitFor();
    assert.deepEqual(await readAll('fix/move-keyboard', ['A', 'sub/B']), ['second', 'b']);
    await visit(owner, 'secret/fix/move-keyboard/A');
    await button(owner, 'Rename').click();
    await owner.getByLabel('New ID').fill('fix/other/');
    await button(owner.getByRole('dialog'), 'Rename').click();
    await sees(owner, 'Renamed fix/move-keyboard/A to fix/other/A.');
    await visit(owner, 'history');
    await row(owner, 'Changes', 'fix/move-mouse/').getByRole('button', { name: /^Change/ }).click();
    for (const key of ['A', 'sub/B']) await row(owner, 'Secrets', `fix/open/mouse/${key}MovedFrom fix/move-mouse/${key}`).waitFor();
    await browser.check(owner, 'details of a move');
  });
  await test('the renaming and the deletion of a top-level secret can be undone', async () => {
    await load('- !variable top');
    for (const [open, label, typed, submit] of [['Rename', 'New ID', 'renamed', 'Rename'], ['Delete secret', 'to confirm', 'top', 'Delete']]) {
      await visit(owner, 'secret/top');
      await button(owner, open).click();
      await owner.getByLabel(label).fill(typed);
      await button(owner.getByRole('dialog'), submit).click();
      await button(owner, 'Undo').click();
      await button(owner, 'Undo change').click();
      await sees(owner, 'was undone.');
      await link(owner, 'top').waitFor();
    }
  });
  await test('a folder with a declared secret is deleted by a load, and one that is too large is not deleted', async () => {
    await load('- !variable mixed/sub/DECLARED');
    await store('mixed', { A: 'a' });
    await visit(owner, 'folder/mixed');
    await button(owner, 'Delete folder').click();
    await owner.getByLabel('to confirm').fill('mixed/');
    await button(owner, 'Delete').click();
    await sees(owner, 'No secrets in this folder.');
    await button(owner, 'Undo').waitFor();
    await store('huge/a', Object.fromEntries(Array.from({ length: 1000 }, (_, at) => [`KEY_${at}`, 'x'])));
    await store('huge/b', { A: 'a' });
    await visit(owner, 'folder/huge');
    await button(owner, 'Delete folder').click();
    await sees(owner, 'huge/ contains more than 1,000 secrets.');
    await button(owner, 'Cancel').click();
    await owner.locator(':focus', { hasText: /^Delete folder$/ }).waitFor();
  });
  await test('a role that cannot read a value sees its versions', { needs: moved }, async () => {
    const lister = await browser.openAs(people.lister, '#/secret/fix/open/mouse/A');
    for (const version of ['Version 2 (current)', 'Version 1']) await row(lister, 'Versions', version).waitFor();
    assert.equal(await button(lister, 'Rename').count(), 0);
    await browser.check(lister, 'versions');
    await lister.context().close();
  });
  await owner.context().close();
}

async function testConflicts(browser) {
  const open = async (address) => browser.openAs(admin, address, { meetsErrors: true });
  await store('race', { URL: 'initial', KEY: 'initial', OLD: 'initial' });

  await test('the editor of a folder overwrites a concurrent change only on request', async () => {
    const page = await open('#/folder/race');
    await button(page, 'Edit URL').click();
    await page.getByLabel('Value of URL').waitFor();
    await store('race', { URL: 'theirs' });
    await row(page, 'Keys', 'v2').waitFor();
    await page.getByLabel('Value of URL').fill('');
    await button(page, 'Save').click();
    await sees(page, 'changed to version 2');
    assert.equal(await read('race/URL'), 'theirs');
    await button(page, 'Show values').click();
    await row(page, 'Keys', 'theirs').waitFor();
    await browser.check(page, 'conflict');

    await page.getByLabel('Overwrite version 2').check();
    await store('race', { URL: 'theirs again' });
    await button(page, 'Save').click();
    await page.getByLabel('Overwrite version 3').check();
    await button(page, 'Save').click();
    await sees(page, 'Saved URL.');
    assert.equal(await read('race/URL'), '');
    await page.context().close();
  });
  await test('a draft keeps its version when the user leaves the page and returns', async () => {
    const page = await open('#/secret/race/KEY');
    await page.getByLabel('New value').fill('mine');
    await visit(page, 'folder/race');
    await store('race', { KEY: 'theirs' });
    await visit(page, 'secret/race/KEY');
    await button(page, 'Save').click();
    await sees(page, 'changed to version 2');
    assert.equal(await read('race/KEY'), 'theirs');
    await page.getByLabel('Overwrite version 2').check();
    await button(page, 'Save').click();
    await sees(page, 'Value saved.');
    assert.equal(await read('race/KEY'), 'mine');
    await page.context().close();
  });
  await test('restoring a version does not overwrite a concurrent change', async () => {
    await store('race', { OLD: 'second' });
    const page = await open('#/secret/race/OLD?version=1');
    await button(page, 'Restore version 1').click();
    await store('race', { OLD: 'theirs' });
    await button(page, 'Restore').click();
    await sees(page, 'nothing was restored');
    assert.equal(await read('race/OLD'), 'theirs');
    await page.context().close();
  });
}

await inBrowser(testTasks, testImportErrors, testDevelopers, testCorrections, testConflicts);
