//! Lists the derived credentials that survive `keys rotate-all`, with their marks.

use conclave_domain::model::command::Command;
use conclave_domain::model::derived::{Kind as Derived, Recovery};
use conclave_domain::model::keys::Mark;
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::acme::records::AcmeId;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::state::State;
use conclave_domain::types::digest::hex;
use conclave_domain::types::time::Timestamp;

use super::item::Item;
use crate::admin::exposure::Kind;

type Marked = Vec<(Mark, Item)>;

/// Those that can still be used at `now`.
pub(super) fn credentials(state: &State, now: Timestamp) -> impl Iterator<Item = (Mark, Item)> {
    Derived::ALL.into_iter().flat_map(move |kind| match kind {
        Derived::HostFactoryToken => host_factory_tokens(state, now),
        Derived::SecretId => secret_ids(state, now),
        Derived::OwnAcmeBinding | Derived::AssignedAcmeBinding => acme_bindings(state, kind, now),
        Derived::OwnAcmeAccount | Derived::AssignedAcmeAccount => acme_accounts(state, kind),
        Derived::AccessToken
        | Derived::VaultToken
        | Derived::ConsoleSession
        | Derived::SessionKey
        | Derived::Invitation
        | Derived::LoginTicket
        | Derived::Seed
        | Derived::Lease
        | Derived::Certificate
        | Derived::JwtSvid
        | Derived::AwsCredentials => {
            debug_assert_ne!(kind.recovery(), Recovery::Listed, "{kind:?} must be listed");
            Vec::new()
        }
    })
}

fn host_factory_tokens(state: &State, now: Timestamp) -> Marked {
    let tokens = state.all_host_factory_tokens();
    let usable = tokens.filter(|(_, token)| now < token.expires_at && !token.is_used_up());
    let marked = usable.map(|(digest, token)| {
        let id = format!("{}@{}", token.factory.identifier(), hex(&digest.0[..6]));
        let item = Item::new(Kind::HostFactoryToken, Some(token.factory.account()), id)
            .revoked_by(Command::RevokeHostFactoryToken { digest: *digest });
        (Mark::of(&digest.0), item)
    });
    marked.collect()
}

fn secret_ids(state: &State, now: Timestamp) -> Marked {
    let usable = state.secret_ids().all().filter(|(_, record)| !record.is_expired(now));
    let marked = usable.map(|(key, record)| {
        let id = format!("{}@{}", key.host.identifier(), key.accessor);
        let item = Item::new(Kind::SecretId, Some(key.host.account()), id)
            .revoked_by(Command::RevokeSecretId(key.clone()));
        (Mark::of(&record.digest.0), item)
    });
    marked.collect()
}

fn acme_bindings(state: &State, kind: Derived, now: Timestamp) -> Marked {
    let acme = state.service_cas().acme();
    let bindings = state.accounts().flat_map(|(account, _)| acme.bindings_after(account, ""));
    let usable = bindings.filter(|(id, binding)| {
        id.binding_kind() == kind
            && binding.uses_left > 0
            && now < binding.expires_at
            && state.role(&binding.host).is_some()
    });
    let remove = |id| AcmeCommand::RemoveBinding { id };
    usable.map(|(id, _)| acme_item(Kind::AcmeBinding, id, remove)).collect()
}

fn acme_accounts(state: &State, kind: Derived) -> Marked {
    let acme = state.service_cas().acme();
    let accounts = state.accounts().flat_map(|(account, _)| acme.accounts_after(account, ""));
    let valid = accounts.filter(|(id, one)| id.account_kind() == kind && !one.is_deactivated);
    let deactivate = |id| AcmeCommand::DeactivateAccount { id };
    valid.map(|(id, _)| acme_item(Kind::AcmeAccount, id, deactivate)).collect()
}

fn acme_item(kind: Kind, id: &AcmeId, revoke: fn(AcmeId) -> AcmeCommand) -> (Mark, Item) {
    let revocation = Command::ServiceCa(CaCommand::Acme(Box::new(revoke(id.clone()))));
    (Mark::of(id.id.as_bytes()), Item::new(kind, Some(&id.account), &id.id).revoked_by(revocation))
}
