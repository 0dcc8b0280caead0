// Data that the pages and forms about identities share.

import { Refusal, get, part, useLoaded } from './api.js';
import { HEADERS, ROOT, account, ended } from './session.js';

/** @returns {import('./api.js').Loaded<{groups: string[], ca_certificates: string}>} */
export const useSessionDetails = () => useLoaded('', loadDetails);

/** @param {AbortSignal} signal @returns {Promise<any>} */
async function loadDetails(signal) {
  const response = await fetch(`${ROOT}session?details`, { headers: HEADERS, signal }).catch(() => null);
  if (!response?.ok) throw new Refusal(response?.status ?? 0, 'unreachable', 'The server is unavailable.', '');
  const { role, details } = await response.json();
  return role ? details : ended().then(() => loadDetails(signal));
}

/** The user's privileges on a policy. @param {string} name @param {AbortSignal} signal @returns {Promise<string[]>} */
export async function policyPrivileges(name, signal) {
  const policy = await get(`/resources/${part(account.value)}/policy/${part(name)}`, { query: { details: 'true' }, also: [404], signal });
  return policy.privileges ?? [];
}
