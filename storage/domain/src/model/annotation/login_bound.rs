//! Tells from the name of a role's annotation which of its logins the annotation restricts.

use super::table::AUTHENTICATOR_PREFIX;

/// Follows the type of an authenticator in the annotations whose value is a JSON array of allowed values.
const LIST_SUFFIX: &str = "-match";

/// The logins that an annotation restricts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoginBound<'a> {
    /// The type of the authenticator, such as `authn-jwt`.
    pub authenticator: &'a str,
    /// One service, or else all of that type.
    pub service: Option<&'a str>,
    /// Whether the value lists alternatives, so that a longer list refuses nobody.
    pub is_list: bool,
}

impl<'a> LoginBound<'a> {
    /// Depends only on the form of the name, so that the log ends the same logins whichever rows a release declares.
    pub fn of(name: &'a str) -> Option<Self> {
        let (kind, rest) =
            name.split_once('/').filter(|_| name.starts_with(AUTHENTICATOR_PREFIX))?;
        let of_list = kind.strip_suffix(LIST_SUFFIX);
        Some(Self {
            authenticator: of_list.unwrap_or(kind),
            service: rest.split_once('/').map(|(service, _)| service),
            is_list: of_list.is_some(),
        })
    }
}
