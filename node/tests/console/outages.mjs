// The console while nodes are killed, in a cluster of three voters and a follower. `conclave dev` starts them again.

import assert from 'node:assert/strict';
import { renameSync } from 'node:fs';
import { admin, api, folder, makeLeader, nodeThatIs, nodes, secretPath, until } from './cluster.mjs';
import { CommandLine } from './command_line.mjs';
import { button, heading, inBrowser, logIn, row, sees, settled, test, visit } from './support.mjs';

/** Kills a node, and keeps it down until the result is called. @param {{name: string, pid: number}} node */
function kill({ name, pid }) {
  const config = `${folder}/${name}/conclave.toml`;
  renameSync(config, `${config}.away`);
  process.kill(pid, 'SIGKILL');
  return () => renameSync(`${config}.away`, config);
}

await inBrowser(async (browser) => {
  const voters = nodes().filter((node) => node.role === 'voter').map((node) => `${node.url}/ui/api/`);
  const openAt = (node, address) => browser.openAs(admin, address, { base: `${node.url}/ui/`, meetsErrors: true, alsoCalls: node.role === 'voter' ? [] : voters });
  const [first, standby, follower] = [await nodeThatIs('leader'), await nodeThatIs('standby'), await nodeThatIs('follower')];
  const [value, policy] = ['typed before the leader died', '- !variable typed-before'];
  browser.confidential.add(value);
  const atLeader = await openAt(first, '#/secret/app/db/url');
  const atStandby = await openAt(standby, '#/policy/app');
  const atFollower = await openAt(follower, '#/cluster');
  await atLeader.getByLabel('New value').fill(value);
  await atStandby.getByLabel('Policy text').fill(policy);
  await settled(atLeader);
  // A busy machine may have had an election meanwhile.
  await until('the leader on the page', () => makeLeader(first).then(() => row(atFollower, 'Members', new RegExp(`${first.name}.*leaderhealthy`)).isVisible()));
  const restart = kill(first);

  await test('the page of the cluster shows the election, and the silent member with when it was last heard', async () => {
    await row(atFollower, 'Members', new RegExp(`${first.name}.*unreachablelast contact`)).waitFor();
    await row(atFollower, 'Elections', new RegExp(`(?!${first.name})n\\d`)).waitFor();
    assert.ok((await atFollower.locator('svg .election').count()) >= 4);
    await atFollower.getByRole('link', { name: 'Warning' }).waitFor();
    await atFollower.getByRole('list', { name: 'Standbys' }).getByText(`${first.name}unreachable`).waitFor();
    await sees(atFollower, new RegExp(`Leader: (?!${first.name}).*, elected`));
    await browser.check(atFollower, 'silent member');
    await visit(atFollower, 'overview');
    await sees(atFollower, `Member ${first.name} is not running`);
  });
  const policyLoaded = await test('a text typed at a standby is loaded by the next leader', async () => {
    assert.equal(await atStandby.getByLabel('Policy text').inputValue(), policy);
    await button(atStandby, 'Dry run').click();
    await button(atStandby, 'Apply').click();
    await sees(atStandby, 'Applied as version 1.');
    await atStandby.context().close();
  });
  const valueSet = await test('a value typed at the killed leader stays in its form, and is set when that node is back', async () => {
    await button(atLeader, 'Save').click();
    await sees(atLeader, 'The change may or may not have been applied.');
    await sees(atLeader, 'Unreachable');
    await sees(atLeader, 'This page may be out of date');
    await browser.check(atLeader, 'node gone');
    restart();
    await sees(atLeader, 'Healthy');
    assert.equal(await atLeader.getByLabel('New value').inputValue(), value);
    await button(atLeader, 'Save').click();
    await sees(atLeader, 'Value saved.');
    await until('the value at the follower', () => api('GET', secretPath('app/db/url'), undefined, admin, follower.url).catch(() => ''));
  });
  const sessionCopied = await test('the session counts at another node; a page at a follower sends its change to the leader', async () => {
    await visit(atFollower, 'secret/app/db/url');
    await atFollower.context().addCookies(await atLeader.context().cookies());
    await atFollower.reload();
    await atFollower.getByLabel('New value').fill(`${value} again`);
    const saved = atFollower.waitForResponse((response) => response.status() === 201);
    await button(atFollower, 'Save').click();
    assert.ok(!(await saved).url().startsWith(follower.url));
    await sees(atFollower, 'Value saved.');
    await atFollower.locator('option', { hasText: 'Version 2' }).waitFor({ state: 'attached' });
    await api('POST', secretPath('app/db/url'), value);
    await until('the first value at the follower', async () => (await api('GET', secretPath('app/db/url'), undefined, admin, follower.url)) === value);
    await browser.check(atFollower, 'follower');
  });
  await test('a log-out ends a copy of the cookie on another node', { needs: [valueSet, sessionCopied] }, async () => {
    await button(atLeader, 'Log out').click();
    await heading(atLeader, 'Log in').waitFor();
    await atFollower.getByRole('dialog', { name: 'Your session has expired' }).waitFor();
    await Promise.all([atLeader, atFollower].map((page) => page.context().close()));
  });

  let page;
  const votersDown = await test('with every voter down, a follower logs in, shows secrets and every page, and says what is wrong', { needs: [policyLoaded, valueSet] }, async () => {
    await until('all voters', () => nodes().every((node) => node.pid));
    nodes().filter((node) => node.role === 'voter').forEach(kill);
    page = await openAt(follower, '#/secret/app/db/url');
    await button(page, 'Show').click();
    await sees(page, value);
    for (const [address, text] of Object.entries({
      cluster: 'The cluster has no reachable leader.',
      overview: /Critical.*The cluster has no leader/s,
      certificates: 'cluster-ca',
      audit: 'Export as JSON Lines',
      identities: 'alice',
      'policy/app': policy,
    })) {
      await visit(page, address);
      await sees(page, text);
      await sees(page, 'This node has no contact with a leader.');
      await browser.check(page, `no voters ${address}`);
    }
  });
  await test('with every voter down, login --browser works at a follower, and logout does not claim a revocation', { needs: [votersDown] }, async () => {
    const terminal = new CommandLine(follower.url);
    const exitCode = await terminal.logIn(async (url) => {
      const tab = await browser.open(new URL(url).hash, { base: `${follower.url}/ui/`, meetsErrors: true });
      await logIn(tab, admin.login, admin.key);
      await button(tab, 'Allow').click();
    });
    assert.equal(exitCode, 0);
    assert.match(terminal.savedKey(), /^session\./);
    assert.notEqual(terminal.run('logout').status, 0);
    assert.equal(terminal.run('secret', 'get', 'app/db/url').stdout.trim(), value);
  });
  await test('a log-out without a leader removes the cookie, and says that it could not be recorded', { needs: [votersDown] }, async () => {
    await button(page, 'Log out').click();
    await sees(page, 'The session could not be revoked');
    assert.deepEqual(await page.context().cookies(), []);
  });
});
