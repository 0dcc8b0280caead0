//! Describes the operator's operations, from their table.

use super::operation::{BodyType, Operation, ParameterType, operation};
use crate::protocols::operations::ROUTES;

pub(super) fn operations() -> Vec<Operation> {
    let described = ROUTES.iter().map(|(route, entry)| {
        let mut one = operation(route.name, entry.summary)
            .responds(200, BodyType::Typed(entry.response), "The result")
            .responds(500, BodyType::Json("Error"), "The operation failed")
            .errors([403, 404, 409, 422, 503]);
        let node = "The name or ID of the member that performs the operation";
        one = if entry.spec.needs_node {
            one.required_query("node", ParameterType::Text, node)
        } else {
            one.query("node", ParameterType::Text, node)
        };
        if entry.is_get() {
            one
        } else {
            one.accepts(BodyType::Typed(entry.request), "The parameters")
        }
    });
    described.collect()
}
