//! Account names, resource kinds, ids and logins, in the formats that Conjur clients use.
//!
//! A full id is `account:kind:identifier`, split at the first two colons only. The identifier is
//! any UTF-8 text, case sensitive and never normalised. All constructors validate, so an id is
//! always valid.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::types::folder_scope::Scope;

/// Longest identifier, in bytes. Limits the size of database keys and messages.
pub const IDENTIFIER_BYTES_MAX: usize = 4096;
/// Longest account name, in bytes.
pub const ACCOUNT_BYTES_MAX: usize = 255;

thread_local! {
    /// The id of each kind that [`Id::parse_shared`] has returned last.
    static RECENT: RefCell<[ParsedId; ResourceKind::ALL.len()]> = RefCell::default();
}

/// The text of an id, and the id.
type ParsedId = (String, Option<Id>);

/// Why a text is not a valid id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    /// Fewer than two tokens instead of at least `kind:identifier`.
    #[error("Expected at least 2 tokens in {0}")]
    TooFewTokens(String),
    /// The account name is empty, too long, or holds a space, `:` or `/`.
    #[error("account name {0:?} is empty, too long, or contains a space, ':' or '/'")]
    Account(String),
    /// Unknown kind.
    #[error("unknown kind '{0}'")]
    Kind(String),
    /// Empty, too long, or holding a NUL character.
    #[error("identifier is empty, longer than {IDENTIFIER_BYTES_MAX} bytes, or contains NUL")]
    Identifier,
    /// Not the path of a folder.
    #[error(
        "invalid folder path {0:?}; specify a path such as shop/prod, without a leading slash and \
         without empty, '.' or '..' segments"
    )]
    Folder(String),
}

/// The name of an account (tenant): no space, no `:`, no `/`; `!` is the internal one.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct AccountName(Arc<str>);

impl AccountName {
    /// Parses an account name.
    ///
    /// # Errors
    /// [`IdError::Account`] with the text.
    pub fn new(text: &str) -> Result<Self, IdError> {
        let bad = text.is_empty()
            || text.len() > ACCOUNT_BYTES_MAX
            || text.chars().any(|c| c == ':' || c == '/' || c.is_whitespace() || c.is_control());
        if bad { Err(IdError::Account(text.to_owned())) } else { Ok(Self(text.into())) }
    }

    /// The internal account `!`, whose roles manage the other accounts.
    pub fn internal() -> Self {
        Self("!".into())
    }

    /// Whether this is the account `!`.
    pub fn is_internal(&self) -> bool {
        &*self.0 == "!"
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Ord for AccountName {
    fn cmp(&self, other: &Self) -> Ordering {
        // Every comparison of ids begins here, and most ids share their account's string.
        if Arc::ptr_eq(&self.0, &other.0) { Ordering::Equal } else { self.0.cmp(&other.0) }
    }
}

impl PartialOrd for AccountName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for AccountName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for AccountName {
    type Error = IdError;
    fn try_from(text: String) -> Result<Self, IdError> {
        Self::new(&text)
    }
}

impl From<AccountName> for String {
    fn from(name: AccountName) -> Self {
        name.0.as_ref().to_owned()
    }
}

/// The kind of a resource. Ordered by name, so that ids sort like their text.
///
/// A kind is stored only as its name, within an id, so a new one can take its place in the alphabet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the names are those of Conjur")]
pub enum ResourceKind {
    Configuration,
    /// A path of variables, which has permissions but no record. See [`crate::access::folder`].
    Folder,
    Group,
    Host,
    HostFactory,
    Layer,
    Policy,
    PublicKey,
    User,
    Variable,
    Webservice,
}

impl ResourceKind {
    /// Every kind, in order.
    pub const ALL: [Self; 11] = [
        Self::Configuration,
        Self::Folder,
        Self::Group,
        Self::Host,
        Self::HostFactory,
        Self::Layer,
        Self::Policy,
        Self::PublicKey,
        Self::User,
        Self::Variable,
        Self::Webservice,
    ];

    /// The kinds that have records, and can therefore be listed.
    pub const RECORDS: [Self; 10] = [
        Self::Configuration,
        Self::Group,
        Self::Host,
        Self::HostFactory,
        Self::Layer,
        Self::Policy,
        Self::PublicKey,
        Self::User,
        Self::Variable,
        Self::Webservice,
    ];

    /// The kind as in ids and URLs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Configuration => "configuration",
            Self::Folder => "folder",
            Self::Group => "group",
            Self::Host => "host",
            Self::HostFactory => "host_factory",
            Self::Layer => "layer",
            Self::Policy => "policy",
            Self::PublicKey => "public_key",
            Self::User => "user",
            Self::Variable => "variable",
            Self::Webservice => "webservice",
        }
    }

    /// Whether resources of this kind are also roles (can be members and have permissions).
    pub const fn is_role(self) -> bool {
        matches!(
            self,
            Self::User | Self::Host | Self::Group | Self::Layer | Self::Policy | Self::HostFactory
        )
    }

    /// Whether resources of this kind can have credentials.
    pub const fn has_credentials(self) -> bool {
        matches!(self, Self::User | Self::Host)
    }
}

impl fmt::Display for ResourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for ResourceKind {
    type Err = IdError;
    fn from_str(text: &str) -> Result<Self, IdError> {
        Self::ALL
            .into_iter()
            .find(|kind| kind.as_str() == text)
            .ok_or_else(|| IdError::Kind(text.to_owned()))
    }
}

/// A full id, `account:kind:identifier`, of a resource and, for some kinds, a role.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id {
    account: AccountName,
    kind: ResourceKind,
    identifier: Arc<str>,
}

/// The id of a role. See [`ResourceKind::is_role`].
pub type RoleId = Id;
/// The id of a resource. Every role is also a resource.
pub type ResourceId = Id;

impl Id {
    /// Builds an id from its parts.
    ///
    /// # Errors
    /// [`IdError::Identifier`] when the identifier is empty, too long or holds NUL.
    pub fn new(
        account: AccountName,
        kind: ResourceKind,
        identifier: &str,
    ) -> Result<Self, IdError> {
        if identifier.is_empty()
            || identifier.len() > IDENTIFIER_BYTES_MAX
            || identifier.contains('\0')
        {
            return Err(IdError::Identifier);
        }
        Ok(Self { account, kind, identifier: identifier.into() })
    }

    /// Parses `account:kind:identifier`; with a default account also `kind:identifier`.
    ///
    /// # Errors
    /// [`IdError`] if the text is not a valid id.
    pub fn parse(text: &str, default_account: Option<&AccountName>) -> Result<Self, IdError> {
        let mut tokens = text.splitn(3, ':');
        match (tokens.next(), tokens.next(), tokens.next(), default_account) {
            (Some(account), Some(kind), Some(identifier), _) => {
                Self::new(AccountName::new(account)?, kind.parse()?, identifier)
            }
            (Some(kind), Some(identifier), None, Some(account)) => {
                Self::new(account.clone(), kind.parse()?, identifier)
            }
            _ => Err(IdError::TooFewTokens(text.to_owned())),
        }
    }

    /// Parses a full id, and shares its strings with recently parsed ids. Consecutive events and rows mostly name
    /// the same account, owner and policy.
    ///
    /// # Errors
    /// As [`Id::parse`].
    pub fn parse_shared(text: &str) -> Result<Self, IdError> {
        RECENT.with_borrow_mut(|recent| {
            if let Some((_, Some(id))) = recent.iter().find(|(known, _)| known == text) {
                return Ok(id.clone());
            }
            let mut id = Self::parse(text, None)?;
            let (last_text, last) = &mut recent[id.kind as usize];
            if let Some(last) = last.take().filter(|last| last.account == id.account) {
                id.account = last.account;
            }
            text.clone_into(last_text);
            Ok(last.insert(id).clone())
        })
    }

    /// Parses a login: `alice` is a user, `host/app/web` a host, `user/alice` equals `alice`.
    ///
    /// # Errors
    /// [`IdError::Kind`] if the text before the first `/` is not a kind of role.
    pub fn from_login(account: &AccountName, login: &str) -> Result<Self, IdError> {
        match login.split_once('/') {
            None => Self::new(account.clone(), ResourceKind::User, login),
            Some((kind, identifier)) => {
                let kind: ResourceKind = kind.parse()?;
                if !kind.is_role() {
                    return Err(IdError::Kind(kind.to_string()));
                }
                Self::new(account.clone(), kind, identifier)
            }
        }
    }

    /// The login for [`Id::from_login`]: the bare name for users, `kind/identifier` otherwise.
    pub fn to_login(&self) -> String {
        if self.kind == ResourceKind::User && !self.identifier.contains('/') {
            self.identifier.to_string()
        } else {
            format!("{}/{}", self.kind, self.identifier)
        }
    }

    /// An id with a constant identifier, which needs no validation.
    pub(crate) fn well_known(
        account: AccountName,
        kind: ResourceKind,
        identifier: &'static str,
    ) -> Self {
        debug_assert!(!identifier.is_empty());
        Self { account, kind, identifier: identifier.into() }
    }

    /// The same id, sharing the string of `account`, which must be equal to its own account.
    pub(crate) fn with_shared_account(&self, account: AccountName) -> Self {
        debug_assert_eq!(self.account, account);
        Self { account, kind: self.kind, identifier: Arc::clone(&self.identifier) }
    }

    /// The id of a kind in the same account, at a non-empty prefix of this identifier.
    pub(crate) fn at_prefix(&self, kind: ResourceKind, prefix: &str) -> Self {
        debug_assert!(!prefix.is_empty() && self.identifier.starts_with(prefix));
        Self { account: self.account.clone(), kind, identifier: prefix.into() }
    }

    /// The identifier without the suffix of a folder's scope.
    pub fn path(&self) -> &str {
        self.split_scope().0
    }

    /// The part of a folder that this id names; the whole for other kinds.
    pub fn scope(&self) -> Scope {
        self.split_scope().1
    }

    fn split_scope(&self) -> (&str, Scope) {
        if self.kind == ResourceKind::Folder {
            Scope::split(&self.identifier)
        } else {
            (self.identifier(), Scope::Whole)
        }
    }

    /// A part of the folder at a path in the same account. It is meant for lookups, and can exceed the length limit.
    pub(crate) fn folder_at(&self, path: &str, scope: Scope) -> Self {
        // Records can have `.` segments. Such a path is a subfolder without permits, and must not pass for a scope.
        let guard = if Scope::split(path).1 == Scope::Whole { "" } else { "/" };
        let identifier = [path, guard, scope.suffix()].concat().into();
        Self { account: self.account.clone(), kind: ResourceKind::Folder, identifier }
    }

    /// The other folders whose permits apply to a variable or folder, nearest first. A whole folder stands for its
    /// own keys here.
    pub(crate) fn inherits_from(&self) -> impl Iterator<Item = (&str, Scope)> {
        let (path, scope) = self.split_scope();
        let is_folder = self.kind == ResourceKind::Folder;
        let other = if scope == Scope::Whole { Scope::Keys } else { Scope::Whole };
        let above = self.paths_above().enumerate().flat_map(move |(distance, path)| {
            let part = if distance == 0 && !is_folder { Scope::Keys } else { Scope::Subfolders };
            [(path, part), (path, Scope::Whole)]
        });
        is_folder.then_some((path, other)).into_iter().chain(above)
    }

    /// The paths of the folders strictly above a variable or folder, nearest first.
    pub(crate) fn paths_above(&self) -> impl Iterator<Item = &str> {
        let inherits = matches!(self.kind, ResourceKind::Variable | ResourceKind::Folder);
        let path = if inherits { self.path() } else { "" };
        path.rmatch_indices('/').map(move |(end, _)| &path[..end]).filter(|path| !path.is_empty())
    }

    /// The policies other than root that would be at or above a folder, nearest first.
    pub(crate) fn policies_from_here(&self) -> impl Iterator<Item = Self> {
        let paths = std::iter::once(self.path()).chain(self.paths_above());
        paths.map(|path| self.at_prefix(ResourceKind::Policy, path))
    }

    /// The identifier in the text of another id, if that has the same account and kind.
    pub(crate) fn sibling_identifier<'a>(&self, text: &'a str) -> Option<&'a str> {
        let rest = text.strip_prefix(self.account.as_str())?.strip_prefix(':')?;
        rest.strip_prefix(self.kind.as_str())?.strip_prefix(':')
    }

    /// The identifier as a shared string.
    pub(crate) fn shared_identifier(&self) -> Arc<str> {
        Arc::clone(&self.identifier)
    }

    /// The same as `to_string`, with a single allocation.
    pub fn to_text(&self) -> String {
        [self.account.as_str(), self.kind.as_str(), &self.identifier].join(":")
    }

    /// The account this id belongs to.
    pub fn account(&self) -> &AccountName {
        &self.account
    }

    /// The kind of thing named.
    pub fn kind(&self) -> ResourceKind {
        self.kind
    }

    /// The part after the second colon.
    pub fn identifier(&self) -> &str {
        &self.identifier
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (account, kind) = (self.account.as_str(), self.kind.as_str());
        // Three times as fast as `write!`, and every request formats ids.
        for piece in [account, ":", kind, ":", &self.identifier] {
            f.write_str(piece)?;
        }
        Ok(())
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Id {
    type Err = IdError;
    fn from_str(text: &str) -> Result<Self, IdError> {
        Self::parse(text, None)
    }
}

impl TryFrom<String> for Id {
    type Error = IdError;
    fn try_from(text: String) -> Result<Self, IdError> {
        Self::parse(&text, None)
    }
}

impl From<Id> for String {
    fn from(id: Id) -> Self {
        id.to_text()
    }
}

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_text())
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = Id;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<Id, E> {
                Id::parse_shared(text).map_err(E::custom)
            }
        }
        deserializer.deserialize_str(Visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_ids_do_not_affect_the_result_of_parsing() {
        for text in ["", "a:user:x", "a:user:x", "a:user:", "b:user:x", "b:host:x", "a:user:x", ""]
        {
            assert_eq!(Id::parse_shared(text), Id::parse(text, None));
        }
    }

    #[test]
    fn kinds_are_in_the_order_of_their_names() {
        assert!(ResourceKind::ALL.is_sorted_by_key(|kind| kind.as_str()));
        assert!(ResourceKind::ALL.into_iter().enumerate().all(|(at, kind)| kind as usize == at));
        let records = ResourceKind::ALL.into_iter().filter(|kind| *kind != ResourceKind::Folder);
        assert!(records.eq(ResourceKind::RECORDS));
    }

    #[test]
    fn recent_ids_share_their_strings() {
        let [first, _, same, next] = ["a:user:x", "a:host:x", "a:user:x", "a:user:y"]
            .map(|text| Id::parse_shared(text).unwrap());
        assert!(Arc::ptr_eq(&first.identifier, &same.identifier));
        assert!(Arc::ptr_eq(&first.account.0, &next.account.0));
    }
}
