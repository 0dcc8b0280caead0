//! The values that the history shows of an event. Ciphertext and digests cannot be shown.

use std::fmt::Display;

use serde_json::Value;

use crate::model::pki::records::CaId;
use crate::model::records::{Availability, Version};
use crate::types::id::{AccountName, Id};
use crate::types::time::{LogIndex, Timestamp};

/// The value of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shown {
    /// A text, number, flag or list.
    Json(Value),
    /// A time, which the API formats.
    Time(Timestamp),
}

pub(crate) trait Show {
    /// `None` if the value is absent or an empty list.
    fn show(&self) -> Option<Shown>;
}

impl Show for Timestamp {
    fn show(&self) -> Option<Shown> {
        Some(Shown::Time(*self))
    }
}

impl<T: Show> Show for Option<T> {
    fn show(&self) -> Option<Shown> {
        self.as_ref()?.show()
    }
}

impl<T: Display> Show for Vec<T> {
    fn show(&self) -> Option<Shown> {
        (!self.is_empty()).then(|| Shown::Json(self.iter().map(T::to_string).collect()))
    }
}

macro_rules! show {
    ($($($Type:ty),+ => |$value:ident| $json:expr,)*) => {$($(
        impl Show for $Type {
            fn show(&self) -> Option<Shown> {
                let $value = self;
                Some(Shown::Json($json.into()))
            }
        }
    )+)*};
}

show! {
    bool, u32, u64, usize => |value| *value,
    Version, LogIndex => |number| number.0,
    str, String => |text| text.to_owned(),
    Id, AccountName, CaId => |id| id.to_string(),
    Availability => |availability| match availability {
        Self::Available => "available",
        Self::ByVersion => "by-version",
        Self::Deleted => "deleted",
    },
}
