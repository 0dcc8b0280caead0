//! Parsers of single values. Their errors say how to fix the value.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use conclave_api_core::settings::TOKEN_SECONDS_MAX;
use conclave_domain::types::id::AccountName;
use ipnet::IpNet;
use serde_json::Value;

use super::declaration::to_toml;
use super::error::InvalidValue;
use super::files::LoadPurpose;

/// The value that was given for a setting; null if there is none.
#[derive(Clone, Copy)]
pub(super) struct Given<'a> {
    pub(super) value: &'a Value,
    /// Where a relative path starts.
    pub(super) directory: &'a Path,
    pub(super) purpose: LoadPurpose,
}

/// Why a value is refused.
pub(super) struct Wrong {
    /// The value, or its wrong part; `None` if it has the wrong type.
    pub(super) value: Option<String>,
    pub(super) fix: String,
}

impl From<InvalidValue> for Wrong {
    fn from(error: InvalidValue) -> Self {
        Self { value: Some(error.value), fix: error.fix }
    }
}

pub(super) type Parsed<T> = Result<T, Wrong>;

pub(super) fn wrong_type(fix: &str) -> Wrong {
    Wrong { value: None, fix: fix.to_owned() }
}

impl<'a> Given<'a> {
    pub(super) fn refuse(self, fix: impl Into<String>) -> Wrong {
        let value = self.text().map_or_else(|_| to_toml(self.value), str::to_owned);
        Wrong { value: Some(value), fix: fix.into() }
    }

    pub(super) fn text(self) -> Parsed<&'a str> {
        let text = if self.value.is_null() { Some("") } else { self.value.as_str() };
        text.ok_or_else(|| wrong_type("specify a string in quotes"))
    }

    /// A string for which `is_valid` holds.
    pub(super) fn matching(self, is_valid: impl Fn(&str) -> bool, fix: &str) -> Parsed<String> {
        let text = self.text()?;
        if is_valid(text) { Ok(text.to_owned()) } else { Err(self.refuse(fix)) }
    }

    pub(super) fn within<T>(self, range: RangeInclusive<T>) -> Parsed<T>
    where
        T: TryFrom<u64> + PartialOrd + Display,
    {
        let (number, from, to) = (integer(self)?, range.start(), range.end());
        let fix = || self.refuse(format!("specify a number from {from} to {to}"));
        range.contains(&number).then_some(number).ok_or_else(fix)
    }

    pub(super) fn at_least<T>(self, least: T, fix: &str) -> Parsed<T>
    where
        T: TryFrom<u64> + PartialOrd,
    {
        Some(integer(self)?)
            .filter(|number| (least..).contains(number))
            .ok_or_else(|| self.refuse(fix))
    }

    /// The value that has the given name.
    pub(super) fn one_of<T: Copy>(self, names: &[(&str, T)]) -> Parsed<T> {
        let text = self.text()?;
        names.iter().find(|(name, _)| *name == text).map(|(_, value)| *value).ok_or_else(|| {
            let quoted: Vec<String> = names.iter().map(|(name, _)| format!("{name:?}")).collect();
            self.refuse(format!("specify {}", quoted.join(" or ")))
        })
    }

    pub(super) fn list<T>(self, parse: impl Fn(Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let items =
            self.value.as_array().map(Vec::as_slice).filter(|items| !items.contains(&Value::Null));
        let items = items.or(self.value.is_null().then_some(&[]));
        let items = items.ok_or_else(|| wrong_type("specify a list: [ … , … ]"))?;
        items.iter().map(|value| parse(Self { value, ..self })).collect()
    }

    /// `None` if there is no value.
    pub(super) fn if_set<T>(self, parse: impl Fn(Self) -> Parsed<T>) -> Parsed<Option<T>> {
        (!self.value.is_null()).then(|| parse(self)).transpose()
    }

    /// `None` if there is no value, or an empty string.
    pub(super) fn optional<T>(self, parse: impl Fn(Self) -> Parsed<T>) -> Parsed<Option<T>> {
        (!self.text()?.trim().is_empty()).then(|| parse(self)).transpose()
    }
}

pub(super) fn string(it: Given<'_>) -> Parsed<String> {
    it.text().map(str::to_owned)
}

/// A string whose meaning depends on other settings, and which is checked with those.
pub(super) fn string_if_set(it: Given<'_>) -> Parsed<Option<String>> {
    it.if_set(string)
}

pub(super) fn url(it: Given<'_>) -> Parsed<String> {
    let url = it.text()?.trim_end_matches('/');
    let host = url.strip_prefix("https://").unwrap_or_default();
    if host.is_empty() || host.contains(char::is_whitespace) {
        return Err(it.refuse("specify an https:// URL"));
    }
    Ok(url.to_owned())
}

pub(super) fn flag(it: Given<'_>) -> Parsed<bool> {
    it.value.as_bool().ok_or_else(|| wrong_type("specify true or false"))
}

pub(super) fn integer<T: TryFrom<u64>>(it: Given<'_>) -> Parsed<T> {
    let number = it.value.as_u64().and_then(|number| T::try_from(number).ok());
    number.ok_or_else(|| wrong_type("specify a non-negative integer within the supported range"))
}

pub(super) fn milliseconds(it: Given<'_>) -> Parsed<Duration> {
    integer(it).map(Duration::from_millis)
}

/// A time in seconds, where 0 means never.
pub(super) fn seconds_or_never(it: Given<'_>) -> Parsed<Option<Duration>> {
    Ok(Some(integer(it)?).filter(|seconds| *seconds > 0).map(Duration::from_secs))
}

pub(super) fn days(days: u32) -> Duration {
    Duration::from_hours(24) * days
}

pub(super) fn token_lifetime(it: Given<'_>) -> Parsed<u32> {
    let fix = || it.refuse(format!("specify a number of seconds from 1 to {TOKEN_SECONDS_MAX}"));
    it.within(1..=TOKEN_SECONDS_MAX).map_err(|_| fix())
}

pub(super) fn path(it: Given<'_>) -> Parsed<PathBuf> {
    let is_path = |text: &str| !text.is_empty() && !text.contains('\0');
    Ok(it.directory.join(it.matching(is_path, "specify a path")?))
}

pub(super) fn account(it: Given<'_>) -> Parsed<AccountName> {
    AccountName::new(it.text()?)
        .map_err(|error| it.refuse(format!("specify a valid account name ({error})")))
}

pub(super) fn address(it: Given<'_>) -> Parsed<SocketAddr> {
    let fix = "specify an IP address and a port, such as \"0.0.0.0:8443\"";
    it.text()?.parse().map_err(|_| it.refuse(fix))
}

pub(super) fn network(it: Given<'_>) -> Parsed<IpNet> {
    let fix = "specify IP addresses or CIDR ranges, such as \"10.0.0.7\" or \"10.0.0.0/8\"";
    let text = it.text()?;
    text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).map_err(|_| it.refuse(fix))
}

pub(super) fn host_and_port(it: Given<'_>) -> Parsed<String> {
    let is_valid = |text: &str| {
        text.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port != 0)
        })
    };
    it.matching(is_valid, "specify host:port, such as \"n1.example.com:7443\"")
}
