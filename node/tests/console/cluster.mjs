// The cluster of `conclave dev` around a test: its nodes, and its API as the administrator, past the console.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

export const { CONJUR_ACCOUNT: account, CONJUR_APPLIANCE_URL: firstUrl, CONCLAVE_DEV_DIR: folder } = process.env;
export const admin = { login: process.env.CONJUR_AUTHN_LOGIN, key: process.env.CONJUR_AUTHN_API_KEY };
export const ca = readFileSync(process.env.CONJUR_CERT_FILE);
/** Keys and passwords, which no page may ever get. @type {Set<string>} */
export const credentials = new Set([admin.key]);

/** @returns {{name: string, role: string, part: string, pid: number, url: string, log: string}[]} */
export const nodes = () => JSON.parse(readFileSync(join(folder, 'nodes.json'), 'utf8'));

/** Returns what the condition gives once that is true; an error is not yet. @param {string} what @param {() => any} condition */
export async function until(what, condition, seconds = 60) {
  let cause;
  for (const end = Date.now() + seconds * 1000; Date.now() < end; await sleep(100)) {
    try {
      const found = await condition();
      if (found) return found;
    } catch (error) {
      cause = error;
    }
  }
  throw new Error(`${what}: not within ${seconds} s`, { cause });
}

/** @param {string} part `leader`, `standby` or `follower` */
export const nodeThatIs = (part) => until(`a ${part}`, () => nodes().find((node) => node.part === part));

/** @param {{name: string}} node */
export const makeLeader = ({ name }) =>
  until(`${name} as the leader`, () => {
    if (nodes().some((node) => node.name === name && node.part === 'leader')) return true;
    spawnSync(process.env.CONCLAVE, ['cluster', 'transfer-leader', name, '--config', join(folder, name, 'conclave.toml')]);
    return false;
  });

/** @param {string} method @param {string} url @param {string} [body] @param {Record<string, string>} [headers] */
export async function exchange(method, url, body, headers) {
  const answer = await new Promise((resolve, reject) => request(url, { method, headers, ca, agent: false }, resolve).on('error', reject).end(body));
  const content = await text(answer);
  assert.ok(answer.statusCode < 300, `${url}: ${answer.statusCode} ${content}`);
  return content;
}

/** @param {string} method @param {string} path @param {string} [body] */
export async function api(method, path, body, { login, key } = admin, url = firstUrl) {
  const token = await exchange('POST', `${url}/authn/${account}/${encodeURIComponent(login)}/authenticate`, key);
  return exchange(method, url + path, body, { Authorization: `Token token="${btoa(token)}"` });
}

/** Loads a policy; returns who can log in now, by login. @param {string} policy */
export async function load(policy, branch = 'root') {
  const { created_roles: roles } = JSON.parse(await api('PATCH', `/policies/${account}/policy/${branch}`, policy));
  const people = Object.values(roles).map(({ id, api_key: key }) => ({ login: id.replace(`${account}:user:`, '').replace(`${account}:host:`, 'host/'), key }));
  for (const { key } of people) credentials.add(key);
  return Object.fromEntries(people.map((person) => [person.login, person]));
}

/** @param {string} name */
export const secretPath = (name) => `/secrets/${account}/variable/${encodeURIComponent(name)}`;

/** @param {number} count */
export const certificatesIssued = (count) =>
  until('the declared certificates', async () => {
    const { certificates } = JSON.parse(await api('GET', `/certificates/${account}?state=Ready`));
    return certificates.filter((one) => one.policy).length === count;
  });
