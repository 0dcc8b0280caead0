// An approver decides about a request for temporary access, and its requester gives the access up.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { api, load, secretPath } from '../cluster.mjs';
import { CommandLine } from '../command_line.mjs';
import { button, inBrowser, row, sees, test, visit } from '../support.mjs';

const REASON = '<img src=x onerror=alert(1)> Incident';
const { eng, ann } = await load(`
- [!user eng, !user ann, !variable prod/key, !host deployer]
- !group {id: prod, annotations: {access/max-ttl: PT4H}}
- !permit {role: !user eng, privilege: request, resource: !group prod}
- !permit {role: !user ann, privilege: approve, resource: !group prod}
- !permit {role: !group prod, privileges: [read, execute], resource: !variable prod/key}
- !permit {role: !group prod, privilege: update, resource: !host deployer}`);
await api('POST', secretPath('prod/key'), 'value');
const read = () => api('GET', secretPath('prod/key'), undefined, eng);

await inBrowser(async (browser) => {
  const page = await browser.openAs(ann, '#/requests', { meetsErrors: true });
  const approved = await test('an approver sees a request arrive, reviews it and approves it, and --wait returns', async () => {
    await sees(page, 'No requests yet.');
    const env = { ...new CommandLine().env, CONJUR_AUTHN_LOGIN: eng.login, CONJUR_AUTHN_API_KEY: eng.key };
    const words = ['request', 'create', 'prod', '--ttl', '1h', '--reason', REASON, '--wait'];
    const waiting = spawn(process.env.CONCLAVE, words, { env, stdio: 'ignore', timeout: 120_000 });
    const closed = once(waiting, 'close');
    try {
      await row(page, 'Requests', 'pending').getByRole('link').click();
      for (const text of [REASON, 'prod/key', 'rotate the API keys of hosts']) await sees(page, text);
      await browser.check(page, 'request');
      assert.equal(waiting.exitCode, null);
      await button(page, 'Approve').click();
      await page.getByLabel('Your password').fill(ann.key);
      await button(page, 'Confirm').click();
      assert.equal((await closed)[0], 0);
    } finally {
      waiting.kill();
    }
    assert.equal(await read(), 'value');
  });

  await test('the requester ends the membership and asks again, which the approver denies', { needs: [approved] }, async () => {
    const own = await browser.openAs(eng, '#/requests');
    await row(own, 'Requests', 'active').getByRole('link').click();
    await button(own, 'End now').click();
    await sees(own, 'Closed by');
    await assert.rejects(read(), /404/);
    await visit(own, 'requests');
    await button(own, 'Request access').click();
    await own.getByLabel('Reason').fill('Again');
    await browser.check(own, 'new request');
    await button(own, 'Request').click();
    await button(own, 'Withdraw').waitFor();
    await sees(own, 'Can approve');
    await visit(page, 'overview');
    const count = page.getByRole('navigation', { name: 'Pages' }).getByTitle('Waiting for your approval');
    await count.getByText('1').waitFor();
    assert.equal(await own.getByTitle('Waiting for your approval').count(), 0);
    await browser.check(page, 'overview with a request');
    await page.getByRole('link', { name: '1 access request' }).click();
    await row(page, 'Requests', 'pending').getByRole('link').click();
    await button(page, 'Deny').click();
    await page.getByLabel('Reason').fill('<b>Use staging</b>');
    await button(page, 'Deny request').click();
    await count.waitFor({ state: 'detached' });
    await page.locator(':focus', { hasText: /^\s*The request was denied/ }).waitFor();
    for (const text of ['denied', '<b>Use staging</b>']) await sees(own, text);
  });
});
