//! The subset of Go's templates that `summon.files` can use: `secret`, `b64enc` and `b64dec`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use crate::commands::import::yaml::YamlError;
use crate::routes::batch::Secret;

const UNSUPPORTED: &str =
    "unsupported template action; use {{ secret \"ALIAS\" }}, optionally with b64enc or b64dec";
const DEPTH_MAX: usize = 8;

pub(super) struct Template(Vec<Part>);

enum Part {
    Text(String),
    Action(Action),
}

struct Action {
    alias: String,
    filters: Vec<Filter>,
}

#[derive(Clone, Copy)]
enum Filter {
    Encode,
    Decode,
}

impl Template {
    /// `line` is where the template begins in its file.
    pub(super) fn parse(
        text: &str,
        line: usize,
        is_alias: impl Fn(&str) -> bool,
    ) -> Result<Self, YamlError> {
        let (mut parts, mut rest) = (Vec::new(), text);
        while let Some((mut before, after)) = rest.split_once("{{") {
            let invalid =
                |message| (line + text[..text.len() - after.len()].matches('\n').count(), message);
            let mut input = Input(after);
            if after.starts_with('-') && input.accept("-") {
                before = before.trim_ascii_end();
            }
            let parsed = input.pipeline(0).zip(input.close());
            let (action, remainder) = parsed.ok_or_else(|| invalid(UNSUPPORTED.to_owned()))?;
            if !is_alias(&action.alias) {
                return Err(invalid(format!(
                    "unknown alias {:?}; add it to the secrets of this file",
                    action.alias
                )));
            }
            parts.extend([Part::Text(before.to_owned()), Part::Action(action)]);
            rest = remainder;
        }
        parts.push(Part::Text(rest.to_owned()));
        Ok(Self(parts))
    }

    pub(super) fn render(&self, values: &BTreeMap<String, Secret>) -> Result<Secret, String> {
        let parts = self.0.iter().map(|part| match part {
            Part::Text(text) => Ok(text.as_bytes().to_vec().into()),
            Part::Action(Action { alias, filters }) => {
                let value = values.get(alias).cloned().unwrap_or_default();
                let value = filters.iter().try_fold(value, |value, filter| filter.apply(value));
                value.ok_or_else(|| format!("the value of {alias} is not valid base64"))
            }
        });
        let parts: Vec<Secret> = parts.collect::<Result<_, _>>()?;
        Ok(parts.iter().map(|part| part.as_slice()).collect::<Vec<_>>().concat().into())
    }
}

impl Filter {
    fn apply(self, mut value: Secret) -> Option<Secret> {
        match self {
            Self::Encode => Some(STANDARD.encode(&value).into_bytes().into()),
            Self::Decode => {
                value.retain(|byte| !b"\r\n".contains(byte));
                STANDARD.decode(&value).ok().map(Zeroizing::new)
            }
        }
    }
}

/// The text that remains to be parsed.
struct Input<'a>(&'a str);

impl<'a> Input<'a> {
    fn accept(&mut self, token: &str) -> bool {
        self.0.trim_ascii_start().strip_prefix(token).map(|rest| self.0 = rest).is_some()
    }

    fn pipeline(&mut self, depth: usize) -> Option<Action> {
        let mut action = if self.accept("secret") {
            let quote = ["\"", "`"].into_iter().find(|quote| self.accept(quote))?;
            let (alias, rest) = self.0.split_once(quote)?;
            self.0 = rest;
            Action { alias: alias.to_owned(), filters: Vec::new() }
        } else {
            let filter = self.filter();
            if depth == DEPTH_MAX || !self.accept("(") {
                return None;
            }
            let mut inner = self.pipeline(depth + 1).filter(|_| self.accept(")"))?;
            inner.filters.extend(filter);
            inner
        };
        while self.accept("|") {
            action.filters.push(self.filter()?);
        }
        Some(action)
    }

    fn filter(&mut self) -> Option<Filter> {
        let filters = [("b64enc", Filter::Encode), ("b64dec", Filter::Decode)];
        filters.into_iter().find_map(|(name, filter)| self.accept(name).then_some(filter))
    }

    /// Returns the text after the action.
    fn close(mut self) -> Option<&'a str> {
        if self.accept("-}}") {
            Some(self.0.trim_ascii_start())
        } else {
            self.accept("}}").then_some(self.0)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_can_be_piped_or_called() {
        let text = "a {{- b64enc (secret `A`) }} {{secret \"A\"|b64enc|b64dec -}}\n.";
        let values = BTreeMap::from([("A".to_owned(), b"{{".to_vec().into())]);
        assert_eq!(
            *Template::parse(text, 1, |_| true).unwrap().render(&values).unwrap(),
            b"ae3s= {{."
        );
    }

    #[test]
    fn other_actions_are_rejected_with_their_line() {
        for action in [
            "{{ .SecretsArray }}",
            "{{ secret `B` }}",
            "{{ secret `A` | htmlenc }}",
            "{{ secret `A`",
        ] {
            let error = Template::parse(&format!("\n\n{action}"), 5, |alias| alias == "A").err();
            assert_eq!(error.unwrap().0, 7, "{action}");
        }
    }
}
