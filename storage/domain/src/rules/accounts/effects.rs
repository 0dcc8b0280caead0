//! The writes that create and delete an account.

use crate::access::rbac::{accounts_resource, admin_role, root_policy};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::records::{Account, NewApiKey, Revision, SigningKey};
use crate::rules::policy::CascadingRemoval;
use crate::rules::writer::EffectWriter;
use crate::types::id::AccountName;

impl EffectWriter<'_> {
    pub(crate) fn account_created(
        &mut self,
        account: &AccountName,
        signing_key: &SigningKey,
        admin_key: &NewApiKey,
    ) {
        let record = Account {
            created_at: self.at,
            revision: Revision(self.index.0),
            signing_key: signing_key.clone(),
        };
        self.put(Row::Account(account.clone(), record));
        let admin = admin_role(account);
        for id in [&admin, &root_policy(account)] {
            self.role_added(id, None);
            self.put_resource(id, &admin, None, true);
        }
        self.api_key_set(&admin, admin_key, Some(&[]));
        if account.is_internal() {
            self.put_resource(&accounts_resource(), &admin, None, false);
        }
    }

    pub(crate) fn account_deleted(&mut self, account: &AccountName) {
        let records = self.state.resources(Some(account), None).map(|(id, _)| id);
        let within = records.chain(self.state.folders(account)).cloned();
        self.apply_removal(CascadingRemoval::collect(self.state, within, Some(account)));
        let issuers = self.state.issuers(account).map(|(key, _)| RowKey::Issuer(key.clone()));
        self.extend(issuers.chain(self.state.imported_keys(account)).map(Effect::Delete));
        self.write_ca(|writer| writer.delete_account(account));
        self.delete(RowKey::Account(account.clone()));
    }
}
