//! Checks the claims of a token against policy: claim names and paths, aliases, and annotations
//! that must match. Pure.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::model::annotation::value::{
    AUDIENCE, ISSUER, NON_IDENTITY_CLAIMS, claim_values, is_claim_name,
};
use serde_json::Value;

use crate::attempt::Denied;
use crate::jwt_verification::Claims;

/// The names that Conjur accepts, as its errors state them. All of them pass [`ClaimPath::check_spelling`].
const CONJUR_CLAIM_NAME: &str =
    r"(?-mix:^[a-zA-Z|$|_][a-zA-Z|$|_|\-|0-9|.]*(\/[a-zA-Z|$|_][a-zA-Z|$|_|\-|0-9|.]*)*$)";

/// The name of a claim, or a path of names to one inside another.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClaimPath(String);

impl ClaimPath {
    /// Parses a name. Providers use any characters: `cognito:username`,
    /// `https://acme.example/team`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        is_claim_name(text).then(|| Self(text.to_owned()))
    }

    /// The claim `sub`, whom a token is about.
    pub(crate) fn subject() -> Self {
        Self("sub".to_owned())
    }

    /// As [`ClaimPath::parse`], but refuses claims that do not identify the client.
    fn parse_identity_claim(text: &str) -> Option<Self> {
        Self::parse(text).filter(|name| !NON_IDENTITY_CLAIMS.contains(&name.0.as_str()))
    }

    /// Finds the mistakes that Conjur's status finds, such as `a//b`. Logins do not check this, because a provider
    /// can use any name. For the same reason, URLs and names such as `cognito:username` pass.
    pub(crate) fn check_spelling(&self) -> Result<(), String> {
        let name = &self.0;
        let is_url = name.starts_with("https://") || name.starts_with("http://");
        let is_unusual = |c: char| c.is_ascii_punctuation() && !"$|_-.:".contains(c);
        if is_url || name.split('/').all(|part| !part.is_empty() && !part.contains(is_unusual)) {
            return Ok(());
        }
        Err(format!(
            "claim name '{name}' does not match regular expression: '{CONJUR_CLAIM_NAME}'; check it \
             for empty path segments and stray punctuation"
        ))
    }

    /// Finds the claim. One whose own name has slashes wins over a path.
    pub(crate) fn find<'a>(&self, claims: &'a Claims) -> Option<&'a Value> {
        find(&self.0, claims)
    }

    /// Finds a claim that an annotation refers to as `name`.
    fn require<'a>(&self, claims: &'a Claims, name: &str) -> Result<&'a Value, Denied> {
        let found = self.find(claims).filter(|found| !found.is_null());
        found.ok_or_else(|| Denied::new(format!("CONJ00051E The token has no claim '{name}'")))
    }
}

fn find<'a>(path: &str, claims: &'a Claims) -> Option<&'a Value> {
    if let Some(value) = claims.get(path) {
        return Some(value);
    }
    let mut ends = path.rmatch_indices('/');
    ends.find_map(|(end, _)| find(&path[end + 1..], claims.get(&path[..end])?.as_object()?))
}

/// An annotation, and whether its claim matches.
pub(crate) type AnnotationCheck<'a> = (&'a str, Result<(), Denied>);

/// The values that a role allows for one claim. Unlike the other annotations, it is matched as in Vault: with its type,
/// and at exactly one place in the token.
#[derive(Debug)]
pub(crate) struct ClaimBound {
    /// Its name in messages and in `enforced-claims`.
    claim: ClaimPath,
    /// A JSON pointer without the first slash.
    pointer: String,
    allowed: Vec<Value>,
}

impl ClaimBound {
    /// Parses the annotation `PREFIX` + `pointer`, whose value is a JSON array of patterns, integers and booleans.
    pub(crate) fn parse(prefix: &str, pointer: &str, value: &str) -> Result<Self, Denied> {
        let invalid = |reason: &str| {
            Denied::new(format!("CONJ00069E Annotation '{prefix}{pointer}' {reason}"))
        };
        let claim = match pointer {
            AUDIENCE | ISSUER => ClaimPath::parse(pointer),
            _ => ClaimPath::parse_identity_claim(&unescape(pointer)),
        };
        let claim = claim.ok_or_else(|| invalid("does not name a claim that can be matched"))?;
        match claim_values(value) {
            Some(allowed) => Ok(Self { claim, pointer: pointer.to_owned(), allowed }),
            None => Err(invalid(&format!(
                "must be a JSON array of one or more strings, integers or booleans, such as \
                 [\"main\"], got {value:?}"
            ))),
        }
    }

    pub(crate) fn is_for_audience(&self) -> bool {
        self.claim.0 == AUDIENCE
    }

    fn check(&self, claims: &Claims) -> Result<(), Denied> {
        let name = &self.pointer;
        let (first, rest) = name.split_at(name.find('/').unwrap_or(name.len()));
        let found = claims.get(&unescape(first)).and_then(|claim| claim.pointer(rest));
        let Some(found) = found.filter(|found| !found.is_null()) else {
            let hint = if rest.is_empty() { "" } else { "; write a slash within a name as ~1" };
            return Err(Denied::new(format!("CONJ00051E The token has no claim '{name}'{hint}")));
        };
        if self.allowed.iter().any(|allowed| is_allowed_by(found, allowed)) {
            return Ok(());
        }
        Err(Denied::new(format!(
            "CONJ00049E Claim '{name}' matches none of the role's values in type and content"
        )))
    }
}

fn unescape(pointer: &str) -> String {
    pointer.replace("~1", "/").replace("~0", "~")
}

/// Vault finds strings and booleans in an array claim, but no numbers.
fn is_allowed_by(found: &Value, allowed: &Value) -> bool {
    let items = found.as_array().map_or(std::slice::from_ref(found), Vec::as_slice);
    match allowed.as_str() {
        Some(pattern) => {
            items.iter().filter_map(Value::as_str).any(|text| matches_pattern(text, pattern))
        }
        None if allowed.is_boolean() => items.contains(allowed),
        None => found == allowed,
    }
}

/// The rules for annotations about claims.
#[derive(Debug, Default)]
pub(crate) struct ClaimRules {
    enforced: Vec<ClaimPath>,
    /// Claims whose annotations are lists of patterns.
    patterns: Vec<ClaimPath>,
    /// Claims by their aliases in annotations.
    aliases: BTreeMap<String, ClaimPath>,
}

impl ClaimRules {
    /// Reads `enforced-claims` and `claim-patterns`, comma lists, and `claim-aliases`, a comma list of `alias:claim`.
    pub(crate) fn parse(
        enforced: Option<&str>,
        patterns: Option<&str>,
        aliases: Option<&str>,
    ) -> Result<Self, Denied> {
        let names = |list: Option<&str>, what: &str| {
            list_items(list.unwrap_or_default())
                .map(|text| {
                    let invalid =
                        || Denied::new(format!("CONJ00105E '{text}' cannot be used as {what}"));
                    ClaimPath::parse_identity_claim(text).ok_or_else(invalid)
                })
                .collect::<Result<Vec<_>, _>>()
        };
        let enforced = names(enforced, "an enforced claim")?;
        let patterns = names(patterns, "a claim with patterns")?;
        let mut known = BTreeMap::new();
        let mut claims = BTreeSet::new();
        for item in list_items(aliases.unwrap_or_default()) {
            let invalid = || Denied::new(format!("CONJ00108E '{item}' is not a valid claim alias"));
            let (alias, claim) = item.split_once(':').ok_or_else(invalid)?;
            let alias = ClaimPath::parse_identity_claim(alias.trim()).ok_or_else(invalid)?;
            let claim = ClaimPath::parse_identity_claim(claim.trim()).ok_or_else(invalid)?;
            if alias.0.contains('/') {
                return Err(Denied::new(format!(
                    "CONJ00108E Failed to parse claim aliases: the claim alias name '{}' contains '/'.",
                    alias.0
                )));
            }
            // Neither an alias nor a claim may occur twice, or it would be ambiguous.
            if !claims.insert(claim.clone()) || known.insert(alias.0, claim).is_some() {
                return Err(Denied::new(format!(
                    "CONJ00113E '{item}' repeats an alias or a claim"
                )));
            }
        }
        Ok(Self { enforced, patterns, aliases: known })
    }

    /// Applies [`ClaimPath::check_spelling`] to every claim.
    pub(crate) fn check_spelling(&self) -> Result<(), Denied> {
        let mut claims = self.enforced.iter().chain(&self.patterns).chain(self.aliases.values());
        claims.try_for_each(ClaimPath::check_spelling).map_err(|problem| {
            Denied::new(format!("CONJ00104E Failed to validate claim: {problem}"))
        })
    }

    /// Whether there are claims that need annotations.
    pub(crate) fn has_enforced_claims(&self) -> bool {
        !self.enforced.is_empty()
    }

    /// Checks a token against annotations: claims, by name or alias, and their values; and bounds.
    pub(crate) fn check(
        &self,
        claims: &Claims,
        required: &[(&str, &str)],
        bounds: &[ClaimBound],
    ) -> Result<(), Denied> {
        self.check_each(claims, required, bounds)?
            .into_iter()
            .try_for_each(|(_annotation, outcome)| outcome)
    }

    /// The result of each annotation; an error if the annotations themselves are not valid.
    pub(crate) fn check_each<'a>(
        &self,
        claims: &Claims,
        required: &[(&'a str, &str)],
        bounds: &'a [ClaimBound],
    ) -> Result<Vec<AnnotationCheck<'a>>, Denied> {
        if required.is_empty() && bounds.is_empty() {
            return Err(Denied::new(
                "CONJ00099E The role must have at least one annotation that specifies a required \
             claim",
            ));
        }
        let mut named: BTreeSet<_> = bounds.iter().map(|bound| bound.claim.clone()).collect();
        let mut expected = Vec::new();
        for (text, value) in required {
            let invalid =
                || Denied::new(format!("CONJ00069E Annotation '{text}' is not a valid claim name"));
            let name = ClaimPath::parse_identity_claim(text).ok_or_else(invalid)?;
            let claim = match self.aliases.get(&name.0) {
                Some(claim) => claim.clone(),
                None if self.aliases.values().any(|claim| *claim == name) => {
                    let reason = format!("CONJ00104E Use the alias for claim '{text}'");
                    return Err(Denied::new(reason));
                }
                None => name,
            };
            named.insert(claim.clone());
            expected.push((*text, claim, *value));
        }
        if let Some(lacking) = self.enforced.iter().find(|claim| !named.contains(claim)) {
            let reason = format!(
                "CONJ00057E The role has no annotation for the enforced claim '{}'",
                lacking.0
            );
            return Err(Denied::new(reason));
        }
        let checks = expected
            .into_iter()
            .map(|(text, claim, value)| (text, self.compare(claims, text, &claim, value)));
        let bounded = bounds.iter().map(|bound| (bound.claim.0.as_str(), bound.check(claims)));
        Ok(checks.chain(bounded).collect())
    }

    fn compare(
        &self,
        claims: &Claims,
        text: &str,
        claim: &ClaimPath,
        value: &str,
    ) -> Result<(), Denied> {
        let found = claim.require(claims, text)?;
        let has_patterns = self.patterns.contains(claim);
        let is_fit = if has_patterns {
            list_items(value).any(|pattern| any_matches(found, pattern))
        } else {
            equals_text(found, value)
        };
        if is_fit {
            return Ok(());
        }
        let hint = if found.is_array() && !has_patterns {
            ": the claim is a list; add it to claim-patterns to match one item"
        } else {
            ""
        };
        let reason = format!("CONJ00049E Claim '{text}' does not match its annotation{hint}");
        Err(Denied::new(reason))
    }
}

/// Whether a claim equals the text of an annotation.
fn equals_text(found: &Value, text: &str) -> bool {
    match found {
        Value::String(found) => found == text,
        Value::Bool(found) => text == if *found { "true" } else { "false" },
        Value::Number(found) => found.to_string() == text,
        Value::Array(_) => {
            serde_json::from_str::<Value>(text).is_ok_and(|expected| expected == *found)
        }
        Value::Null | Value::Object(_) => false,
    }
}

/// Whether a claim, or an item of its list, matches a pattern.
fn any_matches(found: &Value, pattern: &str) -> bool {
    match found {
        Value::String(text) => matches_pattern(text, pattern),
        Value::Array(all) => all.iter().any(|one| !one.is_array() && any_matches(one, pattern)),
        Value::Bool(_) | Value::Number(_) => matches_pattern(&found.to_string(), pattern),
        Value::Null | Value::Object(_) => false,
    }
}

/// Whether a text matches a pattern, in which `*` stands for any text.
fn matches_pattern(text: &str, pattern: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return text == pattern };
    let Some(mut text) = text.strip_prefix(start) else { return false };
    let (between, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    for part in between.split('*') {
        // The first match leaves the most text for the other parts.
        match text.find(part) {
            Some(at) => text = &text[at + part.len()..],
            None => return false,
        }
    }
    text.ends_with(end)
}

fn list_items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claims(text: &str) -> Claims {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn provider_claim_names_are_accepted() {
        for good in ["sub", "a/b", "1a", "á b", "cognito:username", "https://acme.example/team"] {
            assert!(ClaimPath::parse(good).is_some(), "{good}");
        }
        for bad in ["", " ", " a", "a\n", "a\u{7f}b"] {
            assert!(ClaimPath::parse(bad).is_none(), "{bad:?}");
        }
    }

    #[test]
    fn claim_name_with_slashes_wins_over_path() {
        let name = ClaimPath::parse("a/b").unwrap();
        assert_eq!(name.find(&claims(r#"{"a/b": 1, "a": {"b": 2}}"#)), Some(&Value::from(1)));
        assert_eq!(name.find(&claims(r#"{"a": {"b": 2}}"#)), Some(&Value::from(2)));
        assert_eq!(name.find(&claims(r#"{"a": "b"}"#)), None);
        assert_eq!(name.find(&claims(r#"{"a": ["b"]}"#)), None);
        let token = claims(r#"{"https://acme.example/user": {"team": {"id": 7}}, "https:": 1}"#);
        let name = ClaimPath::parse("https://acme.example/user/team/id").unwrap();
        assert_eq!(name.find(&token), Some(&Value::from(7)));
    }

    fn check_error(
        enforced: &str,
        aliases: &str,
        token: &str,
        required: &[(&str, &str)],
    ) -> Option<String> {
        let rules = match ClaimRules::parse(Some(enforced), None, Some(aliases)) {
            Ok(rules) => rules,
            Err(denied) => return Some(denied.reason.into_owned()),
        };
        rules.check(&claims(token), required, &[]).err().map(|denied| denied.reason.into_owned())
    }

    #[test]
    fn claim_must_match_one_of_its_patterns() {
        let token =
            claims(r#"{"ref": "release/1.2", "groups": ["eng", "ops/db"], "n": 7, "o": {}}"#);
        let is_fit = |name: &str, value: &str| {
            let rules = ClaimRules::parse(None, Some("ref, groups, n, o"), None).unwrap();
            rules.check(&token, &[(name, value)], &[]).is_ok()
        };
        for (name, value) in [
            ("ref", "release/1.2"),
            ("ref", "main, release/*"),
            ("ref", "*1.2"),
            ("ref", "rel*/*.2"),
            ("ref", "*"),
            ("ref", "**e*e**"),
            ("groups", "ops/*"),
            ("groups", "sales,eng"),
            ("n", "6, 7"),
        ] {
            assert!(is_fit(name, value), "{name}: {value}");
        }
        for (name, value) in [
            ("ref", "release"),
            ("ref", "release/1.2*2"),
            ("ref", "main, develop"),
            ("ref", "release/?.2"),
            ("ref", "*2*1*"),
            ("ref", ""),
            ("groups", "op"),
            ("groups", r#"["eng","ops/db"]"#),
            ("n", "70"),
            ("o", "*"),
        ] {
            assert!(!is_fit(name, value), "{name}: {value}");
        }
        assert!(ClaimRules::parse(None, Some("ref, aud"), None).is_err());
    }

    #[test]
    fn bounds_are_json_arrays_and_satisfy_enforced_claims() {
        let token = claims(r#"{"ref": "a, b", "aud": ["x", "vault"], "iss": "me"}"#);
        let code = |claim: &str, value: &str| {
            let rules = ClaimRules::parse(Some("ref"), None, None).unwrap();
            let any_ref = ClaimBound::parse("", "ref", r#"["*"]"#).unwrap();
            let checked = ClaimBound::parse("", claim, value)
                .and_then(|bound| rules.check(&token, &[], &[any_ref, bound]));
            checked.err().map(|denied| denied.reason[..10].to_owned())
        };
        for (claim, value, expected) in [
            ("ref", r#"["c", "a, b"]"#, None),
            ("aud", r#"["va*"]"#, None),
            ("ref", r#"["a", "b"]"#, Some("CONJ00049E")),
            ("gone", r#"["*"]"#, Some("CONJ00051E")),
            ("iss", r#"["me"]"#, None),
            ("iss", r#"["you"]"#, Some("CONJ00049E")),
            ("jti", r#"["*"]"#, Some("CONJ00069E")),
            ("ref", "*", Some("CONJ00069E")),
            ("ref", "[]", Some("CONJ00069E")),
            ("ref", r#"["*", 1.5]"#, Some("CONJ00069E")),
        ] {
            assert_eq!(code(claim, value).as_deref(), expected, "{claim}: {value}");
        }
    }

    #[test]
    fn claims_must_match_their_annotations() {
        let token =
            r#"{"ns": "prod", "n": 7, "t": true, "l": ["a", "b"], "o": {"p": "q"}, "z": null}"#;
        for required in [
            &[("ns", "prod")][..],
            &[("n", "7"), ("t", "true")][..],
            &[("l", r#"["a","b"]"#)][..],
            &[("o/p", "q"), ("ns", "prod")][..],
        ] {
            assert_eq!(check_error("", "", token, required), None, "{required:?}");
        }
        assert_eq!(check_error("ns, o/p", "", token, &[("ns", "prod"), ("o/p", "q")]), None);
        assert_eq!(check_error("ns", "where:ns", token, &[("where", "prod")]), None);
        for (enforced, aliases, required, code) in [
            ("", "", &[][..], "CONJ00099E"),
            ("", "", &[("ns", "dev")][..], "CONJ00049E"),
            ("", "", &[("ns", "prod"), ("n", "8")][..], "CONJ00049E"),
            ("", "", &[("n", "7.0")][..], "CONJ00049E"),
            ("", "", &[("l", "a")][..], "CONJ00049E"),
            ("", "", &[("l", r#"["b","a"]"#)][..], "CONJ00049E"),
            ("", "", &[("o", "q")][..], "CONJ00049E"),
            ("", "", &[("o", r#"{"p":"q"}"#)][..], "CONJ00049E"),
            ("", "", &[("z", "null")][..], "CONJ00051E"),
            ("", "", &[("gone", "x")][..], "CONJ00051E"),
            ("", "", &[("ns/x", "prod")][..], "CONJ00051E"),
            ("", "", &[("iss", "x")][..], "CONJ00069E"),
            ("", "", &[("a\tb", "x")][..], "CONJ00069E"),
            ("n", "", &[("ns", "prod")][..], "CONJ00057E"),
            ("aud", "", &[("ns", "prod")][..], "CONJ00105E"),
            ("a\tb", "", &[("ns", "prod")][..], "CONJ00105E"),
            ("", "where:ns", &[("ns", "prod")][..], "CONJ00104E"),
            ("", "where", &[("ns", "prod")][..], "CONJ00108E"),
            ("", "where:aud", &[("ns", "prod")][..], "CONJ00108E"),
            ("", "exp:ns", &[("ns", "prod")][..], "CONJ00108E"),
            ("", "", &[("nbf", "x")][..], "CONJ00069E"),
            ("", "", &[("iat", "x")][..], "CONJ00069E"),
            ("", "", &[("jti", "x")][..], "CONJ00069E"),
            ("nbf", "", &[("ns", "prod")][..], "CONJ00105E"),
            ("iat", "", &[("ns", "prod")][..], "CONJ00105E"),
            ("jti", "", &[("ns", "prod")][..], "CONJ00105E"),
            ("", "where:nbf", &[("ns", "prod")][..], "CONJ00108E"),
            ("", "where:iat", &[("ns", "prod")][..], "CONJ00108E"),
            ("", "where:jti", &[("ns", "prod")][..], "CONJ00108E"),
            ("", "a/b:ns", &[("ns", "prod")][..], "CONJ00108E"),
            ("", "a:ns,b:ns", &[("a", "prod")][..], "CONJ00113E"),
            ("", "a:ns,a:n", &[("a", "prod")][..], "CONJ00113E"),
        ] {
            let reason = check_error(enforced, aliases, token, required).unwrap_or_default();
            assert!(reason.starts_with(code), "{required:?}: {reason:?} is no {code}");
        }
    }
}
