//! Describes the routes of the web console, and those that it shares with the command line.

use conclave_api_types::access::Access;
use conclave_api_types::certificates::Authorities;
use conclave_api_types::console::{
    Changes, ConsoleLogOut, ConsoleLoginMethods, ConsoleRedirect, ConsoleSession,
};

use super::operation::{BodyType, Operation, ParameterType, json, operation};

/// The routes, in the order of the table.
pub(super) fn operations() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Json, Text};
    use ParameterType::{Number, Text as Words};
    const PAGE: &str = "Sent by the console's own pages alone";
    let session = |name, about| {
        operation(name, about)
            .header("X-Conclave-Console", PAGE)
            .responds(403, Empty, "The request does not come from a page of the console")
            .responds(503, Json("Error"), "Not now")
    };
    let cluster = |name, about, schema| {
        operation(name, about)
            .responds(200, Json(schema), "As this node last heard it")
            .errors([403, 404])
    };
    vec![
        operation("ca.list", "The CAs that the caller may see").responds(
            200,
            json::<Authorities>(),
            "Each generation with its chain, the root first",
        ),
        operation("access.show", "Who has a privilege on a resource, and why")
            .query("privilege", Words, "By default execute")
            .query("limit", Number, "Most roles, 1 to 1000; by default 100")
            .query("offset", Number, "Roles to pass over")
            .responds(
                200,
                json::<Access>(),
                "The roles by id, each with a shortest chain of grants",
            )
            .errors([403, 404, 422]),
        operation("changes.show", "Waits for changes of audit, certificates, cluster or policy")
            .query(
                "after",
                Words,
                "The cursor of the last answer; without it the answer comes at once",
            )
            .query("wait", Number, "Most seconds to wait, 0 to 25; by default 25")
            .responds(200, json::<Changes>(), "The topics that have changed, and the next cursor")
            .responds(429, Text, "Too many requests wait")
            .errors([422]),
        cluster("cluster.members", "The leader and the members", "ClusterMembers"),
        cluster("cluster.history", "A sample a minute for a day, and elections", "ClusterHistory"),
        cluster("cluster.certificates", "The cluster's own certificates", "ClusterCertificates"),
        session("console.session", "Who has logged in to the web console, or how one may")
            .responds(200, json::<ConsoleSession>(), "The session")
            .responds(200, json::<ConsoleLoginMethods>(), "Without a session, the ways to log in")
            .errors([502, 504]),
        session("console.log_in", "Logs in to the web console")
            .accepts(Json("Parameters"), "login and password; or start; or code and state")
            .responds(200, json::<ConsoleSession>(), "The session")
            .responds(200, json::<ConsoleRedirect>(), "The URL of the provider")
            .responds(400, Empty, "The body is not as expected")
            .responds(401, Empty, "Login or password is wrong")
            .responds(422, Json("Error"), "This way to log in is not open")
            .responds(429, Empty, "Too many failed attempts"),
        session("console.log_out", "Ends the session on all nodes").responds(
            200,
            json::<ConsoleLogOut>(),
            "The cookie is removed; whether its copies have ended, too",
        ),
        operation("console.page", "The web console").responds(200, Bytes, "The page"),
        operation("console.file", "A file of the web console")
            .responds(200, Bytes, "The file")
            .responds(404, Empty, "There is none"),
    ]
}
