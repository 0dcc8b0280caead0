// A user's own `conclave`, which has none of the administrator's credentials.

import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { account, firstUrl, folder, until } from './cluster.mjs';

const { CONCLAVE, CONJUR_CERT_FILE } = process.env;

export class CommandLine {
  constructor(url = firstUrl) {
    this.env = { HOME: mkdtempSync(join(folder, 'home-')), CONJUR_ACCOUNT: account, CONJUR_APPLIANCE_URL: url, CONJUR_CERT_FILE };
  }

  /** @param {string[]} args */
  run(...args) {
    return spawnSync(CONCLAVE, args, { env: this.env, encoding: 'utf8' });
  }

  savedKey() {
    return readFileSync(join(this.env.HOME, '.netrc'), 'utf8').match(/password\s+(\S+)/)?.[1];
  }

  /**
   * Runs `login --browser`, and returns its exit code.
   * @param {(url: string, confirmationCode: string) => Promise<void>} confirm does the user's part in the browser
   */
  async logIn(confirm) {
    const login = spawn(CONCLAVE, ['login', '--browser'], { env: this.env, stdio: ['ignore', 'ignore', 'pipe'], timeout: 120_000 });
    const closed = once(login, 'close');
    let output = '';
    login.stderr.on('data', (chunk) => (output += chunk));
    try {
      const printed = () => output.match(/(https:\S+)\s.* code (\w{8})\./s);
      await until('the login URL', () => printed() || login.exitCode !== null);
      assert.ok(printed(), output);
      await confirm(printed()[1], printed()[2]);
      return (await closed)[0];
    } finally {
      login.kill();
    }
  }
}
