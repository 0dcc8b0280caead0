//! Describes and checks the valid values of an annotation.

use std::fmt;

/// The valid values. It is displayed as a phrase that can follow "specify".
#[derive(Debug, Clone, Copy)]
pub enum Syntax {
    /// Any text.
    Text,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// A whole number from the first to the second.
    Number(u32, u32),
    /// What the phrase describes and the function accepts.
    Parsed(&'static str, fn(&str) -> bool),
    /// Values that are separated by spaces or commas.
    List(&'static Self),
    /// Whitespace around the value is ignored.
    Trimmed(&'static Self),
    /// As `Trimmed`, and a blank value means that the annotation is not set.
    OrBlank(&'static Self),
}

impl Syntax {
    /// Whether a value is valid.
    pub fn accepts(&self, text: &str) -> bool {
        match *self {
            Self::Text => true,
            Self::OneOf(words) => words.contains(&text),
            Self::Number(min, max) => text.parse().is_ok_and(|n: u32| (min..=max).contains(&n)),
            Self::Parsed(_, accepts) => accepts(text),
            Self::List(item) => super::value::words(text.trim()).all(|word| item.accepts(word)),
            Self::Trimmed(inner) => inner.accepts(text.trim()),
            Self::OrBlank(inner) => text.trim().is_empty() || inner.accepts(text.trim()),
        }
    }
}

impl fmt::Display for Syntax {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Text => f.write_str("text"),
            Self::OneOf([others @ .., last]) if !others.is_empty() => {
                write!(f, "{} or {last}", others.join(", "))
            }
            Self::OneOf(only) => f.write_str(&only.concat()),
            Self::Number(min, max) => write!(f, "a number from {min} to {max}"),
            Self::Parsed(phrase, _) => f.write_str(phrase),
            Self::List(item) => write!(f, "a list of {item}"),
            Self::Trimmed(inner) | Self::OrBlank(inner) => inner.fmt(f),
        }
    }
}
