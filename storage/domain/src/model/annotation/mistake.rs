//! Finds annotations that cannot do what their author meant, and suggests a correction.

use super::declaration::{Declaration, Namespace, Unknown};
use super::login_bound::LoginBound;
use super::lookup::{declarations, find, matching};
use super::table::{JWT_CLAIM, JWT_MATCH_CLAIM, NAMESPACES};
use super::value::{AUDIENCE, ISSUER, NON_IDENTITY_CLAIMS, is_claim_name};
use crate::types::id::{ResourceId, ResourceKind};
use crate::types::spelling;
use crate::types::text::excerpt;

/// Most edits by which a name differs from one that it resembles.
const TYPOS_MAX: usize = 2;
/// A shorter prefix resembles unrelated ones, as `ca/` does `ci/`.
const CORRECTED_PREFIX_LEN_MIN: usize = 6;

/// What is wrong with an annotation.
#[derive(Debug, Clone, Copy)]
pub enum Mistake {
    /// It has one of Conclave's prefixes, but is not declared.
    Unknown(&'static Namespace),
    /// It has no effect on this kind of record.
    Misplaced(&'static Declaration),
    /// Its value is invalid.
    Malformed(&'static Declaration),
    /// It names a claim that cannot be matched.
    UnusableClaim,
}

/// Checks one annotation. This is cheap, because only [`Mistake::describe`] searches for a suggestion.
pub fn check(kind: ResourceKind, name: &str, value: &str) -> Option<Mistake> {
    let Some(namespace) = intended_namespace(name) else {
        return misspelled_namespace(kind, name).map(Mistake::Unknown);
    };
    let mistake = match find(kind, name) {
        Some(row) if has_unusable_claim(row, name) => Mistake::UnusableClaim,
        Some(row) => return (!row.syntax.accepts(value)).then_some(Mistake::Malformed(row)),
        None => matching(name)
            .find(|row| !row.is_catch_all())
            .map_or(Mistake::Unknown(namespace), Mistake::Misplaced),
    };
    let is_reported = match namespace.unknown {
        Unknown::Warn => true,
        Unknown::WarnUnless(off) => value != off,
        Unknown::WarnIfSimilar => {
            namespace.declarations.iter().any(|row| resembles(row.name, name))
        }
    };
    is_reported.then_some(mistake)
}

impl Mistake {
    /// The warning for the author, on one line and of limited length.
    pub fn describe(self, record: &ResourceId, name: &str, value: &str) -> String {
        let problem = match self {
            Self::Unknown(namespace) => format!(
                "is unknown. Did you mean '{}'? Use another prefix for your own annotations",
                excerpt(&suggestion(namespace, record.kind(), name))
            ),
            Self::Misplaced(row) => {
                format!("has no effect on this kind of record. Move it to {}", row.place.noun)
            }
            Self::Malformed(row) => {
                format!("has the invalid value '{}'. Specify {}", excerpt(value), row.syntax)
            }
            Self::UnusableClaim => "names a claim that cannot be matched, so logins with this \
                service fail. Use a claim that identifies the client, such as sub"
                .to_owned(),
        };
        format!("The annotation '{}' of {} {problem}.", excerpt(name), excerpt(&record.to_string()))
    }
}

/// Ignores case, so that `Rotation/ttl` is reported.
fn intended_namespace(name: &str) -> Option<&'static Namespace> {
    let first = &name[..=name.find('/')?];
    NAMESPACES.iter().find(|Namespace { prefix, .. }| {
        first.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    })
}

/// The namespace in which the name would be declared, but for one typo in its prefix.
fn misspelled_namespace(kind: ResourceKind, name: &str) -> Option<&'static Namespace> {
    let (first, rest) = name.split_at(name.find('/')? + 1);
    NAMESPACES.iter().find(|Namespace { prefix, .. }| {
        prefix.len() >= CORRECTED_PREFIX_LEN_MIN
            && prefix.len().abs_diff(first.len()) <= 1
            && strsim::osa_distance(prefix, first) == 1
            && find(kind, &format!("{prefix}{rest}")).is_some_and(|row| !row.is_catch_all())
    })
}

fn has_unusable_claim(row: &Declaration, name: &str) -> bool {
    match (row.name, name.splitn(3, '/').nth(2)) {
        (JWT_MATCH_CLAIM, Some(AUDIENCE | ISSUER)) => false,
        (JWT_CLAIM | JWT_MATCH_CLAIM, Some(claim)) => {
            !is_claim_name(claim) || NON_IDENTITY_CLAIMS.contains(&claim)
        }
        _ => false,
    }
}

fn resembles(declared: &str, name: &str) -> bool {
    declared.len().abs_diff(name.len()) <= TYPOS_MAX
        && strsim::osa_distance(declared, name) <= TYPOS_MAX
}

fn suggestion(namespace: &Namespace, kind: ResourceKind, name: &str) -> String {
    let service = LoginBound::of(name).and_then(|bound| bound.service);
    let service = service.filter(|id| (1..=spelling::COMPARED_CHARS_MAX).contains(&id.len()));
    let rows = declarations(namespace.prefix).filter(|row| !row.is_catch_all());
    let (here, elsewhere): (Vec<_>, Vec<_>) = rows.partition(|row| row.applies_to(kind));
    let rows = if here.is_empty() { elsewhere } else { here };
    // A name without the service would apply to all services.
    let (scoped, general): (Vec<_>, Vec<_>) =
        rows.iter().map(|row| row.spelled_for(service)).partition(|name| {
            LoginBound::of(name).is_some_and(|bound| service.is_some() && bound.service == service)
        });
    let names = if scoped.is_empty() { general } else { scoped };
    spelling::nearest(name, names.iter().map(String::as_str)).unwrap_or_default().to_owned()
}
