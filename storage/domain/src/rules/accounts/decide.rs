//! Decides the creation and deletion of accounts.

use crate::access::rbac::{accounts_resource, admin_role, is_allowed};
use crate::model::command::Actor;
use crate::model::event::Event;
use crate::model::outcome::{Outcome, Rejection};
use crate::model::records::{NewApiKey, SigningKey};
use crate::rules::context::{
    Decision, DecisionContext, already_exists, forbidden, not_found, single_event,
};
use crate::types::id::AccountName;

impl DecisionContext<'_> {
    pub(crate) fn create_account(
        &self,
        account: &AccountName,
        signing_key: &SigningKey,
        admin_key: &NewApiKey,
    ) -> Decision {
        self.authorize_on_accounts("execute")?;
        if self.state.account(account).is_some() {
            return Err(already_exists("account", account));
        }
        if self.state.account_by_key_id(&signing_key.id).is_some() {
            return Err(already_exists("signing key", &signing_key.id));
        }
        let mut events = vec![Event::AccountCreated {
            account: account.clone(),
            signing_key: signing_key.clone(),
            admin_key: admin_key.clone(),
        }];
        if let Actor::Role(creator) = self.actor {
            let (resource, owner) = (admin_role(account), creator.clone());
            events.push(Event::OwnerChanged { resource, owner });
        }
        Ok((events, Outcome::Done))
    }

    pub(crate) fn delete_account(&self, account: &AccountName) -> Decision {
        self.authorize_on_accounts("update")?;
        // The internal account cannot be deleted.
        if account.is_internal() || self.state.account(account).is_none() {
            return Err(not_found(&admin_role(account)));
        }
        single_event(Event::AccountDeleted { account: account.clone() })
    }

    /// The operator may do anything to accounts; a role needs the privilege on
    /// [`accounts_resource`]. The rejection does not reveal whether the account exists.
    fn authorize_on_accounts(&self, privilege: &str) -> Result<(), Rejection> {
        let Actor::Role(role) = self.actor else { return Ok(()) };
        let accounts = accounts_resource();
        let may = is_allowed(self.state, self.subject(role), privilege, &accounts);
        if may { Ok(()) } else { Err(forbidden(role, privilege, &accounts)) }
    }
}
