//! What the annotations of a variable ask of its rotation.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use conclave_domain::model::annotation;
use conclave_domain::rules::lease::Engine;
use conclave_domain::state::ROTATOR_ANNOTATION;
use conclave_storage::seal::PASSWORD_CHARS_MIN;

use crate::running_node::rotations::RotationError;

const ROTATORS: [(&str, Engine); 2] =
    [("postgresql/password", Engine::PostgreSql), ("mysql/password", Engine::MySql)];
/// The annotation that says how long a value is valid.
const TTL: &str = annotation::ROTATION_TTL;
/// The annotation that makes two users take turns.
pub(super) const ALTERNATE: &str = annotation::ROTATION_ALTERNATE;
const LENGTH_DEFAULT: usize = 20;
/// Longer passwords are not accepted everywhere.
const LENGTHS: RangeInclusive<usize> = PASSWORD_CHARS_MIN..=256;

type Annotations<'a> = BTreeMap<&'a str, &'a str>;

#[derive(Debug)]
pub(super) struct Rotator {
    pub(super) engine: Engine,
    pub(super) ttl: Duration,
    pub(super) alternates: bool,
    pub(super) length: usize,
    pub(super) length_annotation: String,
}

impl Rotator {
    pub(super) fn parse(annotations: &Annotations<'_>) -> Result<Self, RotationError> {
        let name = annotations.get(ROTATOR_ANNOTATION).copied().unwrap_or_default();
        let (_, engine) =
            ROTATORS.into_iter().find(|(known, _)| *known == name).ok_or_else(|| {
                let known = ROTATORS.map(|(known, _)| known).join(", ");
                RotationError::new(format!("unknown rotator {name:?}; available: {known}"))
            })?;
        let alternates = annotations.get(ALTERNATE).map_or(Ok(false), |text| {
            text.parse().map_err(|_| {
                RotationError::new(format!("{ALTERNATE} = {text:?} must be true or false"))
            })
        })?;
        let length_annotation = format!("rotation/{name}/length");
        let (ttl, length) = (ttl(annotations)?, length(annotations, &length_annotation)?);
        Ok(Self { engine, ttl, alternates, length, length_annotation })
    }
}

fn ttl(annotations: &Annotations<'_>) -> Result<Duration, RotationError> {
    let text = annotations
        .get(TTL)
        .ok_or_else(|| RotationError::new(format!("the annotation {TTL} is missing")))?;
    annotation::value::rotation_interval(text).ok_or_else(|| {
        RotationError::new(format!(
            "{TTL} = {text:?} is not a valid duration; use a value such as P1D"
        ))
    })
}

fn length(annotations: &Annotations<'_>, name: &str) -> Result<usize, RotationError> {
    let Some(text) = annotations.get(name) else { return Ok(LENGTH_DEFAULT) };
    text.parse().ok().filter(|length| LENGTHS.contains(length)).ok_or_else(|| {
        let (least, most) = LENGTHS.into_inner();
        RotationError::new(format!("{name} = {text:?} must be a number from {least} to {most}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ttl_annotation_accepts_valid_durations_only() {
        let life = |text: Option<&str>| ttl(&text.map(|text| (TTL, text)).into_iter().collect());
        assert_eq!(life(Some("PT1M")).unwrap(), Duration::from_mins(1));
        assert!(life(None).unwrap_err().to_string().contains("missing"));
        for bad in ["PT0S", "P9999W", "daily"] {
            assert!(life(Some(bad)).unwrap_err().to_string().contains(bad));
        }
    }

    #[test]
    fn optional_annotations_are_obeyed_or_reported() {
        const LENGTH: &str = "rotation/mysql/password/length";
        let with = |name, value| {
            Rotator::parse(
                &[(ROTATOR_ANNOTATION, "mysql/password"), (TTL, "P1D"), (name, value)].into(),
            )
        };
        let rotator = with(LENGTH, "40").unwrap();
        assert_eq!(
            (rotator.engine, rotator.length, rotator.alternates),
            (Engine::MySql, 40, false)
        );
        assert!(with(ALTERNATE, "true").unwrap().alternates);
        for (name, value) in [(LENGTH, "15"), (ALTERNATE, "yes")] {
            assert!(with(name, value).unwrap_err().to_string().contains(name));
        }
    }
}
