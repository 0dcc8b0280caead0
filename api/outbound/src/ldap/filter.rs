//! Validates search filters, and fills a login into a filter template.

use ldap3::{SearchEntry, ldap_escape, parse_filter};

/// The placeholder for the login in a filter.
const LOGIN_PLACEHOLDER: &str = "%s";
/// Deepest nesting of a filter.
const FILTER_DEPTH_MAX: usize = 32;

/// Whether a text is a valid filter.
pub fn is_valid_filter(text: &str) -> bool {
    // The parser recurses for each level.
    let mut depths = text.bytes().scan(0_usize, |depth, byte| {
        *depth = (*depth + usize::from(byte == b'(')).saturating_sub(usize::from(byte == b')'));
        Some(*depth)
    });
    depths.all(|depth| depth <= FILTER_DEPTH_MAX) && parse_filter(text).is_ok()
}

/// Removes the white space between the parts of a filter, which may be written on several lines.
/// Values cannot contain a literal parenthesis, so they are not changed.
pub fn compact_filter(text: &str) -> String {
    let mut compact = String::with_capacity(text.len());
    for c in text.trim().chars() {
        if c == '(' {
            compact.truncate(compact.trim_end().len());
        }
        if !(c.is_whitespace() && compact.ends_with(['(', ')'])) {
            compact.push(c);
        }
    }
    compact
}

/// The filter for one login, which is escaped, so that it can only be a value (RFC 4515).
pub fn login_filter(template: &str, login: &str) -> String {
    template.replace(LOGIN_PLACEHOLDER, &ldap_escape(login))
}

/// Why a filter template is not valid; `None` if it is.
pub fn validate_template(template: &str, has_login_attribute: bool) -> Option<&'static str> {
    match template.matches(LOGIN_PLACEHOLDER).count() {
        0 => Some("the filter has no %s; add it as the placeholder for the login, as in (uid=%s)"),
        // Otherwise one person's mail address could be another's user name.
        2.. if !has_login_attribute => Some(
            "the filter has more than one %s; set login_attribute to the attribute that \
             contains the username",
        ),
        _ => (!is_valid_filter(&login_filter(template, "x"))).then_some("the filter is not valid"),
    }
}

/// The filter for an attribute value, among the entries that a template can find.
pub(super) fn attribute_filter(template: &str, attribute: &str, value: &str) -> String {
    let anybody = template.replace(LOGIN_PLACEHOLDER, "*");
    format!("(&{anybody}({attribute}={}))", ldap_escape(value))
}

/// Why a login attribute is not valid with a template (RFC 4512, 2.5); `None` if it is.
pub fn validate_login_attribute(template: &str, attribute: &str) -> Option<&'static str> {
    let is_fit = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
    if !attribute.starts_with(|c: char| c.is_ascii_alphanumeric()) || !attribute.chars().all(is_fit)
    {
        return Some("login_attribute must be an attribute name such as uid");
    }
    let is_filter = parse_filter(attribute_filter(template, attribute, "x")).is_ok();
    (!is_filter).then_some(
        "login_attribute requires a filter that remains valid when %s is replaced with *",
    )
}

/// How entries spell a login: the attribute that a template compares logins with, and the text
/// around the login in its values.
pub(super) struct LoginPattern<'a> {
    pub(super) attribute: &'a str,
    prefix: &'a str,
    suffix: &'a str,
}

impl<'a> LoginPattern<'a> {
    /// `None` if a template compares more than one whole value.
    pub(super) fn from_template(template: &'a str) -> Option<Self> {
        let (head, tail) = template.split_once(LOGIN_PLACEHOLDER)?;
        let (_, comparison) = head.rsplit_once('(')?;
        let (attribute, before) = comparison.split_once('=')?;
        let (after, _) = tail.split_once(')')?;
        let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
        let is_whole = !attribute.is_empty()
            && attribute.chars().all(is_name)
            && !before.contains(['*', '\\'])
            && !after.contains(['*', '\\']);
        is_whole.then_some(Self { attribute, prefix: before, suffix: after })
    }

    /// The login as the entry spells it. Case may differ from what the user typed.
    pub(super) fn find_login(&self, entry: &SearchEntry, typed: &str) -> Option<String> {
        let typed = typed.to_lowercase();
        let named =
            entry.attrs.iter().filter(|(name, _)| name.eq_ignore_ascii_case(self.attribute));
        let mut logins = named.flat_map(|(_, values)| values).filter_map(|value| {
            let start = value.get(..self.prefix.len())?;
            let rest = value.get(self.prefix.len()..)?;
            let end = rest.len().checked_sub(self.suffix.len())?;
            let is_framed = start.eq_ignore_ascii_case(self.prefix)
                && rest.get(end..)?.eq_ignore_ascii_case(self.suffix);
            is_framed.then(|| &rest[..end])
        });
        logins.find(|login| login.to_lowercase() == typed).map(str::to_owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_escaped_and_invalid_filters_refused() {
        let template = "(&(objectClass=posixAccount)(uid=%s))";
        assert_eq!(validate_template(template, false), None);
        let either = compact_filter(" (|\r\n  (uid=%s)\n  ( mail=%s a )\n)\n");
        assert_eq!(validate_template(&either, true), None);
        assert_eq!(login_filter(&either, "x"), "(|(uid=x)(mail=x a ))");
        for (login, escaped) in [
            ("alice", "alice"),
            ("*", "\\2a"),
            ("a)(uid=*", "a\\29\\28uid=\\2a"),
            ("a\\2a", "a\\5c2a"),
            ("\0", "\\00"),
            ("ümlaut", "ümlaut"),
            ("%s", "%s"),
        ] {
            let expected = format!("(&(objectClass=posixAccount)(uid={escaped}))");
            assert_eq!(login_filter(template, login), expected, "{login:?}");
            assert!(parse_filter(expected).is_ok(), "{login:?}");
        }
        let mail = "(&(objectClass=person)(mail=%s@example.org))";
        assert_eq!(
            attribute_filter(mail, "uid", "a*"),
            "(&(&(objectClass=person)(mail=*@example.org))(uid=a\\2a))"
        );
        for attribute in ["uid", "sAMAccountName", "x-login", "1.2.840.113556.1.4.221"] {
            assert_eq!(validate_login_attribute(mail, attribute), None, "{attribute}");
        }
        for bad in ["", "u id", "uid)(x", "-uid", "uid;binary", "ü"] {
            assert!(validate_login_attribute(mail, bad).is_some(), "{bad}");
        }
        for bad in ["", "(uid=x)", "(|(uid=%s)(cn=%s))", "uid=%s)", "(uid=%s", "%s(", "(%s"] {
            assert!(validate_template(bad, false).is_some(), "{bad}");
        }
    }
}
