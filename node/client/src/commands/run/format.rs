//! The formats of `summon.files` and `@SUMMONENVFILE`. Unlike an export, such a file never lacks a key.

use std::collections::{BTreeMap, BTreeSet};

use conclave_api_types::file_writer::{Format, Problem, Style};

use crate::routes::batch::Secret;

pub(super) fn parse(name: &str) -> Result<Format, String> {
    match name {
        "yaml" => Ok(Format::Yaml),
        "json" => Ok(Format::Json),
        "dotenv" => Ok(Format::Dotenv),
        "docker" => Ok(Format::Docker),
        "shell" | "bash" => Ok(Format::Shell),
        "properties" => Ok(Format::Properties),
        _ => Err(format!(
            "unknown format {name:?}; use yaml, json, dotenv, docker, shell or properties"
        )),
    }
}

/// The contents of a file. `name` is how messages refer to it.
pub(super) fn render(
    name: &str,
    (format, style): (Format, Style),
    values: &BTreeMap<String, Secret>,
    warnings: &mut BTreeSet<String>,
) -> Result<Secret, String> {
    let values = values.iter().map(|(key, value)| (key.as_str(), value.as_slice()));
    let mut written = format.write(style, values);
    for (problem, keys) in written.problems {
        let keys = keys.join(", ");
        if problem == Problem::Binary {
            return Err(format!(
                "{name}: the value of {keys} is not valid UTF-8; use !var:file or a template"
            ));
        }
        let message = format!("{name}: {}", problem.explain(&keys));
        if problem.omits_key() {
            return Err(message);
        }
        warnings.insert(message);
    }
    Ok(std::mem::take(&mut *written.text).into_bytes().into())
}
