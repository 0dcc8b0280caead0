//! Parses the ids of resources and roles on the command line: `app/db` if the command implies the kind,
//! `variable:app/db`, or the full `account:variable:app/db`. Where folders are accepted, `app/db/` is one.

use clap::Args;
use conclave_api_types::ids::TypedId;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::access::folder;
use conclave_domain::types::id::{AccountName, Id, ResourceKind};

use crate::api::escape_segment;
use crate::terminal::output::shell_word;

/// An ID that is positional, or given with `-i` as in Conjur's command line.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct RequiredId {
    /// ID, optionally prefixed with the account and kind as in the output of `conclave policy resource list`.
    id: Option<String>,
    /// Alternative to the ID argument.
    #[arg(short = 'i', long = "id", value_name = "ID")]
    id_option: Option<String>,
}

impl RequiredId {
    pub(crate) fn text(&self) -> &str {
        self.id.as_deref().or(self.id_option.as_deref()).unwrap_or_default()
    }

    /// Whether the positional argument has the form `KEY=value`.
    pub(crate) fn looks_like_assignment(&self) -> bool {
        self.id.as_ref().is_some_and(|id| id.contains('='))
    }
}

/// A full id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FullId {
    /// The account.
    pub(crate) account: String,
    /// The kind.
    pub(crate) kind: String,
    /// The rest, which may contain colons.
    pub(crate) identifier: String,
}

impl FullId {
    /// Parses an id; `kind` and `account` are the defaults for missing parts.
    ///
    /// # Errors
    /// When the kind is missing and has no default.
    pub(crate) fn parse(account: &str, kind: Option<&str>, text: &str) -> Result<Self, Failure> {
        let id = |account: &str, kind: &str, identifier: &str| Self {
            account: account.to_owned(),
            kind: kind.to_owned(),
            identifier: identifier.to_owned(),
        };
        // Where the kind is implied, `secret:a` has always been a name.
        let typed =
            if kind.is_some() { TypedId::split(text) } else { TypedId::split_with_aliases(text) };
        if let Some(kind) = typed.kind {
            return Ok(id(typed.account.unwrap_or(account), kind.as_str(), typed.name));
        }
        match kind {
            Some(kind) if !text.is_empty() => Ok(id(account, kind, text)),
            _ => Err(Failure::new(
                Exit::Usage,
                format!(
                    "invalid ID {text:?}; specify KIND:ID, such as variable:app/db/password or user:alice"
                ),
            )),
        }
    }

    /// As [`resource_or_folder`], but a name with a colon needs its kind. For commands that would report a misspelled
    /// kind as "false".
    pub(crate) fn parse_resource(account: &str, text: &str) -> Result<Self, Failure> {
        Self::parse_with_folders(account, (!text.contains(':')).then_some("variable"), text)
    }

    /// As [`Self::parse`], but text that has no kind and ends with a slash is a folder.
    fn parse_with_folders(account: &str, kind: Option<&str>, text: &str) -> Result<Self, Failure> {
        let folder_kind = ResourceKind::Folder.as_str();
        let kind = if text.ends_with('/') { Some(folder_kind) } else { kind };
        let id = Self::parse(account, kind, text).map_err(|failure| {
            Failure::new(failure.exit, format!("{failure}, or a folder, such as app/db/"))
        })?;
        if id.kind != folder_kind {
            return Ok(id);
        }
        AccountName::new(&id.account)
            .and_then(|account| folder::parse(&account, &id.identifier))
            .map(|folder| Self::from(&folder))
            .context(Exit::Usage, format_args!("invalid folder {text:?}"))
    }

    /// As [`Self::parse`], but also accepts the login of a host, `host/app/web`, if there is no default kind.
    pub(crate) fn parse_role(
        account: &str,
        kind: Option<&str>,
        text: &str,
    ) -> Result<Self, Failure> {
        match text.strip_prefix("host/").filter(|_| kind.is_none()) {
            Some(host) => Ok(Self::from(&literal(account, ResourceKind::Host, host)?)),
            None => Self::parse(account, kind, text).map_err(|_| {
                let message = format!(
                    "invalid role {text:?}; specify KIND:ID, such as user:alice, group:ops or \
                     host:app/web"
                );
                Failure::new(Exit::Usage, message)
            }),
        }
    }

    /// `account/kind/identifier`, escaped for a path.
    pub(crate) fn path(&self) -> String {
        format!(
            "{}/{}/{}",
            escape_segment(&self.account),
            escape_segment(&self.kind),
            escape_segment(&self.identifier)
        )
    }
}

impl std::fmt::Display for FullId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}:{}", self.account, self.kind, self.identifier)
    }
}

impl From<&Id> for FullId {
    fn from(id: &Id) -> Self {
        Self {
            account: id.account().to_string(),
            kind: id.kind().to_string(),
            identifier: id.identifier().to_owned(),
        }
    }
}

/// Parses the ID of a resource. Text without a kind is a folder if it ends with a slash, and otherwise a variable.
pub(crate) fn resource_or_folder(account: &str, text: &str) -> Result<Id, Failure> {
    validate(&FullId::parse_with_folders(account, Some("variable"), text)?.to_string())
}

/// The shortest argument of a suggested command that [`resource_or_folder`] parses as `id`.
pub(crate) fn argument(account: &str, id: &Id) -> String {
    let is_meant = |text: &String| {
        !text.starts_with('-')
            && resource_or_folder(account, text).is_ok_and(|parsed| parsed == *id)
    };
    let shortest = [id.identifier().to_owned(), short(id)].into_iter().find(is_meant);
    shell_word(&shortest.unwrap_or_else(|| id.to_text()))
}

/// Parses a path that limits a list or a stream. An ID with a kind other than `folder` would match nothing.
pub(crate) fn path_prefix(text: &str) -> Result<String, String> {
    let id = TypedId::split(text);
    match id.kind.filter(|_| !text.starts_with('/')) {
        None => without_wildcard(text),
        Some(ResourceKind::Folder) => id.refuse_wildcard().map(|()| id.name.to_owned()),
        Some(_) => Err(format!(
            "expected a path without an account or kind, such as {:?}; if the colon is part of the \
             path, start the path with a slash",
            id.name
        )),
    }
}

/// Refuses a pattern, which a filter would take literally.
pub(crate) fn without_wildcard(text: &str) -> Result<String, String> {
    TypedId::split(text).refuse_wildcard().map(|()| text.to_owned())
}

/// Parses the ID of a role.
pub(crate) fn role(account: &str, kind: Option<&str>, text: &str) -> Result<Id, Failure> {
    let id = validate(&FullId::parse_role(account, kind, text)?.to_string())?;
    if !id.kind().is_role() {
        return Err(Failure::new(
            Exit::Usage,
            format!("{text:?} is not a role; specify a user, host, group or layer"),
        ));
    }
    Ok(id)
}

/// Parses an ID that must have this account and kind.
pub(crate) fn of_kind(account: &str, kind: ResourceKind, text: &str) -> Result<Id, Failure> {
    let id = FullId::parse(account, Some(kind.as_str()), text)?;
    if id.account != account || id.kind != kind.as_str() {
        let message = format!(
            "{text:?} is not a {kind} in account {account}; to use it as a literal ID, \
             prefix it with {account}:{kind}:"
        );
        return Err(Failure::new(Exit::Usage, message));
    }
    validate(&id.to_string())
}

/// The ID with exactly this identifier, even if it looks like a full ID.
pub(crate) fn literal(account: &str, kind: ResourceKind, identifier: &str) -> Result<Id, Failure> {
    validate(&format!("{account}:{kind}:{identifier}"))
}

fn validate(full: &str) -> Result<Id, Failure> {
    full.parse().context(Exit::Usage, format_args!("invalid ID {full:?}"))
}

/// `KIND:ID`, or `PATH/` for a folder, for messages.
pub(crate) fn short(id: &Id) -> String {
    label(&id.to_text())
}

/// As [`short`], for the text of a full ID.
pub(crate) fn label(full: &str) -> String {
    let id = without_account(full);
    id.strip_prefix("folder:").map_or_else(|| id.to_owned(), |path| format!("{path}/"))
}

/// `KIND:ID` of a full ID.
pub(crate) fn without_account(full: &str) -> &str {
    full.split_once(':').map_or(full, |(_account, rest)| rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(kind: Option<&str>, text: &str) -> String {
        FullId::parse("acct", kind, text).map_or_else(|_| "refused".to_owned(), |id| id.to_string())
    }

    #[test]
    fn prefix_with_a_kind_is_refused() {
        for text in ["variable:pay", "acct:policy:pay"] {
            assert!(path_prefix(text).is_err(), "{text}");
        }
        for text in ["pay", "pay/db:5432", "/variable:pay", "/a:variable:pay"] {
            assert_eq!(path_prefix(text).as_deref(), Ok(text));
        }
    }

    #[test]
    fn trailing_slash_marks_a_folder_unless_the_id_has_a_kind() {
        for (text, full, suggested) in [
            ("a/b/", "acct:folder:a/b", "a/b/"),
            ("folder:a/b", "acct:folder:a/b", "a/b/"),
            ("acct:folder:a b/", "acct:folder:a b", "'a b/'"),
            ("acct:folder:user:x", "acct:folder:user:x", "acct:folder:user:x"),
            ("a/b", "acct:variable:a/b", "a/b"),
            ("variable:a/b/", "acct:variable:a/b/", "variable:a/b/"),
            ("group:a", "acct:group:a", "group:a"),
            ("other:group:a", "other:group:a", "other:group:a"),
        ] {
            let id = resource_or_folder("acct", text).unwrap();
            assert_eq!((&*id.to_text(), &*argument("acct", &id)), (full, suggested));
        }
        for text in ["/", "/a/", "a//", "a/../", "folder:a//b"] {
            assert_eq!(resource_or_folder("acct", text).unwrap_err().exit, Exit::Usage, "{text}");
        }
    }

    #[test]
    fn missing_account_and_kind_are_filled_in() {
        assert_eq!(parsed(None, "variable:a/b"), "acct:variable:a/b");
        assert_eq!(parsed(None, "other:variable:a/b"), "other:variable:a/b");
        assert_eq!(parsed(Some("host"), "a/b"), "acct:host:a/b");
        assert_eq!(parsed(Some("variable"), "a:b:c"), "acct:variable:a:b:c");
        assert_eq!(parsed(None, "user:a:b"), "acct:user:a:b");
        assert_eq!(parsed(None, "user:host:x"), "user:host:x");
        assert_eq!(parsed(None, "a/b"), "refused");
        assert_eq!(parsed(None, "variable:"), "refused");
    }
}
