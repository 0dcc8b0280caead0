//! Parses and writes `.conjurrc` and `/etc/conjur.conf`, the YAML files that all Conjur clients share. Python
//! clients write `conjur_url` and `conjur_account`; `appliance_url` and `account` of the others take precedence.

use saphyr_parser::{Event, Parser, ScalarStyle};

/// The contents of such a file; unknown keys are ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Conjurrc {
    /// `account`, or `conjur_account`.
    pub account: Option<String>,
    /// `appliance_url`, or `conjur_url`.
    pub appliance_url: Option<String>,
    /// `cert_file`.
    pub cert_file: Option<String>,
    /// `netrc_path`.
    pub netrc_path: Option<String>,
    /// `authn_type`.
    pub authn_type: Option<String>,
    /// `service_id`.
    pub service_id: Option<String>,
    /// `jwt_file`.
    pub jwt_file: Option<String>,
    /// `jwt_host_id`.
    pub jwt_host: Option<String>,
    /// `credential_storage`.
    pub credential_storage: Option<String>,
}

impl Conjurrc {
    /// Parses the file's text.
    ///
    /// # Errors
    /// What is wrong, with its line.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (mut found, mut python) = (Self::default(), Self::default());
        let mut key: Option<String> = None;
        let mut depth = 0_u32;
        for event in Parser::new_from_str(text) {
            let (event, span) = event
                .map_err(|error| format!("line {}: {}", error.marker().line(), error.info()))?;
            match event {
                Event::MappingStart(..) | Event::SequenceStart(..) => {
                    if depth == 0 && !matches!(event, Event::MappingStart(..)) {
                        return Err(format!("line {}: expected `key: value`", span.start.line()));
                    }
                    depth += 1;
                }
                Event::MappingEnd | Event::SequenceEnd => {
                    depth = depth.saturating_sub(1);
                    if depth == 1 {
                        key = None;
                    }
                }
                Event::Scalar(value, style, ..) if depth == 1 => match key.take() {
                    None => key = Some(value.into_owned()),
                    Some(key) => {
                        let is_nothing = style == ScalarStyle::Plain
                            && matches!(value.as_ref(), "~" | "null" | "Null" | "NULL");
                        let value = (!is_nothing && !value.is_empty()).then(|| value.into_owned());
                        match key.strip_prefix("conjur_") {
                            Some("url") => python.appliance_url = value,
                            Some("account") => python.account = value,
                            _ => found.set(&key, value),
                        }
                    }
                },
                Event::Scalar(_, _, _, _) if depth == 0 => {
                    return Err(format!("line {}: expected `key: value`", span.start.line()));
                }
                Event::Alias(_) if depth <= 1 => {
                    return Err(format!(
                        "line {}: YAML aliases are not supported",
                        span.start.line()
                    ));
                }
                Event::Scalar(..)
                | Event::Alias(_)
                | Event::Nothing
                | Event::StreamStart
                | Event::StreamEnd
                | Event::DocumentStart(_)
                | Event::DocumentEnd => {}
            }
        }
        Ok(found.with_fallback(python))
    }

    fn set(&mut self, key: &str, value: Option<String>) {
        match key {
            "account" => self.account = value,
            "appliance_url" => self.appliance_url = value,
            "cert_file" => self.cert_file = value,
            "netrc_path" => self.netrc_path = value,
            "authn_type" => self.authn_type = value,
            "service_id" => self.service_id = value,
            "jwt_file" => self.jwt_file = value,
            "jwt_host_id" => self.jwt_host = value,
            "credential_storage" => self.credential_storage = value,
            _ => {}
        }
    }

    /// These settings, with missing ones taken from `below`.
    #[must_use]
    pub fn with_fallback(self, below: Self) -> Self {
        Self {
            account: self.account.or(below.account),
            appliance_url: self.appliance_url.or(below.appliance_url),
            cert_file: self.cert_file.or(below.cert_file),
            netrc_path: self.netrc_path.or(below.netrc_path),
            authn_type: self.authn_type.or(below.authn_type),
            service_id: self.service_id.or(below.service_id),
            jwt_file: self.jwt_file.or(below.jwt_file),
            jwt_host: self.jwt_host.or(below.jwt_host),
            credential_storage: self.credential_storage.or(below.credential_storage),
        }
    }

    /// Formats the file like the Conjur command line does.
    pub fn to_text(&self) -> String {
        let mut text = String::from("---\n");
        let rows = [
            ("account", &self.account),
            ("appliance_url", &self.appliance_url),
            ("cert_file", &self.cert_file),
            ("netrc_path", &self.netrc_path),
            ("authn_type", &self.authn_type),
            ("service_id", &self.service_id),
            ("jwt_file", &self.jwt_file),
            ("jwt_host_id", &self.jwt_host),
            ("credential_storage", &self.credential_storage),
        ];
        for (key, value) in rows {
            if let Some(value) = value {
                let escaped = value.replace('\\', "\\\\").replace('"', "\\\"");
                text.extend([key, ": \"", &escaped, "\"\n"]);
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conjurrc_reads_back_what_it_writes() {
        let written = Conjurrc {
            account: Some("dev".to_owned()),
            appliance_url: Some("https://localhost:8443".to_owned()),
            cert_file: Some("/home/a \"b\"/ca.pem".to_owned()),
            ..Conjurrc::default()
        };
        assert_eq!(Conjurrc::parse(&written.to_text()), Ok(written));
    }

    #[test]
    fn unknown_keys_are_ignored() {
        let text = "---\nplugins: [a, b]\nother: {account: no}\naccount: yes\n";
        assert_eq!(Conjurrc::parse(text).unwrap().account.as_deref(), Some("yes"));
    }

    #[test]
    fn list_at_top_level_is_refused() {
        assert!(Conjurrc::parse("- a\n- b\n").unwrap_err().contains("line 1"));
    }

    #[test]
    fn appliance_url_wins_over_conjur_url() {
        let python = "---\ncert_file: ''\nconjur_account: dev\nconjur_url: https://a\n";
        let read = Conjurrc::parse(python).unwrap();
        assert_eq!(read.account.as_deref(), Some("dev"));
        assert_eq!(read.appliance_url.as_deref(), Some("https://a"));
        assert_eq!(read.cert_file, None);
        for text in ["appliance_url: https://b\n", "appliance_url:\thttps://b\n"] {
            let read = Conjurrc::parse(&format!("{text}{}", &python[4..])).unwrap();
            assert_eq!(read.appliance_url.as_deref(), Some("https://b"));
        }
        let empty = Conjurrc::parse(&format!("appliance_url: ~\n{}", &python[4..])).unwrap();
        assert_eq!(empty.appliance_url.as_deref(), Some("https://a"));
    }
}
