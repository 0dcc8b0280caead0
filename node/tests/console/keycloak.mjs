// Single sign-on at Keycloak, which clients/keycloak.py starts. Arguments: a user's `sub` claim, name and password.

import { testSingleSignOn } from './single_sign_on.mjs';
import { button, inBrowser } from './support.mjs';

const [subject, username, password] = process.argv.slice(2);

await inBrowser((browser) =>
  testSingleSignOn(browser, subject, async (page) => {
    await page.getByLabel('Username or email').fill(username);
    await page.getByLabel('Password', { exact: true }).fill(password);
    await button(page, 'Sign In').click();
  }),
);
