//! The file formats of `summon.files` and `@SUMMONENVFILE`.

use std::collections::BTreeMap;

use conclave_common::text::Text;
use zeroize::Zeroizing;

use super::entry::is_word_character;
use crate::routes::batch::Secret;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Yaml,
    Json,
    Dotenv,
    Properties,
    Bash,
    EnvFile,
}

impl Format {
    pub(super) fn parse(name: &str) -> Result<Self, String> {
        match name {
            "yaml" => Ok(Self::Yaml),
            "json" => Ok(Self::Json),
            "dotenv" => Ok(Self::Dotenv),
            "properties" => Ok(Self::Properties),
            "bash" => Ok(Self::Bash),
            "template" => Err("the template format requires a template field".to_owned()),
            _ => Err(format!(
                "unknown format {name:?}; use yaml, json, dotenv, properties, bash or template"
            )),
        }
    }

    pub(super) fn allows(self, alias: &str) -> bool {
        let is_allowed = |c| is_word_character(c) || (c == '.' && self == Self::Properties);
        matches!(self, Self::Yaml | Self::Json)
            || (alias.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
                && alias.chars().all(is_allowed))
    }

    pub(super) fn render(self, values: &BTreeMap<String, Secret>) -> Result<Secret, String> {
        let mut items = Zeroizing::new(Vec::new());
        for (alias, value) in values {
            let value = str::from_utf8(value).map_err(|_| {
                format!("the value of {alias} is not valid UTF-8; use !var:file or a template")
            })?;
            items.push(self.item(alias, value));
        }
        let (start, separator, end) = match self {
            Self::Json => ("{", ",", "}"),
            Self::EnvFile => ("", "\n", "\n"),
            Self::Yaml | Self::Dotenv | Self::Properties | Self::Bash => ("", "\n", ""),
        };
        Ok([start, &Zeroizing::new(items.join(separator)), end].concat().into_bytes().into())
    }

    fn item(self, alias: &str, value: &str) -> String {
        match self {
            Self::Yaml => [&quote(alias), ": ", &quote(value)].concat(),
            Self::Json => [&quote(alias), ":", &quote(value)].concat(),
            // Within Summon's double quotes, a shell would run the commands in a value.
            Self::Bash => {
                ["export ", alias, "='", &Zeroizing::new(value.replace('\'', r"'\''")), "'"]
                    .concat()
            }
            Self::EnvFile if !value.contains([' ', '\t', '\n', '\r', '"', '\'', '\\']) => {
                [alias, "=", value].concat()
            }
            Self::Dotenv | Self::Properties | Self::EnvFile => [alias, "=", &quote(value)].concat(),
        }
    }
}

/// A string that is valid in both JSON and YAML.
fn quote(text: &str) -> Zeroizing<String> {
    let json = Zeroizing::new(serde_json::to_string(text).unwrap_or_default());
    Text::line(json.as_str()).to_string().into()
}
