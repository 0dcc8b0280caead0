// Requests and rules that the pages and forms for secrets share.

import { get, part, send } from './api.js';
import { formError } from './form.js';
import { account } from './session.js';

/** @param {string} name */
const valuePath = (name) => `/secrets/${part(account.value)}/variable/${part(name)}`;

/** @param {string} name */
export const secretId = (name) => `${account.value}:variable:${name}`;

/** @param {string} name @param {number} version 0 for the current one */
export const readValue = async (name, version) => (await send(valuePath(name), { query: { version: version || undefined } })).arrayBuffer();

/** Returns the number of bytes if the value is not text. @param {string} name @param {number} version */
export async function readText(name, version) {
  const bytes = await readValue(name, version);
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return bytes.byteLength;
  }
}

/** Includes deleted and destroyed versions; 0 if there is none. @param {Resource} secret */
export const newestVersion = (secret) => secret.secrets?.at(-1)?.version ?? 0;

/** @param {string} name */
export const fetchVersion = async (name) => newestVersion(await get(`/resources/${part(account.value)}/variable/${part(name)}`));

/**
 * Returns false if `version` is no longer the current one. The server decides this atomically, and accepts a repeated request.
 * @param {string} name @param {number} version 0 for a secret without a value @param {string | BufferSource} body
 */
export const replaceValue = async (name, version, body) =>
  (await send(valuePath(name), { method: 'POST', body, query: { expected_version: version }, also: [409] })).ok;

/** Rejects what the server would reject, before anything is created. @param {SecretInput} input */
export function valueBody({ text, file }) {
  if (!(file ? new TextDecoder().decode(file.bytes) : text).trim()) throw formError('The value must not be empty or contain only whitespace.');
  return file?.bytes ?? text;
}

/** Whether the user has a privilege on a policy that contains the secret. @param {Resource} secret @param {string} privilege */
export const hasPolicyPrivilege = (secret, privilege) => Object.values(secret.policy_privileges ?? {}).flat().includes(privilege);
