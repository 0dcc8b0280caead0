// Declares the webservices that control access to the audit log and the cluster status. A new account has neither.

import { go, link } from '../lib/address.js';
import { useAction } from '../lib/api.js';
import { loadHealth } from '../lib/health.js';
import { ChangeButton, PageHeader, Result } from '../lib/parts.js';
import { ChangePreview, usePolicyChange } from '../lib/policy-change.js';
import { look } from '../lib/session.js';
import { h, html } from '../lib/ui.js';

export function EnableMonitoring() {
  const change = usePolicyChange([{ op: 'declare', id: 'webservice:conjur/audit' }, { op: 'declare', id: 'webservice:conjur/cluster' }]);
  const action = useAction();
  async function enable() {
    await change.apply();
    // If this fails, the next refresh updates the menu.
    await look().catch(() => null);
    await loadHealth(true);
    go(link('overview'));
  }
  return html`${h(PageHeader, { title: 'Enable monitoring', crumbs: [['Overview', link('overview')]] })}
    <section class="form-layout">
      <div class="form">
        <p>The webservices <code>conjur/audit</code> and <code>conjur/cluster</code> control access to the Audit and Cluster pages.
          ${' '}This change creates both. To give other roles access, grant them the <code>read</code> privilege on these webservices.</p>
        ${change.isReady && h(ChangeButton, { action, text: 'Create webservices', isMain: true, onClick: () => action.run(enable) })}
        ${h(Result, { of: action })}
      </div>
      ${h(ChangePreview, { change })}
    </section>`;
}
