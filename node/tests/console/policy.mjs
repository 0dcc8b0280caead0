// The editor of policies, by keyboard alone: errors, dry runs, loads, and somebody else who loads meanwhile.

import assert from 'node:assert/strict';
import { api, load } from './cluster.mjs';
import { button, enter, link, row, sees, tabTo, test, visit } from './support.mjs';

export async function testPolicy(browser, { admin, account, id }) {
  const page = await browser.openAs(admin, '#/policies', { meetsErrors: true });
  const field = page.getByLabel('Policy text');
  /** @param {string} text */
  async function dryRun(text) {
    await page.locator('textarea:read-write').waitFor();
    const keys = await tabTo(field);
    await keys.press('Control+A');
    await keys.insertText(text);
    await enter(button(page, 'Dry run'));
  }
  const exists = (path) => api('GET', `/resources/${account}/${path}`).then(() => true, () => false);

  const opened = await test('an error stands at its line', async () => {
    await enter(link(page, id));
    await dryRun('- !host a\n- !nonsense b\n');
    await enter(button(page, 'Go to line 2'));
    assert.equal(await field.evaluate((area) => area.value.slice(area.selectionStart, area.selectionEnd)), '- !nonsense b');
    assert.equal(await button(page, 'Apply').count(), 0);
    await browser.check(page, 'policy with an error');
  });
  const previewed = await test('a dry run tells who gains and who loses access, and changes nothing', { needs: [opened] }, async () => {
    await (await tabTo(page.getByLabel('Load mode'))).press('ArrowDown');
    await dryRun('- !host new\n- !grant {role: !group web/consumers, member: !host new}\n- !delete {record: !group "<u>team"}\n');
    await row(page, 'Access changes', `host ${id}/newgains execute, read3 secrets in ${id}/web/`).locator('summary').press('Enter');
    await link(page, `${id}/web/tls.key`).waitFor();
    await row(page, 'Access changes', `user reader@${id}loses readvariable ${id}/password`).waitFor();
    assert.ok(!(await exists(`host/${id}/new`)));
    await browser.check(page, 'dry run');
  });
  const loaded = await test('the load makes a version, and shows no API key', { needs: [previewed] }, async () => {
    await enter(button(page, 'Apply'));
    await enter(page.getByLabel('to confirm'), id);
    await sees(page, 'Applied as version 1. To get an API key');
    assert.ok(await exists(`host/${id}/new`));
    await link(page, 'Version 1').waitFor();
  });
  const drafted = await test('a draft outlives a look at another page; after a load by another, both texts are shown', { needs: [loaded] }, async () => {
    await dryRun('- !delete {record: !host new}');
    await sees(page, 'select the Update load mode');
    await (await tabTo(page.getByLabel('Load mode'))).press('ArrowDown');
    await visit(page, `policy/${id}`);
    assert.equal(await field.inputValue(), '- !delete {record: !host new}');
    await load('- !variable other', id);
    const both = page.getByRole('region', { name: 'Conflicting changes' });
    assert.equal(await both.locator('del').textContent(), '-- !variable other\n');
    assert.equal(await both.locator('ins').textContent(), '+- !delete {record: !host new}\n');
    await browser.check(page, 'loaded by another');
  });
  const deleted = await test('a load that deletes wants the name typed', { needs: [drafted] }, async () => {
    await enter(button(page, 'Continue with my draft'));
    await enter(button(page, 'Dry run'));
    await enter(button(page, 'Apply'));
    await page.getByRole('dialog', { name: 'Delete 1 resource?' }).waitFor();
    await browser.check(page, 'confirmation');
    assert.ok(await exists(`host/${id}/new`));
    await enter(page.getByLabel('to confirm'), id);
    await link(page, 'Version 3').waitFor();
    assert.ok(!(await exists(`host/${id}/new`)));
  });
  await test('a text that would give more than its dry run showed is not loaded', { needs: [deleted] }, async () => {
    await dryRun('- !host late\n- !grant {role: !group web/consumers, member: !host late}\n');
    await button(page, 'Apply').waitFor();
    await load(`- !permit {role: !group ${id}/web/consumers, privileges: [update], resource: !variable ${id}/other}`);
    await enter(button(page, 'Apply'));
    await sees(page, 'The policy was not applied');
    await row(page, 'Access changes', `host ${id}/lategains updatevariable ${id}/other`).waitFor();
    assert.ok(!(await exists(`host/${id}/late`)));
  });
  await test('versions are compared, and all loads are shown as one text', { needs: [deleted] }, async () => {
    await enter(link(page, 'Version 2'));
    await page.getByRole('region', { name: 'Differences' }).locator('ins', { hasText: '!variable other' }).waitFor();
    await enter(button(page, 'Show effective policy'));
    await page.getByRole('group', { name: 'effective policy' }).getByText('number-120').waitFor();
  });
  await page.context().close();
}
