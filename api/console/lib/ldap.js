// What the LDAP wizard shares with the pages that link to it.

import { link } from './address.js';
import { get, part, useLoaded } from './api.js';
import { Icon, annotation } from './parts.js';
import { account, session } from './session.js';
import { h, html } from './ui.js';

export const SCHEDULES = new Map([['PT15M', 'Every 15 minutes'], ['PT1H', 'Every hour'], ['P1D', 'Every day'], ['', 'Manual']]);

/** Marks a profile that the wizard may overwrite. */
export const SETUP_ANNOTATION = 'console/setup';

/** @param {Resource} profile */
export const isIncomplete = (profile) => annotation(profile, SETUP_ANNOTATION) === 'incomplete';

export const useCanSetUp = () =>
  useLoaded('', async (signal) => {
    // The root policy of a new account cannot be fetched before its first load.
    if (session.value?.login === 'admin') return true;
    if (!session.value?.sees.root_policy) return false;
    /** @type {Resource} */
    const root = await get(`/resources/${part(account.value)}/policy/root`, { query: { details: 'true' }, signal });
    return ['create', 'update'].every((privilege) => root.privileges?.includes(privilege));
  });

export const SetupLink = () => html`<a class="button main" href=${link('ldap-setup')}>${h(Icon, { name: 'plus' })}Set up LDAP</a>`;
