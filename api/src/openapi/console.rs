//! Describes the routes of the web console, and those that it shares with the command line.

use conclave_api_types::access::Access;
use conclave_api_types::audit::ChainPage;
use conclave_api_types::certificates::Authorities;
use conclave_api_types::console::{
    Changes, ConsoleFactorPrompt, ConsoleLogOut, ConsoleLoginMethods, ConsoleReauthentication,
    ConsoleRedirect, ConsoleSession,
};
use conclave_api_types::journal::Diff;
use conclave_operations::results::HistoryPage;

use super::operation::{BodyType, Operation, ParameterType, json, operation};
use crate::events::wire::EventMessage;

fn events() -> Operation {
    use ParameterType::{Number, Text, Texts};
    const MESSAGES: &str = "Server-sent events, or a list of messages for a long poll";
    operation("events.watch", "Watch the changes in the caller's account")
        .query("after", Text, "The cursor or log index after which to start. Defaults to now")
        .query("until", Number, "The log index after which the stream closes")
        .query("resource", Texts, "Selects the events of these resources")
        .query("prefix", Text, "Selects the events of the resources at or below this path")
        .query("event", Texts, "Restricts the selection to these event types")
        .header("Last-Event-ID", "A cursor that overrides `after`")
        .responds(200, BodyType::Events, MESSAGES)
        .responds(200, json::<Vec<EventMessage<'_>>>(), MESSAGES)
        .responds(429, BodyType::Text, "Too many requests are waiting for changes")
        .errors([410, 422])
}

fn diff() -> Operation {
    use ParameterType::{Number, Text};
    operation("diff.show", "Compare an account at two points in time")
        .required_query("from", Text, "The earlier time (ISO 8601) or log index")
        .query("to", Text, "The later time or log index. Defaults to the current state")
        .query("prefix", Text, "Compares only the resources at or below this path")
        .query("limit", Number, "The maximum length of each list, from 1 to 10000. Defaults to 100")
        .query("offset", Number, "The number of items to skip in each list")
        .responds(200, json::<Diff>(), "The net policy changes and the variables with new versions")
        .errors([403, 410, 422])
}

/// A search of the audit trail or the change history.
fn search(name: &'static str, about: &'static str) -> Operation {
    operation(name, about)
        .query("since", ParameterType::Text, "The start of the time range (ISO 8601, inclusive)")
        .query("until", ParameterType::Text, "The end of the time range (ISO 8601, exclusive)")
        .errors([403, 404, 422])
}

/// The routes, in the order of the table.
pub(super) fn operations() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Json, Text};
    use ParameterType::{Number, Text as Words};
    const PAGE: &str = "Identifies a request from the web console";
    let session = |name, about| {
        operation(name, about)
            .header("X-Conclave-Console", PAGE)
            .responds(403, Empty, "The request did not originate from the web console")
            .responds(503, Json("Error"), "The service is temporarily unavailable")
    };
    vec![
        search("audit.records", "List the account's audit records in their stored format")
            .query("from", Number, "The number of the first record to examine")
            .query("node", Number, "The ID of the node that wrote the record")
            .query("user", Words, "The role that sent the request")
            .query("operation", Words, "The operation, such as fetch")
            .query("result", Words, "The result: success or failure")
            .query("subject", Words, "The resource or role that the request was about. A trailing slash selects everything below a folder")
            .query("request", Words, "The request ID")
            .query("msgid", Words, "The event type, such as authn")
            .query("words", Words, "Search for text in the message and client address")
            .query("hide_page_views", Words, "If true, exclude page views in the web console")
            .responds(200, json::<ChainPage>(), "One page of records, oldest first"),
        search("audit.history", "List the account's change history")
            .query("from", Number, "The first log index, or next from the previous page")
            .query("from_event", Number, "The value of next_event from the previous page")
            .query("to", Number, "The last log index")
            .query("role", Words, "The role that made the change")
            .query("about", Words, "The resource or role that was changed. A trailing slash selects everything below a folder")
            .query("event", Words, "The event type, such as secret-version-added")
            .responds(200, json::<HistoryPage>(), "One page of changes, oldest first"),
        operation("ca.list", "List the CAs visible to the caller").responds(
            200,
            json::<Authorities>(),
            "The CAs, with the chain of each key generation starting at the root",
        ),
        operation(
            "access.show",
            "List the roles and grants that provide a privilege on a resource or folder",
        )
        .query("privilege", Words, "The privilege. Defaults to `execute`")
        .query(
            "at",
            Words,
            "A past time (ISO 8601) or log index. Requires `read` on `conjur/audit`",
        )
        .query(
            "limit",
            Number,
            "The maximum number of roles to return, from 1 to 1000. Defaults to 100",
        )
        .query("offset", Number, "The number of roles to skip")
        .responds(
            200,
            json::<Access>(),
            "The roles, sorted by ID, each with its shortest chain of grants",
        )
        .errors([403, 404, 410, 422]),
        diff(),
        events(),
        operation("changes.show", "Wait for audit, certificate, cluster or policy changes")
            .query(
                "after",
                Words,
                "The cursor from the previous response. If omitted, the request returns \
                 immediately",
            )
            .query("wait", Number, "The maximum time to wait, from 0 to 25 seconds. Defaults to 25")
            .responds(200, json::<Changes>(), "The topics that have changed, and the next cursor")
            .responds(429, Text, "Too many requests are waiting for changes")
            .errors([422]),
        operation("cluster.members", "Get the cluster leader and members")
            .responds(200, Json("ClusterMembers"), "The latest information known to this node")
            .errors([403, 404]),
        session(
            "console.session",
            "Get the current console session or the available login methods",
        )
        .query("details", ParameterType::Flag, "Include the user's groups and the cluster's CA")
        .responds(200, json::<ConsoleSession>(), "The session")
        .responds(
            200,
            json::<ConsoleLoginMethods>(),
            "The available login methods, if there is no session",
        )
        .errors([502, 504]),
        session("console.log_in", "Log in to the web console")
            .header("X-Conclave-Console-Url", "The redirect URI to use for an OIDC login")
            .accepts(
                Json("Parameters"),
                "Either `login` and `password`, `start` (to begin an OIDC login), or `code` and \
             `state` (to complete it). Set `reauthenticate` to true to authenticate again within \
             the current session, and `code_challenge` to receive a `login_code`. Answer a prompt with \
             `second_factor`, and set `enroll` to true to be prompted for a new factor",
            )
            .responds(200, json::<ConsoleFactorPrompt>(), "The prompt for a second factor")
            .responds(200, json::<ConsoleReauthentication>(), "The proof of reauthentication")
            .responds(200, json::<ConsoleSession>(), "The session")
            .responds(200, json::<ConsoleRedirect>(), "The URL of the provider")
            .responds(400, Empty, "The request body is invalid")
            .responds(401, Empty, "Incorrect username or password")
            .responds(422, Json("Error"), "The login method or redirect URI is not allowed")
            .responds(429, Empty, "Too many failed attempts")
            .errors([502, 504]),
        session("console.log_out", "Log out and invalidate the session on all nodes").responds(
            200,
            json::<ConsoleLogOut>(),
            "The cookie was cleared; the body indicates whether the session was invalidated",
        ),
        operation("console.page", "Get the web console").responds(200, Bytes, "The page"),
        operation("console.file", "Get a static asset of the web console")
            .responds(200, Bytes, "The file")
            .responds(404, Empty, "Not found"),
    ]
}
