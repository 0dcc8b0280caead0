//! Describes the routes of Conjur's API, and those that Conclave adds in the same style.

use std::collections::BTreeMap;

use conclave_api_core::wire::documents::{FolderDocument, MembershipDocument, ResourceDocument};
use conclave_api_types::audit::{AuditPage, AuditRecord};
use conclave_api_types::authn::{
    Account, Authenticators, HostFactoryToken, KeyAge, Provider, Status, WhoAmI,
};
use conclave_api_types::destroy::{Destroyed, ScrubStatus};
use conclave_api_types::issuers::{Issuer, Issuers, MaxTtl};
use conclave_api_types::ldap_sync::{LdapSyncDraft, LdapTestRequest, LdapTestResult, SyncRun};
use conclave_api_types::policies::PolicyLoaded;
use conclave_api_types::policy_edits::{GeneratedLoad, PolicyEdits};
use conclave_api_types::resources::{BranchCounts, Count, Edge};
use conclave_api_types::status::{Leadership, Liveness, Readiness, Version};
use conclave_api_types::v2::{Error2, Member};
use conclave_authn::LoginDryRun;

use super::leases::issuing;
use super::operation::{
    BodyType, Operation, ParameterType, json, operation, status_description, v2_json,
};
use crate::routes::roles::show::ShownRole;
use crate::routes::v2::branches::Branch;

/// The routes, in the order of the table.
#[expect(clippy::too_many_lines, reason = "one table")]
pub(super) fn operations() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Events, Form, Html, Json, Jwt, List, Text, V2, Yaml};
    use ParameterType::{Flag, Number, Text as Words, Texts};
    const PRIVILEGE: &str = "A privilege, such as read, execute, update or create";
    const ROLE: &str = "The fully qualified ID of a role that the caller is a member of";
    const MEMBER: &str = "The fully or partially qualified role ID of the member";
    const COUNT: &str = "Return only the number of items";
    const BASE64: &str =
        "Set to `base64` for a base64-encoded response, as indicated by Content-Encoding";
    const DRY_RUN: &str =
        "If true, validate the policy and return the changes without applying them";
    let load = |name, about| {
        operation(name, about)
            .query("dryRun", Words, DRY_RUN)
            .query(
                "access",
                Words,
                "If true, a dry run also reports which roles gain or lose access, and its `impact`",
            )
            .query(
                "expected_version",
                Number,
                "Load only if this is the current policy version (0 if there is none)",
            )
            .header(
                "X-Conclave-Retry-Since",
                "In a retry, the `X-Conclave-Index` from before the first attempt. The load fails with 409 if it \
                 would restore access that was removed since then",
            )
            .header("X-Conclave-Report", "If `impact`, the response has that field for any mode of loading")
            .responds(409, Text, "The current policy version does not match `expected_version`")
            .responds(413, Text, "The policy is too large")
            .accepts(Yaml, "A policy document")
            .responds(201, json::<PolicyLoaded>(), "Loaded")
            .responds(200, Json("DryRun"), "The changes that the policy would apply (dry run)")
            .responds(422, Json("DryRun"), "The validation errors (dry run)")
            .errors([403, 404, 409, 422])
    };
    let authenticate = |name, about| {
        operation(name, about)
            .header("Accept-Encoding", BASE64)
            .header("Accept", "Set to `application/jwt` to return a compact JWT")
            .accepts(Text, "The API key, or the credentials that the authenticator requires")
            .responds(200, Json("Token"), "An access token")
            .responds(200, Text, "The base64-encoded token")
            .responds(200, Jwt, "The token as a compact JWT")
            .errors([400, 401, 403, 413, 429, 502, 504])
    };
    let administer = |name, about| {
        operation(name, about)
            .accepts(Form("Parameters"), "The form field `enabled` (true or false)")
            .accepts(Json("Parameters"), "a JSON object with the boolean field `enabled`")
            .responds(204, Empty, "Updated")
            .errors([400, 401, 403])
    };
    let allow_disabled = "If true, test the authenticator even if it is disabled";
    let status = |name, about| {
        [403, 404, 500, 501].into_iter().fold(
            operation(name, about)
                .query("allow_disabled", Words, allow_disabled)
                .responds(200, json::<Status>(), "The authenticator is configured correctly")
                .errors([401]),
            |row, status| row.responds(status, json::<Status>(), "A description of the error"),
        )
    };
    let try_token = |name, about| {
        operation(name, about)
            .query("allow_disabled", Words, allow_disabled)
            .accepts(
                Form("Parameters"),
                "Fields: `jwt` or `id_token` (the token), `password` (for authn-ldap), \
                 `login` (the login name that would appear in the URL)",
            )
            .responds(200, json::<LoginDryRun>(), "The results of the login checks")
            .responds(403, json::<Status>(), "Permission denied")
            .responds(404, json::<Status>(), "The authenticator does not exist")
            .responds(500, json::<Status>(), "The authenticator is not active")
            .responds(501, json::<Status>(), "The status webservice is not declared")
            .errors([401, 422])
    };
    let v2 = |name, about| {
        [400, 404, 413, 422].into_iter().fold(
            operation(name, about)
                .header("Accept", "Must include `application/x.secretsmgr.v2beta+json`"),
            |row, status| row.responds(status, v2_json::<Error2>(), status_description(status)),
        )
    };
    let list = |name, about| {
        operation(name, about)
            .query("search", Words, "Search for words in the ID, kind and annotations")
            .query("words", Words, "Search for word prefixes in the ID and annotations")
            .query("under", Words, "Return only resources under the branch with this ID")
            .query("sort", Words, "Sort by `id` (default) or `updated`; prefix `-` to reverse")
            .query("details", Words, "If true, include version times and the caller's privileges")
            .query("inherited", Words, "If true, include the permissions on enclosing folders")
            .query(
                "branches",
                Words,
                "If true, a count also includes the number of resources in each branch",
            )
            .query(
                "owner",
                Words,
                "Return only resources that this role owns, directly or through a membership",
            )
            .query(
                "role",
                Words,
                "List the resources visible to this role. The caller must be a member of it",
            )
            .query("acting_as", Words, "An alias for `role`")
            .query("count", Words, "If true, return only the number of items")
            .paginated()
            .responds(
                200,
                json::<Vec<ResourceDocument>>(),
                "The resources visible to the caller, sorted by ID",
            )
            .responds(200, json::<Count>(), "The number of items, with `count=true`")
            .responds(
                200,
                json::<BranchCounts>(),
                "The counts by branch, with `count=true` and `branches=true`",
            )
            .errors([403, 404, 422])
    };
    let audit = |name, about| {
        operation(name, about)
            .query(
                "facility",
                Number,
                "Filter by syslog facility: 4 for identity checks, otherwise 10",
            )
            .query(
                "severity",
                Number,
                "Filter by syslog severity: 4 for failures, 5 for policy changes, otherwise 6",
            )
            .query("procid", Words, "Filter by request ID")
            .query("msgid", Words, "Filter by event type, such as `fetch`")
            .query(
                "subject@43868/resource",
                Words,
                "Filter by structured data. Any `element/parameter` pair in `sdata` can be used",
            )
            .query("since", Words, "Return only records at or after this time (ISO 8601)")
            .query("until", Words, "Return only records before this time")
            .query("words", Words, "Search for text in the message and client address")
            .query("except", Words, "A comma-separated list of event types to exclude")
            .query("hide_page_views", Words, "If true, exclude page views in the web console")
            .query("user", Words, "The role that sent the request")
            .query("subject", Words, "The resource or role that the request was about. A trailing slash selects everything below a folder")
            .query("result", Words, "The result: success or failure")
            .query("paged", Words, "If true, return an object that includes pagination information")
            .responds(
                200,
                json::<AuditPage>(),
                "A page of records, with `paged=true` (pass `next` as `before` to continue)",
            )
            .query(
                "before",
                Number,
                "Return only records with a lower sequence number in the audit chain",
            )
            .query("limit", Number, "The maximum number of records to return, from 1 to 1000")
            .query("offset", Number, "The number of records to skip")
            .responds(
                200,
                json::<Vec<AuditRecord>>(),
                "The matching records. The X-Conclave-Audit-From header contains the \
                 sequence number of the oldest record examined",
            )
            .responds(404, Empty, "No records match")
            .errors([403, 404, 422])
    };
    let health = |name, about, body: BodyType, unready: u16| {
        operation(name, about).responds(200, body, "The check passed").responds(
            unready,
            body,
            "The check failed",
        )
    };
    vec![
        // What the server is and how it is.
        operation("root.show", "Get the server version as HTML or JSON")
            .header("Accept", "JSON is returned if it is the preferred media type")
            .header("Sec-Fetch-Dest", "Browsers send `document` when they open a page")
            .responds(302, Empty, "Redirects a browser to the web console, if it is enabled")
            .responds(200, Html, "The status page")
            .responds(200, json::<Version>(), "The version"),
        operation("root.options", "Check that the server is reachable").responds(
            200,
            Empty,
            "The server is running",
        ),
        health(
            "health.show",
            "Get the health of this node and its components",
            Json("Health"),
            502,
        ),
        health("health.live", "Check whether this node is running", json::<Liveness>(), 503),
        health(
            "health.ready",
            "Check whether this node is ready to serve requests",
            json::<Readiness>(),
            503,
        ),
        health("health.leader", "Check whether this node is the leader", json::<Leadership>(), 503),
        operation("health.remote", "Get the health reported by another member")
            .responds(200, Json("Health"), "The member is ready")
            .responds(404, Json("Health"), "The member does not exist")
            .responds(502, Json("Health"), "The member is not ready or is unreachable"),
        operation("info.show", "Get the version, role and authenticators of this node").responds(
            200,
            Json("Info"),
            "The node information",
        ),
        operation("metrics.show", "Get metrics in the Prometheus text format")
            .responds(200, Text, "The metrics")
            .responds(401, Text, "Metrics are disabled and the request has no access token"),
        operation("openapi.show", "Get the OpenAPI specification").responds(
            200,
            Json("OpenApi"),
            "The OpenAPI specification",
        ),
        operation(
            "authenticators.list",
            "List the installed, configured and enabled authenticators",
        )
        .responds(200, json::<Authenticators>(), "The authenticator names"),
        operation("whoami.show", "Get the caller's identity").responds(
            200,
            json::<WhoAmI>(),
            "The caller's identity",
        ),
        // Accounts.
        operation("accounts.list", "List accounts (requires `read` on `!:webservice:accounts`)")
            .responds(200, List("Name"), "The account names")
            .errors([403]),
        operation(
            "accounts.create",
            "Create an account (requires `execute` on `!:webservice:accounts`)",
        )
        .query("id", Words, "The account name")
        .accepts(
            Json("NewAccount"),
            "The account name, as a JSON field, form field or query parameter",
        )
        .responds(
            201,
            json::<Account>(),
            "The account was created; the API key is returned only once",
        )
        .errors([400, 403, 409, 422]),
        operation(
            "accounts.delete",
            "Delete an account and all its data (requires `update` on `!:webservice:accounts`)",
        )
        .responds(204, Empty, "Deleted")
        .errors([403, 404, 409]),
        // The audit trail.
        audit("audit.list", "List audit records, newest first"),
        audit("audit.resources", "List the audit records for a resource"),
        audit("audit.roles", "List the audit records for a role"),
        audit(
            "audit.entities",
            "List the audit records for a role or resource, including the role's own actions",
        ),
        // Credentials.
        operation("authn.login", "Get a role's API key using its password or API key")
            .responds(200, Text, "The API key")
            .errors([401, 403, 429, 502, 504]),
        operation(
            "authn.login_ldap_users",
            "Get a user's API key using the only enabled LDAP service",
        )
        .responds(200, Text, "The API key")
        .errors([401, 403, 429, 502, 504]),
        authenticate(
            "authn.authenticate_ldap_users",
            "Get an access token using the only enabled LDAP service",
        )
        .errors([422]),
        operation("authn.login_service", "Get a role's API key using an authenticator service")
            .responds(200, Text, "The API key")
            .errors([401, 403, 429, 502, 504]),
        authenticate("authn.authenticate", "Exchange an API key for an access token"),
        authenticate(
            "authn.authenticate_service",
            "Get an access token using an authenticator service",
        )
        .errors([422]),
        authenticate("authn.authenticate_cert", "Get an access token using a client certificate"),
        authenticate(
            "authn.authenticate_gcp",
            "Exchange a Google Cloud identity token for an access token",
        ),
        authenticate("authn.authenticate_jwt", "Exchange a JWT for an access token"),
        authenticate("authn.authenticate_oidc", "Exchange an OIDC ID token for an access token"),
        operation(
            "authn.authenticate_oidc_code",
            "Exchange an OIDC authorization code for an access token",
        )
        .required_query("code", Words, "The authorization code returned by the provider")
        .required_query("nonce", Words, "The value returned in the provider list")
        .required_query("code_verifier", Words, "The value returned in the provider list")
        .query("state", Words, "The state returned by the provider. Verified if present")
        .header("Accept-Encoding", BASE64)
        .header("Accept", "Set to `application/jwt` to return a compact JWT")
        .responds(200, Json("Token"), "An access token")
        .responds(200, Text, "The base64-encoded token")
        .responds(200, Jwt, "The token as a compact JWT")
        .errors([400, 401, 403, 429, 502, 504]),
        operation("authn.k8s_inject", "Inject a client certificate into a Kubernetes pod")
            .header("Host-Id-Prefix", "The host ID prefix, with slashes replaced by dots")
            .accepts(Text, "A PEM-encoded CSR that contains the pod's SPIFFE ID")
            .responds(202, Empty, "The certificate was injected into the pod")
            .errors([401, 403, 422, 429, 502, 504]),
        operation("authn.oidc_providers", "List OIDC providers").responds(
            200,
            json::<Vec<Provider>>(),
            "The available providers and the parameters required to start a login",
        ),
        operation(
            "authn.password",
            "Change the caller's password (requires HTTP Basic authentication)",
        )
        .query("role", Words, "If specified, must be the caller's own role")
        .accepts(Text, "The new password")
        .responds(204, Empty, "Changed")
        .errors([401, 403, 422, 429]),
        operation("authn.rotate", "Rotate a role's API key")
            .query(
                "role",
                Words,
                "The target role. Defaults to the caller, which requires HTTP Basic authentication",
            )
            .responds(200, Text, "The new API key")
            .errors([401, 403, 404, 405, 409, 422, 429]),
        operation("authn.key_age", "Get the creation time of a role's API key")
            .query(
                "role",
                Words,
                "The target role. Defaults to the caller, which requires HTTP Basic authentication",
            )
            .responds(200, json::<KeyAge>(), "The creation time")
            .errors([401, 403, 404, 405, 422, 429]),
        // Authenticators.
        administer("authn.administer", "Enable or disable an authenticator"),
        administer("authn.administer_service", "Enable or disable an authenticator service"),
        status("authn.status", "Get the status of an authenticator"),
        status("authn.status_service", "Get the status of an authenticator service"),
        try_token("authn.try", "Test a login with an authenticator"),
        try_token("authn.try_service", "Test a login with an authenticator service"),
        // Secrets.
        issuing("secrets.batch", "Get multiple secret values")
            .required_query(
                "variable_ids",
                Words,
                "A comma-separated list of fully qualified IDs. Commas within an ID must be \
                 escaped",
            )
            .header("Accept-Encoding", BASE64)
            .responds(200, json::<BTreeMap<String, String>>(), "The secret values, keyed by ID")
            .header("If-None-Match", "The `ETag` of an earlier response with static secrets only")
            .query("wait", Number, "The number of seconds to wait for a new `ETag`, at most 25")
            .responds(304, Empty, "None of the secrets has a new version")
            .errors([403, 404, 405, 406, 422, 429, 502, 504]),
        issuing("secrets.get", "Get a secret value, or generate a dynamic secret")
            .query("version", Number, "The version number. Defaults to the latest version")
            .responds(
                200,
                Bytes,
                "The secret value, with the media type from the `conjur/mime_type` annotation",
            )
            .errors([403, 404, 422]),
        operation("secrets.expire", "Mark a secret for rotation")
            .query("expirations", Flag, "Mark the secret for rotation instead of setting its value")
            .responds(201, Empty, "The secret is marked for rotation")
            .errors([403, 404, 422]),
        operation("secrets.set", "Set a secret value")
            .query(
                "as_version",
                Number,
                "The version number to assign, which must be greater than the current version",
            )
            .query(
                "expected_version",
                Number,
                "Store the value only if this is the current version, or 0 if there is no version",
            )
            .accepts(Bytes, "The secret value, which is stored unmodified")
            .responds(201, Empty, "The value was stored")
            .responds(409, Text, "The current version does not match `expected_version`")
            .errors([403, 404, 405, 422]),
        operation("secrets.destroy", "Permanently remove the values of a secret")
            .query("version", Number, "The version to destroy. Defaults to all versions")
            .query(
                "deleted",
                ParameterType::Text,
                "If true, destroy the values in the trash instead",
            )
            .responds(200, json::<Destroyed>(), "The values can no longer be retrieved")
            .responds(404, BodyType::Text, "The variable has no such value")
            .errors([403, 404, 422]),
        operation("secrets.scrub", "Remove destroyed values from the files of all members now")
            .query(
                "index",
                Number,
                "The `index` of an earlier response. Defaults to the last destruction",
            )
            .responds(
                200,
                json::<ScrubStatus>(),
                "The progress. Repeat the request until all members are done",
            )
            .errors([403, 404, 422]),
        // Policies.
        load("policies.append", "Append to a policy"),
        load("policies.update", "Update a policy"),
        load("policies.replace", "Replace a policy, deleting records that are no longer declared"),
        operation("policies.generate", "Generate the policy for a change without loading it")
            .accepts(json::<PolicyEdits>(), "The changes, up to 256 KiB")
            .responds(200, json::<Vec<GeneratedLoad>>(), "One document for each affected policy")
            .errors([404, 422]),
        operation("policies.show", "Get the effective policy (requires ownership)")
            .query(
                "editable",
                Words,
                "If true, return the body of the policy, which can be loaded into the same branch",
            )
            .query("depth", Number, "Omit records more than this many path segments below the policy, up to 64")
            .query(
                "limit",
                Number,
                "The maximum number of resources, annotations and permissions, up to 100000",
            )
            .header("Content-Type", "Set to `application/json` to return JSON")
            .responds(200, Yaml, "The effective policy as a loadable YAML document")
            .responds(200, List("Statement"), "The equivalent JSON document")
            .errors([400, 403, 404, 422]),
        operation("public_keys.show", "Get a user's SSH public keys").responds(
            200,
            Text,
            "One key per line, or a single empty line if there are no keys",
        ),
        // Host factories.
        operation("host_factories.create_tokens", "Create host factory tokens")
            .query(
                "host_factory",
                Words,
                "The fully qualified host factory ID. Can also be set in the request body",
            )
            .query("expiration", Words, "The expiration time of the tokens (ISO 8601)")
            .query("count", Words, "The number of tokens to create, up to 1000. Defaults to 1")
            .query(
                "cidr",
                Texts,
                "The networks from which the tokens can be used. Unrestricted by default",
            )
            .query("max_uses", Words, "The maximum number of uses per token. Unlimited by default")
            .accepts(Form("Parameters"), "The same fields as the query parameters")
            .accepts(Json("Parameters"), "the equivalent JSON document")
            .responds(200, json::<Vec<HostFactoryToken>>(), "The tokens")
            .errors([400, 403, 404, 409, 422, 503]),
        operation("host_factories.revoke_token", "Revoke a host factory token")
            .responds(204, Empty, "Revoked")
            .errors([403, 404]),
        operation(
            "host_factories.enrol",
            "Create a host, or rotate the API key of a host created by this host factory",
        )
        .header("Authorization", "`Token token=\"<host factory token>\"`, without base64 encoding")
        .query("id", Words, "The host ID. Can also be set in the request body")
        .accepts(Form("Parameters"), "Form fields `id` and `annotations[name]=value`")
        .accepts(Json("Parameters"), "a JSON object with the fields `id` and `annotations`")
        .responds(201, json::<ResourceDocument>(), "The host, including its API key")
        .errors([400, 401, 403, 409, 422]),
        operation(
            "seeds.follower",
            "Create a single-use seed for joining a follower to the cluster",
        )
        .query(
            "follower_hostname",
            Words,
            "The host name of the follower or of its group's load balancer",
        )
        .query("name", Words, "The node name. Defaults to the first label of `follower_hostname`")
        .query("names", Texts, "Additional names that clients use to reach the follower")
        .query(
            "cidr",
            Texts,
            "The networks from which the follower can join. Unrestricted by default",
        )
        .query("minutes", Number, "The lifetime of the seed in minutes. Defaults to 60")
        .accepts(Form("Parameters"), "The same fields as the query parameters")
        .accepts(Json("Parameters"), "the equivalent JSON document")
        .responds(200, Json("Seed"), "The seed file. Keep it secret and delete it after use")
        .errors([400, 403, 404, 409, 422]),
        // The v2 API.
        v2("v2.authenticators.list", "List authenticators and their configuration")
            .query("type", Words, "Filter by authenticator type")
            .paginated()
            .responds(
                200,
                V2("Authenticators2"),
                "The items visible to the caller and their count",
            ),
        v2("v2.authenticators.create", "Create an authenticator and its associated resources")
            .accepts(
                Json("Parameters"),
                "Fields: `type`, `name`, `enabled`, `owner`, `data`, `annotations`",
            )
            .responds(201, V2("Authenticator"), "The authenticator")
            .responds(409, v2_json::<Error2>(), "The resource already exists"),
        v2("v2.authenticators.show", "Get an authenticator").responds(
            200,
            V2("Authenticator"),
            "The authenticator",
        ),
        v2("v2.authenticators.update", "Enable or disable an authenticator")
            .accepts(Json("Parameters"), "The `enabled` field")
            .responds(200, V2("Authenticator"), "The authenticator")
            .responds(409, v2_json::<Error2>(), "The account was modified concurrently"),
        v2("v2.authenticators.delete", "Delete an authenticator and its associated resources")
            .responds(204, Empty, "Removed")
            .responds(409, v2_json::<Error2>(), "The account was modified concurrently"),
        // LDAP Sync.
        operation("ldap_sync.policy", "Stream the policy generated by an LDAP Sync profile")
            .required_query("config_name", Words, "The profile name")
            .header("Accept", "Must allow `text/event-stream`")
            .responds(200, Events, "Progress events, followed by the generated policy or an error")
            .errors([403, 406, 422]),
        operation("ldap_sync.show", "Preview the changes for an LDAP Sync profile")
            .query(
                "user_filter",
                Words,
                "Override the user filter for this preview (profile owner only)",
            )
            .query(
                "group_filter",
                Words,
                "Override the group filter for this preview (profile owner only)",
            )
.query("rebind", Words, "If true, preview a run with `rebind`")
            .query("rebind_only", Words, "As `rebind`, for the user or group with this full ID")
            .responds(200, json::<LdapSyncDraft>(), "The generated policy and the pending changes")
            .errors([403, 404, 422, 502, 504]),
        operation("ldap_sync.apply", "Run an LDAP Sync profile")
            .query(
                "force",
                Words,
                "If true, apply the changes even if they exceed the profile's removal limit",
            )
            .query(
                "removed_max",
                Number,
                "The maximum number of removals. Applies even if `force` is true",
            )
.query("rebind", Words, "If true, give the users and groups whose entries are gone to new entries of the same name (profile owner only)")
            .query("rebind_only", Words, "As `rebind`, for the user or group with this full ID")
            .responds(200, json::<SyncRun>(), "The result of the run")
            .errors([403, 404, 405, 409, 422, 502, 504]),
        operation("ldap_sync.test", "Test an LDAP configuration without saving it")
            .accepts(json::<LdapTestRequest>(), "The settings and credentials to test")
            .responds(200, json::<LdapTestResult>(), "The test succeeded")
            .errors([403, 404, 422, 502, 504]),
        operation("ldap_sync.runs", "List the recent runs of an LDAP Sync profile")
            .responds(200, json::<Vec<SyncRun>>(), "The runs, newest first")
            .errors([403, 404, 422]),
        v2("v2.branches.list", "List policy branches").paginated().responds(
            200,
            V2("Branches"),
            "The items visible to the caller and their count",
        ),
        v2("v2.branches.create", "Create a branch")
            .accepts(Json("Parameters"), "Fields: `name`, `branch`, `owner`, `annotations`")
            .responds(201, v2_json::<Branch>(), "The branch")
            .responds(409, v2_json::<Error2>(), "The resource already exists"),
        v2("v2.branches.show", "Get a branch").responds(200, v2_json::<Branch>(), "The branch"),
        v2("v2.branches.update", "Change a branch's owner or add annotations")
            .accepts(Json("Parameters"), "Fields: `owner`, `annotations`")
            .responds(200, v2_json::<Branch>(), "The branch")
            .responds(409, v2_json::<Error2>(), "The account was modified concurrently"),
        v2("v2.branches.delete", "Delete a branch and all its contents")
            .responds(204, Empty, "Removed")
            .responds(409, v2_json::<Error2>(), "The account was modified concurrently"),
        v2(
            "v2.members.create",
            "Add a user, host or group to a group (the path ends with `/members`)",
        )
        .accepts(Json("Parameters"), "Fields: `kind`, `id`")
        .responds(201, v2_json::<Member>(), "The member")
        .responds(409, v2_json::<Error2>(), "The role is already a member"),
        v2(
            "v2.members.delete",
            "Remove a group member (the path ends with `/members/{kind}/{id}`)",
        )
        .responds(204, Empty, "Removed")
        .responds(409, v2_json::<Error2>(), "The account was modified concurrently"),
        // Issuers.
        operation("issuers.list", "List issuers (requires dynamic secrets to be enabled)")
            .query("sort", Words, "The field to sort by")
            .responds(200, json::<Issuers>(), "The issuers, with secrets masked")
            .errors([400, 403]),
        operation("issuers.create", "Create an issuer")
            .accepts(Json("Parameters"), "Fields: `id`, `type`, `max_ttl`, `data`")
            .responds(201, json::<Issuer>(), "The issuer, with its secret masked")
            .errors([400, 403, 409, 422]),
        operation("issuers.show", "Get an issuer")
            .query("projection", Words, "Set to `minimal` to return only `max_ttl`")
            .responds(200, json::<Issuer>(), "The issuer, with its secret masked")
            .responds(200, json::<MaxTtl>(), "The maximum TTL, with `projection=minimal`")
            .errors([403, 404, 422]),
        operation("issuers.update", "Update an issuer's credentials or increase its maximum TTL")
            .accepts(Json("Parameters"), "Fields: `max_ttl`, `data`")
            .responds(200, json::<Issuer>(), "The issuer, with its secret masked")
            .errors([400, 403, 404, 409, 422]),
        operation("issuers.delete", "Delete an issuer and its dynamic secrets")
            .query("keep_secrets", Words, "If true, keep the issuer's variables")
            .responds(204, Empty, "Removed")
            .errors([403, 404, 409, 422]),
        // Resources.
        list("resources.list", "List resources in all accounts").query(
            "kind",
            Words,
            "Filter by resource kind",
        ),
        list("resources.list_account", "List resources in an account").query(
            "kind",
            Words,
            "Filter by resource kind",
        ),
        list("resources.list_kind", "List resources of a specific kind"),
        operation("resources.check", "Check a privilege")
            .query(
                "check",
                Flag,
                "Check whether a role has a privilege instead of returning the resource",
            )
            .query("privilege", Words, PRIVILEGE)
            .query("role", Words, ROLE)
            .responds(204, Empty, "The role has the privilege")
            .errors([403, 404, 422]),
        operation("resources.permitted_roles", "List permitted roles")
            .query(
                "permitted_roles",
                Flag,
                "List the roles that have a privilege instead of returning the resource",
            )
            .query("privilege", Words, PRIVILEGE)
            .query("permission", Words, "An alias for `privilege`")
            .responds(200, List("Id"), "Fully qualified role IDs")
            .errors([403, 404, 422]),
        operation("resources.show", "Get a resource or the permissions on a folder")
            .responds(200, json::<FolderDocument>(), "The folder, if the kind is `folder`")
            .errors([422])
            .query(
                "details",
                Words,
                "If true, include the caller's privileges and version timestamps",
            )
            .header("X-Conclave-If-Missing", "If `empty`, return 204 instead of 404")
            .responds(204, Empty, "The resource does not exist or is not visible to the caller")
            .responds(200, json::<ResourceDocument>(), "The resource")
            .errors([403, 404]),
        // Roles.
        operation("roles.graph", "Get the role graph")
            .query("graph", Flag, "Return the graph of the role's ancestors and descendants")
            .responds(200, json::<Vec<Edge>>(), "The grants")
            .errors([403, 404]),
        operation("roles.all", "List all memberships")
            .query("all", Flag, "Return all direct and inherited memberships of the role")
            .query("filter", Texts, "Limit the result to these roles")
            .query("count", Flag, COUNT)
            .responds(200, List("Id"), "Fully qualified role IDs")
            .responds(200, json::<Count>(), "The number of items, with `count`")
            .errors([403, 404]),
        operation("roles.memberships", "List direct memberships")
            .query("memberships", Flag, "Return the roles granted directly to this role")
            .query("search", Words, "Search for text in role IDs")
            .query("kind", Texts, "Filter by role kind")
            .query("count", Flag, COUNT)
            .responds(200, json::<Vec<MembershipDocument>>(), "The memberships")
            .responds(200, json::<Count>(), "The number of items, with `count`")
            .errors([403, 404]),
        operation("roles.members", "List direct members")
            .query("members", Flag, "Return the direct members of this role")
            .query("search", Words, "Search for text in member IDs")
            .query("kind", Texts, "Filter by member kind")
            .query("count", Flag, COUNT)
            .paginated()
            .responds(200, json::<Vec<MembershipDocument>>(), "The memberships")
            .responds(200, json::<Count>(), "The number of items, with `count`")
            .errors([403, 404, 422]),
        operation("roles.show", "Get a role and its members")
            .query("access", Words, "If true, also list the role's permits and ownerships")
            .responds(200, json::<ShownRole>(), "The role")
            .errors([403, 404]),
        operation("roles.add_member", "Add a member to a role without loading a policy")
            .required_query("members", Flag, "Apply the operation to the role's members")
            .query("member", Words, MEMBER)
            .responds(204, Empty, "Granted")
            .errors([403, 404, 422]),
        operation("roles.remove_member", "Remove a member from a role without loading a policy")
            .required_query("members", Flag, "Apply the operation to the role's members")
            .query("member", Words, MEMBER)
            .responds(204, Empty, "Removed")
            .errors([403, 404, 422]),
    ]
}
