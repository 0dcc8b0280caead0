//! Describes the routes that import hosts and API keys from another server.

use conclave_api_types::imports::{ApiKeyImport, EnrolledHost, ExistingApiKey, ImportedHost};

use super::operation::ParameterType::Text;
use super::operation::{Operation, json, operation};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        operation("imports.host", "Create a host that has enrolled on another server")
            .accepts(json::<EnrolledHost>(), "The host")
            .responds(201, json::<ImportedHost>(), "The host, which belongs to no policy or layer")
            .errors([403, 404, 409, 422]),
        operation("imports.api_key", "Replace a role's first API key with an existing key")
            .query("dryRun", Text, "If true, only compare the key with the role's current key")
            .accepts(json::<ExistingApiKey>(), "The key")
            .responds(200, json::<ApiKeyImport>(), "The state of the role's key")
            .errors([403, 404, 422]),
    ]
}
