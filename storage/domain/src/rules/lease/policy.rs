//! Reads database issuers and dynamic variables from their annotations.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::model::annotation;
use crate::model::annotation::value::{LEASE_SECONDS_MAX, LEASE_SECONDS_MIN, LEASES_MAX};
use crate::model::issuer::{
    DYNAMIC_PREFIX, ISSUER_ANNOTATION, ISSUERS_POLICY, issuer_key, issuer_policy,
};
use crate::model::outcome::reason::{self, Reason};
use crate::model::records::IssuerKey;
use crate::state::State;
use crate::types::id::{AccountName, ResourceId, ResourceKind};

/// The annotation that makes a policy a database issuer.
pub const TYPE_ANNOTATION: &str = annotation::ISSUER_TYPE;
/// The annotation with the database roles that an issuer may grant, separated by spaces or commas.
pub const ROLES_ANNOTATION: &str = annotation::ISSUER_ROLES;
/// The annotation that says whether leased users may leave code in the database, such as a trigger.
pub const STORED_CODE_ANNOTATION: &str = annotation::ISSUER_ALLOW_STORED_CODE;
/// The variables with the connection settings of an issuer.
pub const ISSUER_VARIABLES: [&str; 4] = ["url", "username", "password", "ca-cert"];

const DAY: u32 = 86_400;

/// Whether a variable gets its values from an issuer. A variable that has a stored value remains static.
pub fn is_dynamic(state: &State, variable: &ResourceId) -> bool {
    variable.kind() == ResourceKind::Variable
        && variable.identifier().starts_with(DYNAMIC_PREFIX)
        && state.annotation(variable, ISSUER_ANNOTATION).is_some()
        && state.secret(variable).is_none()
}

/// An annotation that is missing or wrong.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.clone().into_reason())]
pub struct InvalidAnnotation {
    /// Its name.
    pub name: String,
    /// What is wrong, and the remedy.
    pub problem: Reason,
}

impl InvalidAnnotation {
    pub(super) fn into_reason(self) -> Reason {
        reason::lease_annotation(self.name).then(self.problem)
    }
}

fn invalid(name: &str, value: Option<&str>, expected: Reason) -> InvalidAnnotation {
    let problem = match value {
        Some(value) => reason::has_value(format_args!("{value:.100}")),
        None => reason::is_missing(),
    };
    InvalidAnnotation { name: name.to_owned(), problem: problem.then(expected) }
}

fn annotations<'a>(state: &'a State, id: &'a ResourceId) -> Vec<(&'a str, &'a str)> {
    state.annotations(id).map(|(name, annotation)| (name, annotation.value.as_str())).collect()
}

fn find<'a>(annotations: &[(&str, &'a str)], name: &str) -> Option<&'a str> {
    annotations.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
}

/// The log decides by `known`, so it must not grow with the table of annotations.
fn refuse_unknown(
    annotations: &[(&str, &str)],
    prefix: &str,
    known: &[&str],
) -> Result<(), InvalidAnnotation> {
    match annotations.iter().find(|(name, _)| name.starts_with(prefix) && !known.contains(name)) {
        None => Ok(()),
        Some((name, _)) => Err(InvalidAnnotation {
            name: format!("{name:.100}"),
            problem: reason::is_unsupported(known.join(", ")),
        }),
    }
}

/// The kind of a database server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Engine {
    /// PostgreSQL.
    PostgreSql,
    /// MySQL or MariaDB.
    MySql,
}

impl Engine {
    /// The value of [`TYPE_ANNOTATION`].
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::PostgreSql => "postgresql",
            Self::MySql => "mysql",
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        [Self::PostgreSql, Self::MySql].into_iter().find(|engine| engine.as_str() == text)
    }
}

/// A policy below [`ISSUERS_POLICY`] that describes a database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseIssuer {
    /// The kind of server.
    pub engine: Engine,
    /// The database roles that variables may request.
    pub roles: Vec<String>,
    /// See [`STORED_CODE_ANNOTATION`]. Without the annotation, such roles are granted and reported.
    pub allows_stored_code: Option<bool>,
}

impl DatabaseIssuer {
    /// Checks the annotations of an issuer's policy, given as names and values.
    pub fn validate(annotations: &[(&str, &str)]) -> Result<(), InvalidAnnotation> {
        refuse_unknown(
            annotations,
            annotation::ISSUER_PREFIX,
            &[TYPE_ANNOTATION, ROLES_ANNOTATION, STORED_CODE_ANNOTATION],
        )?;
        let stored_code = find(annotations, STORED_CODE_ANNOTATION);
        if stored_code.is_some_and(|text| text.parse::<bool>().is_err()) {
            return Err(invalid(STORED_CODE_ANNOTATION, stored_code, reason::a_boolean()));
        }
        let kind = find(annotations, TYPE_ANNOTATION);
        kind.and_then(Engine::parse)
            .ok_or_else(|| invalid(TYPE_ANNOTATION, kind, reason::an_engine()))?;
        let roles = find(annotations, ROLES_ANNOTATION);
        roles.map(drop).ok_or_else(|| invalid(ROLES_ANNOTATION, None, reason::database_roles()))
    }

    /// The issuer with this name, if it is one for a database.
    pub fn of(state: &State, key: &IssuerKey) -> Option<Self> {
        let policy = issuer_policy(key)?;
        let engine = Engine::parse(&state.annotation(&policy, TYPE_ANNOTATION)?.value)?;
        let roles = state.annotation(&policy, ROLES_ANNOTATION).map_or("", |roles| &roles.value);
        let roles =
            roles.split(',').flat_map(str::split_ascii_whitespace).map(str::to_owned).collect();
        let allows_stored_code =
            state.annotation(&policy, STORED_CODE_ANNOTATION).map(|one| one.value == "true");
        Some(Self { engine, roles, allows_stored_code })
    }

    /// The database issuers of an account, by name.
    pub fn all<'a>(
        state: &'a State,
        account: &'a AccountName,
    ) -> impl Iterator<Item = (IssuerKey, Self)> {
        let keys = state
            .resources_with_prefix(account, ISSUERS_POLICY)
            .filter_map(|(id, _)| issuer_key(id));
        keys.filter_map(|key| Self::of(state, &key).map(|issuer| (key, issuer)))
    }
}

/// The terms on which a dynamic variable leases database users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terms {
    /// The name of the issuer.
    pub issuer: String,
    /// The database role to grant.
    pub role: String,
    /// How long a lease is valid after it is issued or renewed.
    pub ttl: Duration,
    /// How long a lease can be valid in total.
    pub max_ttl: Duration,
    /// How many leases can exist at one time.
    pub max_leases: u32,
}

impl Terms {
    /// The terms of an existing variable.
    pub fn of(state: &State, variable: &ResourceId) -> Result<Self, InvalidAnnotation> {
        Self::parse(state, variable.account(), &annotations(state, variable))
    }

    /// Parses the annotations of a variable, given as names and values, and checks them against its issuer.
    pub fn parse(
        state: &State,
        account: &AccountName,
        annotations: &[(&str, &str)],
    ) -> Result<Self, InvalidAnnotation> {
        refuse_unknown(
            annotations,
            annotation::DYNAMIC_PREFIX,
            &[
                ISSUER_ANNOTATION,
                annotation::DYNAMIC_ROLE,
                annotation::DYNAMIC_TTL,
                annotation::DYNAMIC_MAX_TTL,
                annotation::DYNAMIC_MAX_LEASES,
            ],
        )?;
        let name = find(annotations, ISSUER_ANNOTATION);
        let key =
            IssuerKey { account: account.clone(), issuer: name.unwrap_or_default().to_owned() };
        let issuer = DatabaseIssuer::of(state, &key)
            .ok_or_else(|| invalid(ISSUER_ANNOTATION, name, reason::an_issuer()))?;
        let requested = find(annotations, annotation::DYNAMIC_ROLE);
        let role = (issuer.roles.into_iter().find(|role| Some(role.as_str()) == requested))
            .ok_or_else(|| invalid(annotation::DYNAMIC_ROLE, requested, reason::a_listed_role()))?;
        let number = |name: &str, unit: &str, range: RangeInclusive<u32>| {
            let Some(text) = find(annotations, name) else { return Ok(None) };
            text.parse().ok().filter(|number| range.contains(number)).map(Some).ok_or_else(|| {
                invalid(name, Some(text), reason::a_number(unit, range.start(), range.end()))
            })
        };
        let ttl =
            number(annotation::DYNAMIC_TTL, "seconds", LEASE_SECONDS_MIN..=LEASE_SECONDS_MAX)?;
        let max_ttl = number(
            annotation::DYNAMIC_MAX_TTL,
            "seconds",
            ttl.unwrap_or(LEASE_SECONDS_MIN)..=LEASE_SECONDS_MAX,
        )?
        .unwrap_or(ttl.unwrap_or(0).max(DAY));
        Ok(Self {
            issuer: key.issuer,
            role,
            ttl: Duration::from_secs(ttl.unwrap_or(max_ttl.min(3600)).into()),
            max_ttl: Duration::from_secs(max_ttl.into()),
            max_leases: number(annotation::DYNAMIC_MAX_LEASES, "leases", 1..=LEASES_MAX)?
                .unwrap_or(500),
        })
    }
}
