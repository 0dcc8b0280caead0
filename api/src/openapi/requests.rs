//! Describes the routes for temporary access.

use conclave_api_types::requests::{
    AccessRequestDetails, AccessRequestDocument, AccessRequestList, ApprovedAccessRequest,
    NewAccessRequest, RequestDenial,
};
use conclave_api_types::webhooks::{NewWebhook, WebhookDocument, WebhookList};

use super::operation::BodyType::Empty;
use super::operation::ParameterType::{Number, Text};
use super::operation::{Operation, json, operation};

pub(super) fn operations() -> Vec<Operation> {
    let change = |name, about| {
        operation(name, about)
            .responds(200, json::<AccessRequestDocument>(), "The request after the change")
            .errors([403, 404, 409, 422])
    };
    vec![
        operation(
            "requests.list",
            "List requests for temporary access, and the groups that you can request",
        )
        .query("all", Text, "If true, include closed requests")
        .query(
            "limit",
            Number,
            "The maximum number of requests, from 1 to 1,000. The default is 100",
        )
        .query("offset", Number, "The number of requests to skip")
        .responds(200, json::<AccessRequestList>(), "The requests that the caller can see")
        .errors([422]),
        operation("requests.create", "Request a temporary membership, or grant one")
            .accepts(json::<NewAccessRequest>(), "The group, the duration and the reason")
            .responds(201, json::<AccessRequestDocument>(), "The request")
            .errors([403, 404, 409, 422]),
        operation(
            "requests.show",
            "Show a request, with the access that it gives or the secrets that were fetched",
        )
        .responds(200, json::<AccessRequestDetails>(), "The request")
        .errors([404]),
        operation("requests.decision", "Wait until a request is no longer pending")
            .query("wait", Number, "The longest wait in seconds, from 0 to 25. The default is 25")
            .responds(
                200,
                json::<AccessRequestDocument>(),
                "The request, which may still be pending",
            )
            .errors([404, 422]),
        operation("requests.approve", "Approve a request")
            .responds(200, json::<ApprovedAccessRequest>(), "The request after the change")
            .errors([403, 404, 409, 422]),
        change("requests.deny", "Deny a request")
            .accepts(json::<RequestDenial>(), "The reason, which is optional"),
        change("requests.end", "Withdraw a request, or end its membership early"),
        operation("request_webhooks.list", "List the webhooks for access requests that you manage")
            .responds(200, json::<WebhookList>(), "The webhooks, without their secrets")
            .errors([404]),
        operation("request_webhooks.set", "Create or replace the webhook of a group")
            .accepts(json::<NewWebhook>(), "The receiver")
            .responds(200, json::<WebhookDocument>(), "The webhook")
            .errors([403, 404, 422]),
        operation(
            "request_webhooks.test",
            "Have the leader send a test message to the webhook of a group",
        )
        .responds(202, json::<WebhookDocument>(), "The webhook. List it to see the result")
        .errors([403, 404, 422]),
        operation(
            "request_webhooks.delete",
            "Delete the webhook of a group, with its pending messages",
        )
        .responds(204, Empty, "Success")
        .errors([403, 404, 422]),
    ]
}
