//! Reads the `ca/…` and `certificate/…` annotations of a resource.

use std::time::Duration;

use crate::model::annotation::value::{ca_duration, is_same_ca_name, words};
use crate::model::feature_level;
use crate::model::outcome::reason::{self, Reason};
use crate::state::State;
use crate::types::id::ResourceId;

/// The annotations of one resource.
#[derive(Debug, Clone)]
pub struct Annotations<'a> {
    all: Vec<(&'a str, &'a str)>,
    /// Whether [`feature_level::CERTIFICATE_RULES`] applies.
    has_current_rules: bool,
}

/// The error for an annotation with an invalid value.
pub fn invalid(name: &str, value: &str, remedy: Reason) -> Reason {
    reason::ca_annotation(name, value).then(remedy)
}

impl<'a> Annotations<'a> {
    /// The annotations of a resource.
    pub fn of(state: &'a State, resource: &ResourceId) -> Self {
        let all = state.annotations(resource).map(|(name, one)| (name, one.value.as_str()));
        Self::new(all.collect(), state.feature_level() >= feature_level::CERTIFICATE_RULES)
    }

    pub(super) fn new(all: Vec<(&'a str, &'a str)>, has_current_rules: bool) -> Self {
        Self { all, has_current_rules }
    }

    pub(super) fn has_current_rules(&self) -> bool {
        self.has_current_rules
    }

    /// Parses the annotations. If only the current rules reject them, they were stored while the invalid ones
    /// were ignored, and they keep the meaning that they had.
    pub(super) fn parse<T>(self, parse: impl Fn(&Self) -> Result<T, Reason>) -> Result<T, Reason> {
        let current = parse(&self);
        current
            .or_else(|error| parse(&Self { has_current_rules: false, ..self }).map_err(|_| error))
    }

    /// The value of an annotation, unless it is blank.
    pub fn text(&self, name: &str) -> Option<&'a str> {
        let respelled = || {
            self.all
                .iter()
                .find(|(known, _)| self.has_current_rules && is_same_ca_name(known, name))
        };
        let found = self.all.iter().find(|(known, _)| *known == name).or_else(respelled)?;
        Some(found.1.trim()).filter(|text| !text.is_empty())
    }

    /// The words in a value.
    pub fn words(&self, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        words(self.text(name).unwrap_or_default())
    }

    pub(super) fn each<T>(
        &self,
        name: &str,
        remedy: fn() -> Reason,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Vec<T>, Reason> {
        self.words(name)
            .map(|word| parse(word).ok_or_else(|| invalid(name, word, remedy())))
            .collect()
    }

    /// Parses a value, if there is one.
    ///
    /// # Errors
    /// A reason with the name, the value and the remedy.
    pub fn choice<T>(
        &self,
        name: &str,
        remedy: fn() -> Reason,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Reason> {
        self.text(name)
            .map(|text| parse(text).ok_or_else(|| invalid(name, text, remedy())))
            .transpose()
    }

    /// A duration in ISO 8601.
    ///
    /// # Errors
    /// As [`Annotations::choice`].
    pub fn duration(&self, name: &str) -> Result<Option<Duration>, Reason> {
        self.choice(name, reason::specify_duration, ca_duration)
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, Reason> {
        Ok(self.choice(name, reason::specify_flag, |text| text.parse().ok())?.unwrap_or_default())
    }
}
