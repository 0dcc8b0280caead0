//! Describes the routes for the bindings of an authenticator.

use conclave_api_types::identities::{AuthenticatorBindings, BindingSelection, ChangedBindings};

use super::operation::ParameterType::Number;
use super::operation::{Operation, json, operation};

pub(super) fn operations() -> Vec<Operation> {
    let list = |name, about| {
        operation(name, about)
            .query(
                "limit",
                Number,
                "The maximum number of bindings, from 1 to 1,000. The default is 100",
            )
            .query("offset", Number, "The number of bindings to skip")
            .responds(200, json::<AuthenticatorBindings>(), "The bindings, and what to review")
            .errors([404, 422])
    };
    let change = |name, about| {
        operation(name, about)
            .accepts(json::<BindingSelection>(), "One role, or all")
            .responds(200, json::<ChangedBindings>(), "The number of changed bindings")
            .errors([403, 404, 422])
    };
    vec![
        list("identities.list", "List the bindings of an authenticator"),
        list("identities.list_service", "List the bindings of an authenticator service"),
        change("identities.rebind", "Forget the stable IDs that an authenticator has recorded"),
        change(
            "identities.rebind_service",
            "Forget the stable IDs that an authenticator service has recorded",
        ),
        change("identities.unbind", "Remove bindings of an authenticator"),
        change("identities.unbind_service", "Remove bindings of an authenticator service"),
        change("identities.confirm", "Allow first logins after a restore at an authenticator"),
        change(
            "identities.confirm_service",
            "Allow first logins after a restore at an authenticator service",
        ),
    ]
}
