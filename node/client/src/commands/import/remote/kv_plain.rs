//! Converts a mount that the target cannot have. Each field becomes the declared variable `MOUNT/PATH/FIELD`.

use std::collections::BTreeSet;

use conclave_domain::model::annotation;

use super::contents::{Contents, LocalId, Record};
use super::kv_model::KvMount;

pub(super) fn add_variables(contents: &mut Contents, mount: &KvMount) {
    let policy = LocalId::new("policy", &mount.name);
    for secret in &mount.secrets {
        let Some(fields) = secret.current() else { continue };
        let path = format!("{}/{}", mount.name, secret.path);
        let names: BTreeSet<_> = secret.readable().flat_map(|(_, old)| old.keys()).collect();
        for field in names.into_iter().filter(|name| !fields.contains_key(*name)) {
            let note = format!("field {field} of {path}: it exists only in previous versions");
            contents.not_copied.push(note);
        }
        for (field, value) in fields {
            let id = LocalId::new("variable", &format!("{path}/{field}"));
            contents.values.insert(id.clone(), value.to_bytes());
            if mount.is_versioned {
                let versions = secret
                    .readable()
                    .filter_map(|(number, old)| Some((number, old.get(field)?.to_bytes())));
                contents.versions.insert(id.clone(), versions.collect());
            }
            let mut record = Record::new(policy.clone(), policy.clone());
            // With a prefix, because annotations such as rotation/rotator have an effect.
            for (name, text) in &secret.custom_metadata {
                record
                    .annotations
                    .insert(format!("{}{name}", annotation::VAULT_PREFIX), text.clone());
            }
            contents.records.insert(id, record);
        }
    }
}
