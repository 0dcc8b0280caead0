//! Extracts the indexed fields from the text of an audit record.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};

#[derive(Deserialize)]
pub(super) struct Fields<'a> {
    pub(super) at: &'a str,
    #[serde(borrow)]
    pub(super) user: Option<Text<'a>>,
    #[serde(borrow, deserialize_with = "values")]
    pub(super) subject: Vec<Text<'a>>,
}

/// A string that is copied only if it contains escape sequences.
#[derive(Deserialize)]
pub(super) struct Text<'a>(#[serde(borrow)] pub(super) Cow<'a, str>);

/// The values of an object, whose names can repeat.
fn values<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Text<'de>>, D::Error> {
    struct Values;
    impl<'de> Visitor<'de> for Values {
        type Value = Vec<Text<'de>>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object with string values")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut values = Vec::new();
            while let Some((IgnoredAny, value)) = map.next_entry()? {
                values.push(value);
            }
            Ok(values)
        }
    }
    deserializer.deserialize_map(Values)
}
