//! One value in `secrets.yml`: its tags, and the substitutions in its text.

use conclave_policy::dynamic::DYNAMIC_PREFIX;
use zeroize::Zeroizing;

/// The arguments of `-D`. The last definition of a name applies.
pub(super) type Definitions = [(String, String)];

pub(super) struct Entry {
    pub(super) source: Source,
    /// Replaces an empty value.
    pub(super) default: Zeroizing<String>,
    /// Whether the value is stored in a file, whose path takes its place.
    pub(super) is_file: bool,
}

pub(super) enum Source {
    Literal(Zeroizing<String>),
    Variable { id: String, field: Option<String> },
}

impl Entry {
    pub(super) fn parse(tag: &str, text: &str, definitions: &Definitions) -> Result<Self, String> {
        let (before, (default, after)) = tag
            .split_once("default='")
            .and_then(|(before, rest)| Some((before, rest.rsplit_once('\'')?)))
            .unwrap_or((tag, ("", "")));
        let (mut is_variable, mut is_file) = (false, false);
        for word in before.split(':').chain(after.split(':')) {
            match word {
                "var" => is_variable = true,
                "file" => is_file = true,
                "" | "str" | "int" | "bool" | "float" => {}
                _ => {
                    return Err(
                        "unknown tag; use !var, !file, !var:file or !str, or quote the value"
                            .to_owned(),
                    );
                }
            }
        }
        let text = substitute(text, definitions)?;
        let source = if is_variable { variable(&text)? } else { Source::Literal(text) };
        Ok(Self { source, default: default.to_owned().into(), is_file })
    }

    pub(super) fn variable(&self) -> Option<&str> {
        match &self.source {
            Source::Variable { id, .. } => Some(id),
            Source::Literal(_) => None,
        }
    }
}

fn variable(text: &str) -> Result<Source, String> {
    if text.trim().is_empty() {
        return Err("!var requires a variable ID, such as app/db/password".to_owned());
    }
    Ok(match text.rsplit_once('#').filter(|_| text.starts_with(DYNAMIC_PREFIX)) {
        Some((id, field)) => Source::Variable { id: id.to_owned(), field: Some(field.to_owned()) },
        None => Source::Variable { id: text.to_owned(), field: None },
    })
}

pub(super) fn is_word_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

fn substitute(mut text: &str, definitions: &Definitions) -> Result<Zeroizing<String>, String> {
    let mut result = Zeroizing::new(String::with_capacity(text.len()));
    while let Some((before, after)) = text.split_once('$') {
        text = after.trim_start_matches(is_word_character);
        let name = &after[..after.len() - text.len()];
        if name.is_empty() {
            result.extend([before, "$"]);
            text = text.strip_prefix('$').unwrap_or(text);
        } else if let Some((_, value)) = definitions.iter().rfind(|(defined, _)| defined == name) {
            result.extend([before, value]);
        } else {
            return Err(format!(
                "${name} is not defined; specify -D {name}=VALUE, or use $$ for a dollar sign"
            ));
        }
    }
    result.push_str(text);
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn substitution_is_not_recursive_and_keeps_other_dollar_signs() {
        let definitions = [("a".to_owned(), "$b".to_owned())];
        assert_eq!(*substitute("$a/$$a ${a} $$$a $", &definitions).unwrap(), "$b/$a ${a} $$b $");
        assert!(substitute("$ab", &definitions).is_err());
    }

    #[test]
    fn words_in_a_default_are_not_tags() {
        let entry = Entry::parse("default='a:file:b':var", "app/a#b", &[]).unwrap();
        assert_eq!((entry.default.as_str(), entry.is_file), ("a:file:b", false));
        assert_eq!(entry.variable(), Some("app/a#b"));
    }
}
