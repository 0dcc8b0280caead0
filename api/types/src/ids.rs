//! The syntax of the IDs that users type, for the arguments of commands and for filters.
//!
//! An ID can omit its account, or both its account and its kind. A trailing slash means a folder and everything below it.

use std::fmt;

use conclave_domain::types::folder_scope::Scope;
use conclave_domain::types::id::ResourceKind;

/// The words of the command line for two kinds.
const KIND_ALIASES: [(&str, ResourceKind); 2] =
    [("secret", ResourceKind::Variable), ("app", ResourceKind::Host)];

/// An ID as it was typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TypedId<'a> {
    /// The account, if it was specified.
    pub account: Option<&'a str>,
    /// The kind, if it was specified.
    pub kind: Option<ResourceKind>,
    /// The rest, which may contain colons.
    pub name: &'a str,
}

impl<'a> TypedId<'a> {
    /// Splits `NAME`, `KIND:NAME` or `ACCOUNT:KIND:NAME`. Text without a known kind is a name.
    pub fn split(text: &'a str) -> Self {
        Self::split_with(text, |kind| kind.parse().ok())
    }

    /// As [`Self::split`], but also accepts the kinds `secret` and `app`.
    pub fn split_with_aliases(text: &'a str) -> Self {
        let id = Self::split(text);
        let alias = |word: &str| Some(KIND_ALIASES.iter().find(|(alias, _)| *alias == word)?.1);
        if id.kind.is_some() { id } else { Self::split_with(text, alias) }
    }

    fn split_with(text: &'a str, kind_of: impl Fn(&str) -> Option<ResourceKind>) -> Self {
        let with_kind = |account, text: &'a str| {
            let (kind, name) = text.split_once(':').filter(|(_, name)| !name.is_empty())?;
            Some(Self { account, kind: Some(kind_of(kind)?), name })
        };
        let full = text.split_once(':').and_then(|(account, rest)| with_kind(Some(account), rest));
        full.or_else(|| with_kind(None, text)).unwrap_or(Self {
            account: None,
            kind: None,
            name: text,
        })
    }

    /// Refuses a pattern. A full ID is literal, and so is the name of a wildcard certificate.
    pub fn refuse_wildcard(&self) -> Result<(), String> {
        let name = Scope::split(self.name).0;
        let is_pattern = name.split('/').any(|part| part.trim_start_matches("*.").contains('*'));
        match name.split_once('*').filter(|_| self.account.is_none() && is_pattern) {
            None => Ok(()),
            Some((before, _)) => Err(format!(
                "wildcards are not supported. If the asterisk is part of a name, specify \
                 ACCOUNT:KIND:ID. For everything in a folder, end its path with a slash, as in {}/",
                before.rsplit_once('/').map_or("shop/prod", |(folder, _)| folder)
            )),
        }
    }
}

impl fmt::Display for TypedId<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for part in [self.account, self.kind.map(ResourceKind::as_str)].into_iter().flatten() {
            write!(f, "{part}:")?;
        }
        f.write_str(self.name)
    }
}

/// Selects the IDs that a user can mean by a text.
#[derive(Debug, Clone, Copy)]
pub struct IdFilter<'a> {
    text: &'a str,
    id: TypedId<'a>,
}

impl<'a> IdFilter<'a> {
    /// Any text is a filter, but [`Self::check`] finds those that are probably mistakes.
    pub fn new(text: &'a str) -> Self {
        Self { text, id: TypedId::split_with_aliases(text) }
    }

    /// The parts of the text.
    pub fn id(&self) -> TypedId<'a> {
        self.id
    }

    /// The path of the folder, without its slash, if the filter selects everything below one.
    pub fn folder(&self) -> Option<&'a str> {
        let TypedId { kind, name, .. } = self.id;
        let is_folder = kind == Some(ResourceKind::Folder) && Scope::split(name).1 == Scope::Whole;
        name.strip_suffix('/').or(is_folder.then_some(name))
    }

    /// Says what is wrong with a filter that is empty, is a pattern, or has an unknown kind.
    pub fn check(&self) -> Result<(), String> {
        let text = self.text;
        self.id.refuse_wildcard()?;
        let is_url = text.contains("://");
        let is_invalid = |path: &str| path.split('/').any(|part| matches!(part, "" | "." | ".."));
        if self.id.account.is_none() && !is_url && self.folder().is_some_and(is_invalid) {
            return Err("a folder is a path with one trailing slash, such as shop/prod/".to_owned());
        }
        // Logins, serial numbers and IPv6 addresses can contain colons too.
        let is_other = is_url
            || text.starts_with("host/")
            || text.chars().all(|c| c == ':' || c.is_ascii_hexdigit());
        let has_unknown_kind = text.contains(':') && self.id.kind.is_none() && !is_other;
        if text.trim().is_empty() || text.ends_with(':') || has_unknown_kind {
            let kinds = ResourceKind::ALL.map(ResourceKind::as_str).join(", ");
            return Err(format!(
                "expected ID, FOLDER/, KIND:ID or ACCOUNT:KIND:ID, where KIND is one of: secret, \
                 app, {kinds}"
            ));
        }
        Ok(())
    }

    /// Whether the filter selects a full ID, or another name in a record, such as a serial number.
    pub fn matches(&self, full: &str) -> bool {
        let (account, rest) = full.split_once(':').unwrap_or(("", full));
        let (kind, name) = rest.split_once(':').unwrap_or(("", full));
        if [full, rest, name].contains(&self.text) {
            return true;
        }
        let is_named = |wanted: &str| match self.folder() {
            None => name == wanted,
            Some(_) => name.strip_prefix(wanted).is_some_and(|below| {
                below.starts_with('/') || below.is_empty() && kind == "folder"
            }),
        };
        let wanted = self.folder().unwrap_or(self.id.name);
        let has_kind = match self.id.kind {
            None => true,
            Some(ResourceKind::Folder) if self.folder().is_some() => true,
            Some(wanted) => wanted.as_str() == kind,
        };
        let login =
            wanted.strip_prefix("host/").filter(|_| self.id.kind.is_none() && kind == "host");
        self.id.account.is_none_or(|wanted| wanted == account)
            && has_kind
            && (is_named(wanted) || login.is_some_and(is_named))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folder_selects_everything_below_it() {
        let ids = ["a:variable:s/p/KEY", "a:folder:s/p", "a:host:s/p/web", "b:variable:s/p/x/KEY"];
        let others = ["a:variable:s/p", "a:variable:s/prod/KEY", "a:variable:t/s/p/KEY"];
        for (text, selected) in [
            ("s/p/", &ids[..]),
            ("folder:s/p", &ids),
            ("a:folder:s/p", &ids[..3]),
            ("a:secret:s/p/", &ids[..1]),
            ("app:s/", &ids[2..3]),
            ("host/s/", &ids[2..3]),
            ("secret:s/p/KEY", &ids[..1]),
            ("folder:s/p/.", &[]),
        ] {
            let all = ids.into_iter().chain(others);
            let found: Vec<_> = all.filter(|id| IdFilter::new(text).matches(id)).collect();
            assert_eq!(found, selected, "{text}");
        }
    }

    #[test]
    fn mistakes_are_refused_and_unusual_names_are_not() {
        for text in ["", "/", "a//", "/a/", "a/*", "*", "a/DB_*", "secret:", "varaible:db"] {
            assert!(IdFilter::new(text).check().is_err(), "{text}");
        }
        for text in ["*.example.com", "a:variable:b/*", "folder:a/./*", "01:2c", "https://a/"] {
            assert_eq!(IdFilter::new(text).check(), Ok(()), "{text}");
        }
    }
}
