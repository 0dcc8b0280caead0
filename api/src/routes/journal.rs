//! What the routes that read the journal share.

use std::collections::BTreeMap;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::filters::MOVE_SUBJECT;
use conclave_api_types::ids::TypedId;
use conclave_api_types::journal::{RowAttributes, RowDifference};
use conclave_api_types::undo::{SecretAction, SecretChange};
use conclave_domain::journal::rows::declaring_policy;
use conclave_domain::journal::{self, RowChange, Source};
use conclave_domain::model::effect::{Row, RowKey};
use conclave_domain::model::feature_level;
use conclave_domain::model::journal::Retention;
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceId;
use conclave_storage::StorageError;

/// Fails with 503 until all members keep a journal.
pub(crate) fn require_journal(state: &State) -> Result<&Retention, ApiError> {
    state.retention().ok_or_else(|| {
        ApiError::unavailable(format!(
            "this request requires feature level {}, but the cluster is at level {}; finish upgrading all members",
            feature_level::JOURNAL,
            state.feature_level()
        ))
    })
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
pub(crate) fn unreadable(error: StorageError) -> ApiError {
    ApiError::Internal(format!("cannot read the journal: {error}"))
}

/// `None` if the change is not significant.
#[expect(clippy::wildcard_enum_match_arm, reason = "a delta has no other significant rows")]
pub(crate) fn row_document(change: &RowChange) -> Option<RowDifference> {
    let (kind, id, role, name) = match &change.key {
        RowKey::Resource(id) => ("resource", id, None, None),
        RowKey::Membership(key) => ("membership", &key.role, Some(&key.member), None),
        RowKey::TemporaryMembership(key) => {
            ("temporary-membership", &key.group, Some(&key.member), None)
        }
        RowKey::Permission(key) => {
            ("permission", &key.resource, Some(&key.role), Some(&key.privilege))
        }
        RowKey::Annotation(id, name) => ("annotation", id, None, Some(name)),
        RowKey::Credential(id) => ("restriction", id, None, None),
        _ => return None,
    };
    let verb = match (&change.before, &change.after) {
        (None, _) => "added",
        (_, None) => "removed",
        _ => "changed",
    };
    change.is_significant().then(|| RowDifference {
        change: verb.to_owned(),
        kind: kind.to_owned(),
        id: id.to_string(),
        role: role.map(ToString::to_string),
        name: name.cloned(),
        before: change.before.as_deref().map(attributes),
        after: change.after.as_deref().map(attributes),
    })
}

/// A record under each ID, so that a search for either finds the move.
pub(crate) fn move_events(user: &str, from: &ResourceId, to: &ResourceId) -> [AuditEvent; 2] {
    let messages =
        || ["moved", "tried to move"].map(|verb| format!("{user} {verb} {from} to {to}"));
    let mut moved = secret_event(user, "move", from, messages());
    moved.subject.extend([("to".into(), to.to_text()), ("event".into(), MOVE_SUBJECT.to_owned())]);
    [moved, secret_event(user, "update", to, messages())]
}

/// A record with the message ID of `/secrets`, and the messages for success and failure.
pub(crate) fn secret_event(
    user: &str,
    operation: &'static str,
    id: &ResourceId,
    [success_message, failure_message]: [String; 2],
) -> AuditEvent {
    AuditEvent {
        message_id: "update",
        operation: operation.into(),
        user: Some(user.to_owned()),
        subject: vec![("resource".into(), id.to_text())],
        success_message,
        failure_message,
        ..AuditEvent::default()
    }
}

/// Lists what a write to a folder, a move or the undo of either does, given its rows and its secrets.
pub(crate) fn secret_documents<'a>(
    changes: impl IntoIterator<Item = &'a RowChange>,
    secrets: impl IntoIterator<Item = (&'a ResourceId, &'a journal::SecretChange)>,
) -> Vec<SecretChange> {
    let document = |id: &ResourceId, action| SecretChange {
        id: id.to_string(),
        action,
        from: None,
        previous_version: None,
        version: None,
    };
    let mut documents = BTreeMap::new();
    for change in changes {
        if let RowKey::Resource(id) = &change.key
            && change.rows().count() == 1
        {
            let is_added = change.before.is_none();
            let action = if is_added { SecretAction::Added } else { SecretAction::Deleted };
            documents.insert(id, document(id, action));
        }
    }
    for (id, change) in secrets {
        let version = change.newest.map(|(version, _)| version.0);
        let (action, from, previous_version) = match &change.source {
            Source::Replaced(None) => (SecretAction::Added, None, None),
            Source::Replaced(Some(old)) => (SecretAction::Changed, None, Some(old.0)),
            Source::Moved(from) => {
                documents.remove(from);
                (SecretAction::Moved, Some(from.to_string()), None)
            }
        };
        documents
            .insert(id, SecretChange { from, previous_version, version, ..document(id, action) });
    }
    documents.into_values().collect()
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other rows have only a policy")]
fn attributes(row: &Row) -> RowAttributes {
    let policy = declaring_policy(row).map(ToString::to_string);
    let mut attributes = RowAttributes { policy, ..RowAttributes::default() };
    match row {
        Row::Resource(_, resource) => attributes.owner = Some(resource.owner.to_string()),
        Row::Membership(_, membership) => attributes.admin_option = Some(membership.admin_option),
        Row::TemporaryMembership(_, membership) => {
            attributes.expires_at = Some(whole_seconds(membership.expires_at));
        }
        Row::Annotation(_, _, annotation) => attributes.value = Some(annotation.value.clone()),
        Row::Credential(_, credential) => {
            attributes.restricted_to =
                Some(credential.restricted_to.iter().map(ToString::to_string).collect());
        }
        _ => {}
    }
    attributes
}

/// The parameter `prefix`, without its outer slashes. `None` if it selects everything.
pub(super) fn path_prefix(call: &RequestContext) -> Result<Option<String>, ApiError> {
    let path = call.query.value("prefix").unwrap_or_default().trim_matches('/');
    // Elsewhere in a path, the character has always been literal.
    if path.ends_with('*') {
        TypedId::split(path).refuse_wildcard().map_err(|problem| {
            ApiError::InvalidArgument(format!("invalid value {path:?} in 'prefix': {problem}"))
        })?;
    }
    Ok((!path.is_empty()).then(|| path.to_owned()))
}
