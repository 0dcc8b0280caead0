//! Reports that are lists of figures, each compared with its limit.

use serde::Serialize;

use crate::report::{Provenance, maximum, median};

/// All figures.
#[derive(Debug, Serialize)]
pub struct FigureReport<Sizes> {
    /// Where and when.
    pub provenance: Provenance,
    /// How much was measured.
    pub sizes: Sizes,
    /// In the order in which they were measured.
    pub figures: Vec<Figure>,
}

/// One result.
#[derive(Debug, Serialize)]
pub struct Figure {
    /// What was measured, with the unit.
    pub name: &'static str,
    /// The result.
    pub value: f64,
    /// What the result must stay below; `None` if it only helps to read another.
    pub limit: Option<f64>,
    /// What the result must reach.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<f64>,
    /// The values that the result summarizes.
    pub rounds: Vec<f64>,
}

impl Figure {
    pub(crate) fn single(name: &'static str, value: f64) -> Self {
        Self { name, value, limit: None, target: None, rounds: Vec::new() }
    }

    pub(crate) fn median(name: &'static str, rounds: Vec<f64>) -> Self {
        Self { name, value: median(rounds.iter().copied()), limit: None, target: None, rounds }
    }

    pub(crate) fn worst(name: &'static str, rounds: Vec<f64>) -> Self {
        Self { name, value: maximum(&rounds), limit: None, target: None, rounds }
    }

    pub(crate) fn below(self, limit: f64) -> Self {
        Self { limit: Some(limit), ..self }
    }

    pub(crate) fn at_least(self, target: f64) -> Self {
        Self { target: Some(target), ..self }
    }

    pub(crate) fn line(&self) -> String {
        let verdict = match (self.limit, self.target) {
            (Some(limit), _) if self.value < limit => format!("  within the limit of {limit}"),
            (Some(limit), _) => format!("  EXCEEDS the limit of {limit}"),
            (_, Some(target)) if self.value >= target => format!("  meets the target of {target}"),
            (_, Some(target)) => format!("  MISSES the target of {target}"),
            (None, None) => String::new(),
        };
        format!("{:<52} {:>10.2}{verdict}", self.name, self.value)
    }
}

impl<Sizes> FigureReport<Sizes> {
    /// The report as text.
    pub fn text(&self) -> String {
        let lines: Vec<_> = self.figures.iter().map(Figure::line).collect();
        format!("{} on {}\n{}", self.provenance.commit, self.provenance.processor, lines.join("\n"))
    }
}
