//! The rotation of keys, resealing, and the recovery from a theft.

use conclave_domain::model::command::Command;
use conclave_domain::model::journal::{JournalCommand, TrashedValue};
use conclave_domain::model::keys::{KeyCommand, Mark, RootKeyEnvelope, RootRotation};
use conclave_domain::model::records::{ResealedValue, SealedLocation, SigningKey, WrappedKeyring};
use conclave_domain::model::recovery_set::{RecoveryRecord, RecoverySet};
use conclave_domain::rules::lease::exposure_mark;
use conclave_domain::types::id::AccountName;

use super::journal::undo_last;
use super::{leases, members, policy, users};
use crate::context::{Context, Proposal, by_node};
use crate::script::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    weight: 2,
    level: 0,
    setup: &[members::found, install_keyring],
    scripts: &[
        (3, &[reseal, reseal_trash]),
        (1, &[rotate_root]),
        (1, &[rotate_signing_keys]),
        (2, &[policy::delete_record, rotate_all, undo_last, dismiss, complete_recovery]),
        (
            2,
            &[
                leases::declare_issuer,
                leases::declare_variable,
                leases::create,
                rotate_all,
                leases::withdraw,
            ],
        ),
        (1, &[remove_password]),
        (1, &[users::require_factor, reset_admin]),
        (2, &[change_recovery_set]),
    ],
};

fn next_keyring(cx: &Context<'_>) -> WrappedKeyring {
    WrappedKeyring {
        generation: cx.state.keyring().map_or(1, |keyring| keyring.generation + 1),
        wrapped: cx.sealed(),
    }
}

fn rotation(cx: &Context<'_>) -> RootRotation {
    let members = cx.state.cluster_members().values().filter(|_| !cx.one_in(30));
    let envelopes = members
        .map(|member| RootKeyEnvelope { node_key: member.node_key, sealed: cx.sealed() })
        .collect();
    RootRotation {
        keyring: next_keyring(cx),
        envelopes,
        previous: cx.sealed(),
        previous_audit_key: cx.recurring_bytes(),
    }
}

fn signing_keys(cx: &Context<'_>) -> Vec<(AccountName, SigningKey)> {
    cx.state.accounts().map(|(name, _)| (name.clone(), cx.signing_key())).collect()
}

fn install_keyring(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::InstallKeyring { keyring: next_keyring(cx) })
}

fn rotate_root(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::Keys(KeyCommand::RotateRoot(rotation(cx))))
}

fn rotate_signing_keys(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::Keys(KeyCommand::RotateSigningKeys(signing_keys(cx))))
}

fn rotate_all(cx: &Context<'_>) -> Option<Proposal> {
    let postdated = cx.state.leases().all().filter(|(_, lease)| lease.issued_at > cx.now);
    let exposed = postdated.map(|(_, lease)| exposure_mark(lease)).collect();
    by_node(Command::Keys(KeyCommand::RotateAll {
        root: rotation(cx),
        signing_keys: signing_keys(cx),
        exposed,
    }))
}

fn dismiss(cx: &Context<'_>) -> Option<Proposal> {
    let items = [Mark::of_api_key(cx.state.credential(&cx.user_or_host()?)?)].into();
    by_node(Command::Keys(KeyCommand::Dismiss { compromise: cx.state.compromise()?.index, items }))
}

fn complete_recovery(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::Keys(KeyCommand::CompleteRecovery {
        compromise: cx.state.compromise()?.index,
    }))
}

fn remove_password(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::Keys(KeyCommand::RemovePassword(cx.user_or_host()?)))
}

fn reset_admin(cx: &Context<'_>) -> Option<Proposal> {
    by_node(Command::Keys(KeyCommand::ResetAdmin {
        account: cx.account.clone(),
        api_key: cx.sealed(),
        api_key_digest: cx.bytes(),
        signing_key: cx.signing_key(),
    }))
}

fn change_recovery_set(cx: &Context<'_>) -> Option<Proposal> {
    let set =
        RecoverySet { public_key: cx.bytes(), threshold: 2, digests: vec![cx.bytes(), cx.bytes()] };
    let replace =
        KeyCommand::ReplaceRecoverySet(RecoveryRecord { set, authentication_key: cx.bytes() });
    by_node(Command::Keys(cx.one_of([replace, KeyCommand::RemoveRecoverySet])))
}

fn sealed_locations(cx: &Context<'_>) -> Vec<SealedLocation> {
    let (state, cas, mut all) = (cx.state, cx.state.service_cas(), Vec::new());
    all.extend(
        state.accounts().map(|(name, one)| {
            SealedLocation::SigningKey(name.clone(), one.signing_key.id.clone())
        }),
    );
    for (id, _) in state.resources(None, None) {
        if let Some(credential) = state.credential(id) {
            all.push(SealedLocation::ApiKey(id.clone(), credential.api_key_digest));
            all.extend(
                credential.totp().map(|(factor, _)| SealedLocation::TotpSeed(id.clone(), factor)),
            );
        }
        let stored = state
            .secret(id)
            .and_then(|secret| cx.pick(secret.versions.iter().filter(|(_, one)| one.is_stored())));
        all.extend(
            stored.map(|(version, one)| {
                SealedLocation::Secret(id.clone(), *version, one.fingerprint)
            }),
        );
    }
    all.extend(
        state
            .all_host_factory_tokens()
            .map(|(digest, _)| SealedLocation::HostFactoryToken(*digest)),
    );
    all.extend(
        state
            .issuers(cx.account)
            .map(|(key, one)| SealedLocation::Issuer(key.clone(), one.data.clone())),
    );
    all.extend(
        state.certificates().map(|(key, one)| {
            SealedLocation::Certificate(key.clone(), one.certificate.key.clone())
        }),
    );
    all.extend(state.webhooks().map(|(group, one, _)| {
        SealedLocation::Webhook(group.clone(), one.receiver.secrets.clone())
    }));
    all.extend(cas.secrets().iter().filter_map(|secret| {
        Some(SealedLocation::ServiceCa(secret.clone(), cas.sealed(secret)?.clone()))
    }));
    all
}

fn reseal(cx: &Context<'_>) -> Option<Proposal> {
    let locations = sealed_locations(cx).into_iter().filter(|_| cx.one_in(3));
    by_node(Command::Reseal {
        values: locations.map(|location| ResealedValue { location, sealed: cx.sealed() }).collect(),
    })
}

fn reseal_trash(cx: &Context<'_>) -> Option<Proposal> {
    let change = cx.pick(cx.changes.iter().filter(|change| !change.trash.is_empty()))?;
    let values = change.trash.iter().map(|attachment| TrashedValue {
        entry: change.entry,
        attachment: attachment.clone(),
        sealed: cx.sealed(),
    });
    by_node(Command::Journal(JournalCommand::Reseal(values.collect())))
}
