//! The policy variables that configure an authenticator service. They lie next to its webservice
//! and are decrypted only while they are read.

use std::collections::BTreeMap;

use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::secret_value::open_setting;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind};
use conclave_domain::types::text;
use zeroize::Zeroizing;

use super::attempt::Denied;

/// The values of the requested variables.
pub(crate) struct Variables {
    base: String,
    /// Only variables that policy declares; `None` if no value was ever set.
    values: BTreeMap<&'static str, Option<Zeroizing<String>>>,
}

impl Variables {
    /// Reads variables by their names relative to the webservice.
    pub(crate) fn read(
        call: &mut RequestContext,
        webservice: &ResourceId,
        names: &[&'static str],
    ) -> Result<Self, Denied> {
        let account = webservice.account();
        let base = webservice.identifier();
        let (version, cipher) = (call.version(), call.services.cipher()?);
        let view = version.view();
        let mut values = BTreeMap::new();
        for name in names {
            let id = Id::new(account.clone(), ResourceKind::Variable, &format!("{base}/{name}"));
            if let Some(id) = id.ok().filter(|id| view.state.resource(id).is_some()) {
                let value = open_setting(&view, &cipher, &id, None)?.map(|value| {
                    text::setting(value.expose_secret()).ok_or_else(|| {
                        Denied::new(format!("CONJ00037E Variable '{id}' is not UTF-8 text"))
                    })
                });
                values.insert(*name, value.transpose()?);
            }
        }
        Ok(Self { base: format!("{account}:variable:{base}"), values })
    }

    /// Whether policy declares the variable, with or without a value.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// The value of a variable that must be set.
    pub(crate) fn required(&self, name: &str) -> Result<&str, Denied> {
        self.optional(name)?.ok_or_else(|| {
            Denied::new(format!(
                "CONJ00036E Variable '{}/{name}' is not declared in policy",
                self.base
            ))
        })
    }

    /// The value of a variable that policy may omit. If it is declared, it must have a value.
    pub(crate) fn optional(&self, name: &str) -> Result<Option<&str>, Denied> {
        match self.values.get(name) {
            None => Ok(None),
            Some(Some(value)) if !value.trim().is_empty() => Ok(Some(value)),
            Some(_) => Err(Denied::new(format!(
                "CONJ00037E Missing value for resource: {}/{name}",
                self.base
            ))),
        }
    }

    /// The value of a variable that may be missing or empty.
    pub(crate) fn non_empty(&self, name: &str) -> Option<&str> {
        let value = self.values.get(name)?.as_ref()?;
        Some(value.as_str()).filter(|value| !value.trim().is_empty())
    }
}
