//! Describes the routes that manage the secret IDs of hosts.

use conclave_api_types::secret_ids::{RegisteredSecretId, SecretIdRegistration};

use super::operation::BodyType::{Empty, Json};
use super::operation::ParameterType::Text;
use super::operation::{Operation, json, operation};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        operation("secret_ids.list", "List the AppRole secret IDs of a host")
            .responds(200, json::<Vec<RegisteredSecretId>>(), "The secret IDs, oldest first")
            .errors([403, 404]),
        operation("secret_ids.add", "Register AppRole secret IDs in one atomic change")
            .accepts(json::<SecretIdRegistration>(), "The secret IDs")
            .responds(200, json::<Vec<RegisteredSecretId>>(), "One item for each value, in order")
            .responds(409, Json("Error"), "They were registered, but one has been revoked since")
            .errors([403, 404, 422]),
        operation("secret_ids.revoke", "Revoke a secret ID and the tokens obtained with it")
            .required_query("accessor", Text, "The accessor of the secret ID")
            .responds(204, Empty, "The secret ID is revoked")
            .errors([403, 404, 422]),
    ]
}
