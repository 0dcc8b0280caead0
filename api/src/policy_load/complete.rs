//! Completes the plan of a policy load with what only the API can create.

use conclave_api_core::credentials::api_keys::{new_api_key, seal_api_key};
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{Cipher, Secret};
use conclave_api_core::quota::Client;
use conclave_api_core::request::secret_value::seal_value;
use conclave_api_core::services::Services;
use conclave_domain::model::event::Event;
use conclave_domain::model::records::{NewApiKey, Version};
use conclave_domain::types::id::RoleId;
use conclave_policy::Plan;
use zeroize::Zeroizing;

/// A role and its new API key in plain text.
pub(crate) type FreshKey = (RoleId, Zeroizing<String>);

/// Adds to a plan: API keys, password hashes, and sealed values
/// of public keys.
pub(crate) async fn complete_plan(
    services: &Services,
    cipher: &Cipher,
    mut plan: Plan,
) -> Result<(Vec<Event>, Vec<FreshKey>), ApiError> {
    let mut fresh = Vec::with_capacity(plan.credentials.len());
    let mut sealed = Vec::<NewApiKey>::with_capacity(plan.credentials.len());
    for (role, _) in &plan.credentials {
        let key = new_api_key()?;
        sealed.push(seal_api_key(cipher, role, &key)?);
        fresh.push((role.clone(), key));
    }
    let public_keys = std::mem::take(&mut plan.public_keys);
    let mut in_order = sealed.into_iter();
    let mut short = false;
    let nothing = || NewApiKey {
        sealed: conclave_domain::model::records::Sealed(Vec::new()),
        digest: conclave_domain::model::records::Digest([0; 32]),
    };
    let mut changes = plan.into_changes(|_role| {
        in_order.next().unwrap_or_else(|| {
            short = true;
            nothing()
        })
    });
    if short {
        return Err(ApiError::Internal(
            "not enough API keys were generated for the policy load".to_owned(),
        ));
    }
    for (role, _) in &fresh {
        // The operator can configure initial passwords for new users.
        let password = services.settings().user_passwords.password_for(role);
        if let Some(password) = password {
            let password_hash = services.passwords.hash(Client::of_role(role), password).await?;
            changes.push(Event::PasswordChanged { role: role.clone(), password_hash });
        }
    }
    for (resource, value) in public_keys {
        let secret = Secret::new(value.into_bytes());
        let (value, fingerprint) = seal_value(cipher, &resource, &secret)?;
        changes.push(Event::SecretVersionAdded {
            resource,
            // Placeholder: the log assigns the next version.
            version: Version(1),
            fingerprint,
            value: Some(value),
        });
    }
    Ok((changes, fresh))
}
