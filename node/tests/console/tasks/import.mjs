// Importing a .env file.

import assert from 'node:assert/strict';
import { admin, api, load, secretPath } from '../cluster.mjs';
import { button, inBrowser, link, row, sees, test, visit } from '../support.mjs';
import { task } from '../task.mjs';

const read = (name) => api('GET', secretPath(name));
const file = (text) => ({ name: '.env', mimeType: 'text/plain', buffer: Buffer.from(text) });

await inBrowser(async (browser) => {
  const page = await browser.openAs(admin, '', { meetsErrors: true });
  const path = page.getByLabel('Path', { exact: true });
  const choose = (text) => page.locator('[type=file]').setInputFiles(file(text));
  const parse = (content) =>
    page.evaluate(async (bytes) => {
      const { parseDotenv } = await import(new URL('lib/dotenv.js', document.querySelector('script[type=module]').src));
      return parseDotenv(new Uint8Array(bytes));
    }, [...Buffer.from(content)]);
  browser.confidential.add('imported-token');

  await task('import a .env file', 5, async (user) => {
    await visit(page, 'overview');
    await user.click(link(page, 'Import .env file'));
    await user.fill(path, `*"${user.mode}": &`);
    await user.upload(button(page, 'Choose file'), file('# Comment\nTOKEN=imported-token\nKEY="a\nb"\nEMPTY=\n'));
    await row(page, 'Keys', /TOKEN.*Create/).waitFor();
    assert.equal(await page.getByText('imported-token').count(), 0);
    if (user.mode === 'mouse') await browser.check(page, 'import preview');
    await user.click(button(page, 'Import'));
    await sees(page, 'Imported 2 secrets');
    assert.equal(await read(`*"${user.mode}": &/TOKEN`), 'imported-token');
    assert.equal(await read(`*"${user.mode}": &/KEY`), 'a\nb');
  });
  await test('an interrupted import is resumed, and overwrites values only on request', async () => {
    await load('- !variable env/A');
    await api('POST', secretPath('env/A'), 'old');
    await visit(page, 'import-secrets?under=env');
    await choose('A=new\nB');
    await sees(page, 'Line 2: expected KEY=value.');
    assert.ok(await button(page, 'Import').isDisabled());
    await choose('A=new\nB=2\nC=3');
    await page.route(/env%2FC/, (route) => route.abort(), { times: 1 });
    await button(page, 'Import').click();
    await sees(page, 'stopped at env/C (3 of 3)');
    await page.setViewportSize({ width: 390, height: 800 });
    await browser.check(page, 'import interrupted');
    await button(page, 'Import').click();
    await sees(page, 'Existing values were kept for A.');
    assert.deepEqual([await read('env/A'), await read('env/B'), await read('env/C')], ['old', '2', '3']);

    await visit(page, 'import-secrets?under=env');
    await choose('A=new');
    await page.getByLabel('Overwrite existing values').check();
    await button(page, 'Import').click();
    await sees(page, 'Imported 1 secret');
    assert.equal(await read('env/A'), 'new');
  });
  await test('values are read as written, with a warning where parsers differ', async () => {
    for (const [content, value, warning = /^$/] of [
      ['\ufeffexport A = b==\r\n', 'b=='],
      [Buffer.from('\ufeffA=ä\r\n', 'utf16le'), 'ä'],
      ["A=' $b\\n#' # comment", ' $b\\n#'],
      ['A=1\rA=1', '1'],
      ['A="b\\n\\"\\\\n"', 'b\n"\\n', /escapes/],
      ['A="b\r\nB=c"', 'b\nB=c', /spans 2 lines/],
      ['A=b #c', 'b', /comment/],
      ['A=b#c', 'b#c', /part of the value/],
      ['A=${B}', '${B}', /not expanded/],
      ['A=“b”', '“b”', /typographic/],
      ['A=1 B=2', '1 B=2', /rest of the line/],
      ['A=b\u00a0c', 'b\u00a0c', /invisible/],
    ]) {
      const { entries, errors } = await parse(content);
      assert.deepEqual([errors, entries.map((entry) => [entry.key, entry.value])], [[], [['A', value]]]);
      assert.match(entries[0].warning ?? '', warning);
    }
  });
  await test('a file that cannot be read is rejected with the cause', async () => {
    for (const [content, error] of [
      ['', /no KEY=value lines/],
      [Buffer.from('A=ä', 'latin1'), /not valid UTF-8/],
      ['A="b\nB="c"', /Line 1: the closing quote/],
      ['A="1\n"\nA=2', /Line 3: .* line 1/],
      ['A: b', /Line 1: expected/],
    ]) {
      assert.match((await parse(content)).errors[0], error);
    }
  });
});
