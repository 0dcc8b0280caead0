// Requests that the certificate pages share.

import { Refusal, get, part, useLoaded } from './api.js';
import { account, session } from './session.js';

/**
 * A resource with the user's privileges on it, unless it is hidden.
 * @param {string} kind @param {string} name @param {AbortSignal} signal @returns {Promise<Resource | undefined>}
 */
export async function findResource(kind, name, signal) {
  try {
    return await get(`/resources/${part(account.value)}/${kind}/${part(name)}`, { query: { details: 'true' }, signal });
  } catch (error) {
    if (error instanceof Refusal && error.isForRights) return undefined;
    throw error;
  }
}

/** @param {string} privilege @param {string} kind @param {string} name @param {AbortSignal} signal */
export const hasPrivilege = async (privilege, kind, name, signal) =>
  Boolean((await findResource(kind, name, signal))?.privileges?.includes(privilege));

/** @returns {import('./api.js').Loaded<{cas: Authority[], createsInRoot: boolean}>} */
export function useAuthorities() {
  return useLoaded('', async (signal) => {
    const { cas } = await get(`/ca/${part(account.value)}`, { signal });
    return { cas, createsInRoot: Boolean(session.value?.sees.root_policy) && (await hasPrivilege('create', 'policy', 'root', signal)) };
  }, ['certificates', 'policy']);
}
