//! Decides the commands of ACME. The HTTP API has verified signatures and proofs; here counts what must
//! hold at one moment: nonces and bindings are used once, and keys belong to one account.

use super::decision::{CaDecision, Events, invalid, outdated};
use crate::model::command::Actor;
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::lease::TokenId;
use crate::model::outcome::Rejection;
use crate::model::outcome::reason;
use crate::model::pki::acme::command::{
    ACCOUNT_KEY, AcmeCommand, AcmeEvent, NONCE, Nonce, REPLACEMENT,
};
use crate::model::pki::acme::records::{
    AcmeAccount, AcmeBinding, AcmeId, AcmeOrder, AuthorizationStatus, OrderStatus, SpentId,
};
use crate::model::pki::command::CaEvent;
use crate::model::pki::issuance::KeyDigest;
use crate::types::id::{AccountName, RoleId};
use crate::types::time::Timestamp;

/// Most rows removed by one command.
const SWEPT_MAX: usize = 1000;
/// Most names in an order.
const IDENTIFIERS_MAX: usize = 100;
/// Most bindings and accounts of one host, which all nodes keep in memory.
const OF_HOST_MAX: usize = 10_000;

fn event(event: AcmeEvent) -> Event {
    Event::ServiceCa(Box::new(CaEvent::Acme(event)))
}

fn exists(what: &str, id: String) -> Rejection {
    Rejection::Exists { what: what.to_owned(), id }
}

impl CaDecision<'_> {
    pub(crate) fn decide_acme(&self, command: &AcmeCommand) -> Events {
        let acme = self.cas().acme();
        match command {
            AcmeCommand::AddBinding { id, binding } => self.add_binding(id, binding),
            AcmeCommand::AddOwnBinding { id, binding, api_key_digest } => {
                let stored = self.state.credential(&binding.host);
                if stored.is_none_or(|stored| stored.api_key_digest.0 != *api_key_digest) {
                    return Err(Rejection::Unauthenticated);
                }
                self.add_binding(id, binding)
            }
            AcmeCommand::DeactivateAccount { id } => {
                let Some(account) = acme.account(id) else { return Ok(Vec::new()) };
                self.check_binding_right(&account.host)?;
                if account.is_deactivated {
                    return Ok(Vec::new());
                }
                let account = AcmeAccount { is_deactivated: true, ..account.clone() };
                Ok(vec![event(AcmeEvent::AccountSet { id: id.clone(), account })])
            }
            AcmeCommand::RemoveBinding { id } => {
                let Some(binding) = acme.binding(id) else { return Ok(Vec::new()) };
                self.check_binding_right(&binding.host)?;
                let (orders, spent) = (Vec::new(), Vec::new());
                Ok(vec![event(AcmeEvent::Swept { bindings: vec![id.clone()], orders, spent })])
            }
            AcmeCommand::Register { id, binding, account, nonce } => {
                self.register(id, binding, account, *nonce)
            }
            AcmeCommand::ChangeAccount { id, contacts, deactivate, nonce } => {
                let mut account = self.acme_account(id)?;
                if let Some(contacts) = contacts {
                    account.contacts.clone_from(contacts);
                }
                account.is_deactivated |= deactivate;
                let set = AcmeEvent::AccountSet { id: id.clone(), account };
                Ok(vec![self.spend(&id.account, *nonce)?, event(set)])
            }
            AcmeCommand::ChangeKey { id, key, nonce } => {
                let before = self.acme_account(id)?;
                self.check_new_key(&id.account, &key.thumbprint, key.key)?;
                let account = AcmeAccount {
                    jwk: key.jwk.clone(),
                    thumbprint: key.thumbprint,
                    key: key.key,
                    ..before
                };
                let set = AcmeEvent::AccountSet { id: id.clone(), account };
                Ok(vec![self.spend(&id.account, *nonce)?, event(set)])
            }
            AcmeCommand::Order { id, order, nonce } => self.order(id, order, *nonce),
            AcmeCommand::Authorize { id, place, authorization, nonce } => {
                let Some(order) = acme.order(id) else { return Err(outdated(0)) };
                let owner = AcmeId { account: id.account.clone(), id: order.owner.clone() };
                self.acme_account(&owner)?;
                let spent = self.spend(&id.account, *nonce)?;
                let place = usize::from(*place);
                let is_open = order.status(self.at) != OrderStatus::Valid
                    || authorization.status == AuthorizationStatus::Deactivated
                        && self.state.feature_level() >= feature_level::CERTIFICATE_RULES;
                if !is_open || place >= order.authorizations.len() {
                    return Ok(vec![spent]);
                }
                let mut order = order.clone();
                order.authorizations[place] = authorization.clone();
                Ok(vec![spent, event(AcmeEvent::OrderSet { id: id.clone(), order })])
            }
            AcmeCommand::SpendToken { id, expires_at } => {
                // A revocation outlasts an extension that its proposer has not seen.
                let extended = self
                    .state
                    .leases()
                    .token_extension(TokenId(id.value))
                    .filter(|_| self.state.feature_level() >= feature_level::VAULT_MIGRATION);
                let expires_at = extended.map_or(*expires_at, |until| until.max(*expires_at));
                let id = id.clone();
                Ok(vec![event(AcmeEvent::Spent { id, expires_at })])
            }
            AcmeCommand::Sweep { account } => {
                self.require_node()?;
                let (bindings, orders, spent) = acme.ended(account, self.at, SWEPT_MAX);
                if bindings.is_empty() && orders.is_empty() && spent.is_empty() {
                    return Ok(Vec::new());
                }
                Ok(vec![event(AcmeEvent::Swept { bindings, orders, spent })])
            }
        }
    }

    /// Uses up a nonce.
    pub(crate) fn spend(&self, account: &AccountName, nonce: Nonce) -> Result<Event, Rejection> {
        let id = SpentId { account: account.clone(), value: nonce.value };
        if self.cas().acme().is_spent(&id) || nonce.expires_at <= self.at {
            return Err(exists(NONCE, String::new()));
        }
        Ok(event(AcmeEvent::Spent { id, expires_at: nonce.expires_at }))
    }

    /// An account that may change something: its host still exists.
    fn acme_account(&self, id: &AcmeId) -> Result<AcmeAccount, Rejection> {
        let found = self.cas().acme().account(id);
        let found = found
            .filter(|account| !account.is_deactivated && self.state.role(&account.host).is_some());
        found.cloned().ok_or(Rejection::Unauthenticated)
    }

    /// A host may manage its own bindings and accounts, others need `update` on the host.
    fn check_binding_right(&self, host: &RoleId) -> Result<(), Rejection> {
        match self.actor {
            Actor::Role(role) if role == host => Ok(()),
            Actor::Role(_) | Actor::Node => (self.authorize)("update", host),
        }
    }

    fn check_count(&self, host: &RoleId) -> Result<(), Rejection> {
        if self.cas().acme().count_of_host(host) < OF_HOST_MAX {
            return Ok(());
        }
        Err(Rejection::Invalid(reason::too_many_acme_accounts(host, OF_HOST_MAX)))
    }

    fn add_binding(&self, id: &AcmeId, binding: &AcmeBinding) -> Events {
        if self.state.role(&binding.host).is_none() {
            return Err(Rejection::NotFound { resource: binding.host.clone() });
        }
        self.check_binding_right(&binding.host)?;
        if self.cas().acme().binding(id).is_some() {
            return Err(exists("binding", id.id.clone()));
        }
        self.check_count(&binding.host)?;
        let (id, binding) = (id.clone(), binding.clone());
        Ok(vec![event(AcmeEvent::BindingSet { id, binding })])
    }

    fn check_new_key(
        &self,
        account: &AccountName,
        thumbprint: &[u8; 32],
        key: KeyDigest,
    ) -> Result<(), Rejection> {
        if let Some((id, _)) = self.cas().acme().account_by_thumbprint(account, thumbprint) {
            return Err(exists(ACCOUNT_KEY, id.id.clone()));
        }
        if self.cas().certificates_with_key(account, key).next().is_some() {
            let text = reason::account_key_in_use();
            return Err(Rejection::Invalid(text));
        }
        Ok(())
    }

    fn register(
        &self,
        id: &AcmeId,
        binding_id: &str,
        account: &AcmeAccount,
        nonce: Nonce,
    ) -> Events {
        let spent = self.spend(&id.account, nonce)?;
        self.check_new_key(&id.account, &account.thumbprint, account.key)?;
        let binding_id = AcmeId { account: id.account.clone(), id: binding_id.to_owned() };
        let binding = self.cas().acme().binding(&binding_id).filter(|binding| {
            binding.uses_left > 0 && binding.expires_at > self.at && binding.host == account.host
        });
        let Some(binding) = binding else { return Err(Rejection::Unauthenticated) };
        if self.state.role(&account.host).is_none() {
            return Err(Rejection::Unauthenticated);
        }
        self.check_count(&account.host)?;
        let binding = AcmeBinding { uses_left: binding.uses_left - 1, ..binding.clone() };
        Ok(vec![
            spent,
            event(AcmeEvent::BindingSet { id: binding_id, binding }),
            event(AcmeEvent::AccountSet { id: id.clone(), account: account.clone() }),
        ])
    }

    fn order(&self, id: &AcmeId, order: &AcmeOrder, nonce: Nonce) -> Events {
        let spent = self.spend(&id.account, nonce)?;
        let owner = AcmeId { account: id.account.clone(), id: order.owner.clone() };
        if self.acme_account(&owner)?.host != order.host {
            return Err(Rejection::Unauthenticated);
        }
        let count = order.identifiers.len();
        if count == 0 || count > IDENTIFIERS_MAX || count != order.authorizations.len() {
            return invalid(reason::order_size(IDENTIFIERS_MAX));
        }
        if self.cas().acme().order(id).is_some() {
            return Err(exists("order", id.id.clone()));
        }
        if let Some(replaces) = order.replaces {
            let mut others = self.cas().acme().orders_since(&order.host, Timestamp(i64::MIN));
            let is_replaced = others.any(|(_, other)| {
                other.replaces == Some(replaces)
                    && other.ca == order.ca
                    && other.status(self.at) != OrderStatus::Invalid
            });
            if is_replaced {
                return Err(exists(REPLACEMENT, replaces.to_string()));
            }
        }
        let set = AcmeEvent::OrderSet { id: id.clone(), order: order.clone() };
        Ok(vec![spent, event(set)])
    }
}
