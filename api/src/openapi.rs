//! Generates the OpenAPI document from the table of routes and the descriptions here.
//!
//! Paths, methods, kinds, selectors, authentication and common responses come from the table. This
//! file adds the rest: what a route is for, its parameters, its body and its own responses. Routes
//! with the same path and method become one operation, since OpenAPI cannot distinguish them by
//! query. To add a route, add it to [`operations`]; one test fails until it is there, and another
//! compares `node/docs/openapi.json` with the generated document.

mod certificates;
mod connect;
mod console;
mod operation;

use std::collections::BTreeMap;
use std::sync::OnceLock;

use bytes::Bytes;
use http::{Method, StatusCode};
use serde_json::{Map, Value, json};

use crate::router::{Access, Auth, ROUTES, Route, find_route};
use operation::{BodyType, Operation, ParameterType, operation, status_description};

/// All routes, in the order of the table.
#[expect(clippy::too_many_lines, reason = "one table")]
fn operations() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Events, Form, Html, Json, Jwt, List, Text, V2, Yaml};
    use ParameterType::{Flag, Number, Text as Words, Texts};
    const PRIVILEGE: &str = "A privilege, such as read, execute, update or create";
    const ROLE: &str = "A full role id that the caller holds";
    const MEMBER: &str = "The member, as a full or partial role id";
    const COUNT: &str = "Answers the number of items only";
    const BASE64: &str = "With base64 the answer is encoded, and says so in Content-Encoding";
    const DRY_RUN: &str = "With true nothing is changed; the answer says what would be";
    let load = |name, about| {
        operation(name, about)
            .query("dryRun", Words, DRY_RUN)
            .query("access", Words, "With true a dry run also tells who gains and loses access")
            .query(
                "expected_version",
                Number,
                "Loads only if this is the policy's newest version; 0 for none",
            )
            .responds(409, Text, "The newest version is not the expected one")
            .accepts(Yaml, "A policy text")
            .responds(201, Json("PolicyLoaded"), "Loaded")
            .responds(200, Json("DryRun"), "What the load would change")
            .responds(422, Json("DryRun"), "Why the text would be refused")
            .errors([403, 404, 409, 422])
    };
    let authenticate = |name, about| {
        operation(name, about)
            .header("Accept-Encoding", BASE64)
            .header("Accept", "With application/jwt the answer is a compact JWT")
            .accepts(Text, "The API key, or what the authenticator asks for")
            .responds(200, Json("Token"), "An access token")
            .responds(200, Text, "The same in base64")
            .responds(200, Jwt, "The same as a compact JWT")
            .errors([400, 401, 403, 413, 429])
    };
    let administer = |name, about| {
        operation(name, about)
            .accepts(Form("Parameters"), "enabled=true or enabled=false")
            .accepts(Json("Parameters"), "enabled: true or false")
            .responds(204, Empty, "Switched")
            .errors([400, 401, 403])
    };
    let allow_disabled = "true: also test an authenticator that is not enabled";
    let status = |name, about| {
        [403, 404, 500].into_iter().fold(
            operation(name, about)
                .query("allow_disabled", Words, allow_disabled)
                .responds(200, Json("Status"), "It is")
                .errors([401]),
            |row, status| row.responds(status, Json("Status"), "What is wrong"),
        )
    };
    let try_token = |name, about| {
        operation(name, about)
            .query("allow_disabled", Words, allow_disabled)
            .accepts(
                Form("Parameters"),
                "jwt or id_token: the token; password: for authn-ldap; login: who the path of a login would name",
            )
            .responds(200, Json("Trial"), "What a login would look at")
            .responds(403, Json("Status"), "Not allowed to ask")
            .responds(404, Json("Status"), "No such authenticator")
            .responds(500, Json("Status"), "It is not in force")
            .errors([401, 422])
    };
    let v2 = |name, about| {
        [400, 404, 413, 422].into_iter().fold(
            operation(name, about)
                .header("Accept", "Must name application/x.secretsmgr.v2beta+json"),
            |row, status| row.responds(status, V2("Error2"), status_description(status)),
        )
    };
    let list = |name, about| {
        operation(name, about)
            .query("search", Words, "Words that stand in the id, the kind or an annotation")
            .query("words", Words, "Beginnings of words in the id or an annotation")
            .query("under", Words, "Only what is below this branch, by its id")
            .query("branches", Words, "With true a count also says how many are in each branch")
            .query("owner", Words, "Only what this role or one that it holds owns")
            .query("role", Words, "As this role, which the caller holds, would see it")
            .query("acting_as", Words, "The same as role")
            .query("count", Words, "With true only the number of items")
            .paginated()
            .responds(200, List("Resource"), "What the caller may see, sorted by id")
            .responds(200, Json("Count"), "With count=true")
            .errors([403, 404, 422])
    };
    let audit = |name, about| {
        operation(name, about)
            .query("facility", Number, "10, or 4 of identity checks")
            .query("severity", Number, "4 failed, 5 a change of policy, 6 any other")
            .query("procid", Words, "The request's id")
            .query("msgid", Words, "The sort of record, such as fetch")
            .query("subject@43868/resource", Words, "Any part of sdata, as element/parameter")
            .query("since", Words, "Only records from this time on, in ISO 8601")
            .query("until", Words, "Only records before this time")
            .query("words", Words, "Texts that stand in the message or the client's address")
            .query("except", Words, "Sorts of records to leave out, separated by commas")
            .query("paged", Words, "With true an object that says how far the search went")
            .responds(200, Json("AuditPage"), "With paged=true; send next as before to go on")
            .query("before", Number, "Only records whose number in the chain is less")
            .query("limit", Number, "Most records, 1 to 1000")
            .query("offset", Number, "Records to pass over")
            .responds(
                200,
                List("AuditRecord"),
                "The records; the header X-Conclave-Audit-From is the \
                number of the oldest that was looked at",
            )
            .responds(404, Empty, "There are none")
            .errors([403, 404, 422])
    };
    let health = |name, about, unready: u16| {
        operation(name, about).responds(200, Json("Health"), "Yes").responds(
            unready,
            Json("Health"),
            "No",
        )
    };
    let mut operations = vec![
        // What the server is and how it is.
        operation("root.show", "The version, as a page or as JSON")
            .header("Accept", "JSON is for those who rank it first")
            .responds(200, Html, "A page")
            .responds(200, Json("Version"), "The version"),
        operation("root.options", "A sign of life").responds(200, Empty, "Alive"),
        health("health.show", "How this node is, part by part", 502),
        health("health.live", "Whether this node answers", 503),
        health("health.ready", "Whether this node may serve", 503),
        health("health.leader", "Whether this node leads", 503),
        operation("health.remote", "How another member is, as it says itself")
            .responds(200, Json("Health"), "It is ready")
            .responds(404, Json("Health"), "No member has that name")
            .responds(502, Json("Health"), "It is not, or cannot be reached"),
        operation("info.show", "Release, part and authenticators of this node").responds(
            200,
            Json("Info"),
            "What this node is",
        ),
        operation("metrics.show", "Metrics as Prometheus text")
            .responds(200, Text, "The metrics")
            .responds(401, Text, "Metrics are switched off, and there is no token"),
        operation("openapi.show", "This document").responds(200, Json("OpenApi"), "This document"),
        operation(
            "authenticators.list",
            "Which authenticators are built in, configured and enabled",
        )
        .responds(200, Json("Authenticators"), "Three lists of names"),
        operation("whoami.show", "Who the caller is, by its token").responds(
            200,
            Json("WhoAmI"),
            "The caller",
        ),
        // Accounts.
        operation(
            "accounts.list",
            "The names of all accounts; needs read on !:webservice:accounts",
        )
        .responds(200, List("Name"), "The names")
        .errors([403]),
        operation("accounts.create", "A new account; needs execute on !:webservice:accounts")
            .query("id", Words, "Its name")
            .accepts(Json("NewAccount"), "Its name, as JSON, as a form or in the query")
            .responds(201, Json("Account"), "Created; the API key is shown this once")
            .errors([400, 403, 409, 422]),
        operation(
            "accounts.delete",
            "Deletes an account with all that is in it; needs update on \
             !:webservice:accounts",
        )
        .responds(204, Empty, "Deleted")
        .errors([403, 404]),
        // The audit trail.
        audit("audit.list", "What was decided, the newest first"),
        audit("audit.resources", "What was decided about a resource"),
        audit("audit.roles", "What was decided about a role"),
        audit("audit.entities", "What was decided about a role or resource, and what a role did"),
        // Credentials.
        operation("authn.login", "The API key of a role, for its password or for the key itself")
            .responds(200, Text, "The API key")
            .errors([401, 403, 429, 502, 504]),
        operation(
            "authn.login_ldap_users",
            "The API key of a user of the only enabled LDAP service",
        )
        .responds(200, Text, "The API key")
        .errors([401, 403, 429, 502, 504]),
        authenticate(
            "authn.authenticate_ldap_users",
            "An access token from the only enabled LDAP service",
        )
        .errors([422, 502, 504]),
        operation("authn.login_service", "The same by an authenticator of its own")
            .responds(200, Text, "The API key")
            .errors([401, 403, 429, 502, 504]),
        authenticate("authn.authenticate", "An access token for an API key").errors([502, 504]),
        authenticate("authn.authenticate_service", "An access token by an authenticator's service")
            .errors([422, 502, 504]),
        authenticate("authn.authenticate_cert", "An access token for a client certificate"),
        authenticate("authn.authenticate_gcp", "An access token for Google's token of a machine"),
        authenticate("authn.authenticate_jwt", "An access token for a token of another issuer")
            .errors([502, 504]),
        authenticate("authn.authenticate_oidc", "An access token for an ID token of a provider"),
        operation("authn.authenticate_oidc_code", "An access token for a code of a provider")
            .required_query("code", Words, "What the provider sent the browser back with")
            .required_query("nonce", Words, "From the list of providers")
            .required_query("code_verifier", Words, "From the list of providers")
            .query("state", Words, "What the browser brought back; compared where it is there")
            .header("Accept-Encoding", BASE64)
            .header("Accept", "With application/jwt the answer is a compact JWT")
            .responds(200, Json("Token"), "An access token")
            .responds(200, Text, "The same in base64")
            .responds(200, Jwt, "The same as a compact JWT")
            .errors([400, 401, 403, 429]),
        operation(
            "authn.k8s_inject",
            "A certificate for the client in a pod of Kubernetes, put there",
        )
        .header("Host-Id-Prefix", "The first part of the host's id, with dots for slashes")
        .accepts(Text, "A certificate request as PEM, with the pod's SPIFFE id")
        .responds(202, Empty, "The certificate is in the pod")
        .errors([401, 403, 422, 429, 502, 504]),
        operation("authn.oidc_providers", "Where people may log in").responds(
            200,
            List("Provider"),
            "The providers that can be used, with what a client needs to send somebody there",
        ),
        operation("authn.password", "Changes the caller's password; needs HTTP Basic")
            .query("role", Words, "Nobody but the caller")
            .accepts(Text, "The new password")
            .responds(204, Empty, "Changed")
            .errors([401, 403, 422, 429]),
        operation("authn.rotate", "Gives a role a new API key")
            .query("role", Words, "Whose key; the caller's without, which needs HTTP Basic")
            .responds(200, Text, "The new key")
            .errors([401, 403, 404, 405, 422, 429]),
        operation("authn.key_age", "When a role's API key was made")
            .query("role", Words, "Whose key; the caller's without, which needs HTTP Basic")
            .responds(200, Json("KeyAge"), "When")
            .errors([401, 403, 404, 405, 422, 429]),
        // Authenticators.
        administer("authn.administer", "Switches an authenticator on or off"),
        administer("authn.administer_service", "Switches an authenticator's service on or off"),
        status("authn.status", "Whether an authenticator is fit to be used"),
        status("authn.status_service", "Whether an authenticator's service is fit to be used"),
        try_token("authn.try", "What a login with a token would look at, and what does not fit"),
        try_token("authn.try_service", "The same for a service of an authenticator"),
        // Secrets.
        operation("secrets.batch", "Many values in one answer")
            .required_query(
                "variable_ids",
                Words,
                "Full ids, separated by commas; a comma within an id is escaped",
            )
            .header("Accept-Encoding", BASE64)
            .responds(200, Json("Values"), "The values by id")
            .errors([403, 404, 406, 422]),
        operation("secrets.get", "A value, as it was stored")
            .query("version", Number, "The number of a version; the newest without")
            .responds(200, Bytes, "The value, of the type in its annotation conjur/mime_type")
            .errors([403, 404, 422]),
        operation("secrets.expire", "Makes a value due for rotation")
            .query("expirations", Flag, "Makes the value due for rotation, in place of setting it")
            .responds(201, Empty, "Due")
            .errors([403, 404, 422]),
        operation("secrets.set", "Sets a value")
            .accepts(Bytes, "The value, as it is to be given back")
            .responds(201, Empty, "Set")
            .errors([403, 404, 405, 422]),
        // Policies.
        load("policies.append", "Adds what a policy text declares"),
        load("policies.update", "Adds and changes what a policy text declares"),
        load(
            "policies.replace",
            "Makes a policy what the text declares, and removes what it does not",
        ),
        operation("policies.show", "The policy in force, for whoever owns it")
            .query("depth", Number, "Deepest nesting of policies to show, up to 64")
            .query("limit", Number, "Most resources, annotations and permissions, up to 100000")
            .header("Content-Type", "With application/json the answer is JSON")
            .responds(200, Yaml, "The policy, as text that loads it again")
            .responds(200, List("Statement"), "The same as JSON")
            .errors([400, 403, 404, 422]),
        operation("public_keys.show", "The SSH public keys of a user").responds(
            200,
            Text,
            "A key a line; one empty line when there are none",
        ),
        // Host factories.
        operation("host_factories.create_tokens", "Makes tokens with which hosts enrol themselves")
            .query("host_factory", Words, "The full id of the factory, here or in the body")
            .query("expiration", Words, "When they become void, as an ISO 8601 time")
            .query("count", Words, "How many, 1 without, at most 1,000")
            .query("cidr", Texts, "Addresses from which they may be used; any without")
            .query("max_uses", Words, "How often each may be used; any number of times without")
            .accepts(Form("Parameters"), "The same parameters")
            .accepts(Json("Parameters"), "The same parameters")
            .responds(200, List("HostFactoryToken"), "The tokens")
            .errors([400, 403, 404, 422, 503]),
        operation("host_factories.revoke_token", "Makes a host factory token void")
            .responds(204, Empty, "Void")
            .errors([403, 404]),
        operation(
            "host_factories.enrol",
            "Creates a host, or gives the factory's host a new API key",
        )
        .header("Authorization", "Token token=\"<host factory token>\", not in base64")
        .query("id", Words, "The identifier of the host, here or in the body")
        .accepts(Form("Parameters"), "The same, and annotations as annotations[name]=value")
        .accepts(Json("Parameters"), "The same, and annotations as an object")
        .responds(201, Json("Resource"), "The host, with its api_key")
        .errors([400, 401, 403, 422]),
        operation("seeds.follower", "Issues a seed, good once, with which a follower joins")
            .query("follower_hostname", Words, "Its group's load balancer, or its own name")
            .query("name", Words, "What the node is called; the first label of that without")
            .query("names", Texts, "More names under which clients reach it")
            .query("cidr", Texts, "Addresses from which the follower may join; any without")
            .query("minutes", Number, "How long the seed is good; an hour without")
            .accepts(Form("Parameters"), "The same parameters")
            .accepts(Json("Parameters"), "The same parameters")
            .responds(200, Json("Seed"), "The seed file: secret, and to be deleted after use")
            .errors([400, 403, 404, 409, 422]),
        // The v2 API.
        v2("v2.authenticators.list", "Authenticators with what they are configured with")
            .query("type", Words, "Only of this type")
            .paginated()
            .responds(200, V2("Authenticators2"), "Those that the caller sees, and how many"),
        v2("v2.authenticators.create", "Creates an authenticator with all that belongs to it")
            .accepts(Json("Parameters"), "type, name, enabled, owner, data, annotations")
            .responds(201, V2("Authenticator"), "The authenticator")
            .responds(409, V2("Error2"), "There already"),
        v2("v2.authenticators.show", "One authenticator").responds(
            200,
            V2("Authenticator"),
            "The authenticator",
        ),
        v2("v2.authenticators.update", "Switches an authenticator on or off")
            .accepts(Json("Parameters"), "enabled")
            .responds(200, V2("Authenticator"), "The authenticator")
            .responds(409, V2("Error2"), "The account was changed at the same time"),
        v2("v2.authenticators.delete", "Removes an authenticator and all that belongs to it")
            .responds(204, Empty, "Removed")
            .responds(409, V2("Error2"), "The account was changed at the same time"),
        // LDAP Sync.
        operation(
            "ldap_sync.policy",
            "The policy that a profile of LDAP Sync generates, as events",
        )
        .required_query("config_name", Words, "The profile")
        .header("Accept", "Has to allow text/event-stream")
        .responds(200, Events, "What is told on the way; last the policy or the error")
        .errors([403, 406, 422]),
        operation("ldap_sync.show", "What a profile of LDAP Sync would change now")
            .query("user_filter", Words, "A filter to try in place of the profile's; for its owner")
            .query("group_filter", Words, "The same for groups")
            .responds(200, Json("LdapSyncDraft"), "The policy, and what of it is not so yet")
            .errors([403, 404, 422, 502, 504]),
        operation("ldap_sync.apply", "Runs a profile of LDAP Sync")
            .query("force", Words, "With true it takes away more than its guard allows, too")
            .query("removed_max", Number, "It stops if it would remove more, also with force")
            .responds(200, Json("LdapSyncRun"), "What it changed")
            .errors([403, 404, 405, 409, 422, 502, 504]),
        operation("ldap_sync.runs", "The last runs of a profile of LDAP Sync")
            .responds(200, List("LdapSyncRun"), "The last one first")
            .errors([403, 404, 422]),
        v2("v2.branches.list", "Branches, which are policies seen as a tree").paginated().responds(
            200,
            V2("Branches"),
            "Those that the caller sees, and how many",
        ),
        v2("v2.branches.create", "Creates a branch")
            .accepts(Json("Parameters"), "name, branch, owner, annotations")
            .responds(201, V2("Branch"), "The branch")
            .responds(409, V2("Error2"), "There already"),
        v2("v2.branches.show", "One branch").responds(200, V2("Branch"), "The branch"),
        v2("v2.branches.update", "Changes a branch's owner, adds to its annotations")
            .accepts(Json("Parameters"), "owner, annotations")
            .responds(200, V2("Branch"), "The branch")
            .responds(409, V2("Error2"), "The account was changed at the same time"),
        v2("v2.branches.delete", "Removes a branch and all below it")
            .responds(204, Empty, "Removed")
            .responds(409, V2("Error2"), "The account was changed at the same time"),
        v2("v2.members.create", "Makes a user, host or group a member: the id ends with /members")
            .accepts(Json("Parameters"), "kind, id")
            .responds(201, V2("Member"), "The member")
            .responds(409, V2("Error2"), "A member already"),
        v2("v2.members.delete", "Removes a member: the id ends with /members/{kind}/{id}")
            .responds(204, Empty, "Removed")
            .responds(409, V2("Error2"), "The account was changed at the same time"),
        // Issuers.
        operation("issuers.list", "Issuers of dynamic secrets, where those are switched on")
            .query("sort", Words, "The field to sort by")
            .responds(200, Json("Issuers"), "The issuers, their secrets masked")
            .errors([400, 403]),
        operation("issuers.create", "Creates an issuer")
            .accepts(Json("Parameters"), "id, type, max_ttl, data")
            .responds(201, Json("Issuer"), "The issuer, its secret masked")
            .errors([400, 403, 409, 422]),
        operation("issuers.show", "One issuer")
            .query("projection", Words, "With minimal its max_ttl only")
            .responds(200, Json("Issuer"), "The issuer, its secret masked")
            .responds(200, Json("MaxTtl"), "With projection=minimal")
            .errors([403, 404, 422]),
        operation("issuers.update", "Gives an issuer other credentials or a longer max_ttl")
            .accepts(Json("Parameters"), "max_ttl, data")
            .responds(200, Json("Issuer"), "The issuer, its secret masked")
            .errors([400, 403, 404, 409, 422]),
        operation("issuers.delete", "Removes an issuer and its dynamic secrets")
            .query("keep_secrets", Words, "With true the variables stay")
            .responds(204, Empty, "Removed")
            .errors([403, 404, 409]),
        // Resources.
        list("resources.list", "Resources of all accounts").query(
            "kind",
            Words,
            "Only of this kind",
        ),
        list("resources.list_account", "Resources of an account").query(
            "kind",
            Words,
            "Only of this kind",
        ),
        list("resources.list_kind", "Resources of one kind"),
        operation("resources.check", "Whether a role may")
            .query("check", Flag, "Asks whether a role may, in place of the resource")
            .query("privilege", Words, PRIVILEGE)
            .query("role", Words, ROLE)
            .responds(204, Empty, "It may")
            .errors([403, 404, 422]),
        operation("resources.permitted_roles", "Which roles may")
            .query("permitted_roles", Flag, "Asks which roles may, in place of the resource")
            .query("privilege", Words, PRIVILEGE)
            .query("permission", Words, "The same as privilege")
            .responds(200, List("Id"), "Full role ids")
            .errors([403, 404, 422]),
        operation("resources.show", "One resource")
            .query(
                "details",
                Words,
                "With true also the caller's privileges and the times of versions",
            )
            .responds(200, Json("Resource"), "The resource")
            .errors([403, 404]),
        // Roles.
        operation("roles.graph", "Every grant above and below a role")
            .query("graph", Flag, "Asks for every grant above and below")
            .responds(200, List("Edge"), "The grants")
            .errors([403, 404]),
        operation("roles.all", "Every role that a role holds")
            .query("all", Flag, "Asks for every role that this one holds")
            .query("filter", Texts, "Only these roles")
            .query("count", Flag, COUNT)
            .responds(200, List("Id"), "Full role ids")
            .responds(200, Json("Count"), "With count")
            .errors([403, 404]),
        operation("roles.memberships", "The roles granted to a role directly")
            .query("memberships", Flag, "Asks for the roles granted to this one")
            .query("count", Flag, COUNT)
            .responds(200, List("Membership"), "The memberships")
            .responds(200, Json("Count"), "With count")
            .errors([403, 404]),
        operation("roles.members", "Who a role is granted to directly")
            .query("members", Flag, "Asks for those that this role is granted to")
            .query("search", Words, "Part of the member's identifier")
            .query("kind", Texts, "Only members of these kinds")
            .query("count", Flag, COUNT)
            .paginated()
            .responds(200, List("Membership"), "The memberships")
            .responds(200, Json("Count"), "With count")
            .errors([403, 404, 422]),
        operation("roles.show", "One role with its members")
            .responds(200, Json("Role"), "The role")
            .errors([403, 404]),
        operation("roles.add_member", "Grants a role outside any policy")
            .required_query("members", Flag, "Says that the members are meant")
            .query("member", Words, MEMBER)
            .responds(204, Empty, "Granted")
            .errors([403, 404, 422]),
        operation("roles.remove_member", "Takes a role away outside any policy")
            .required_query("members", Flag, "Says that the members are meant")
            .query("member", Words, MEMBER)
            .responds(204, Empty, "Taken")
            .errors([403, 404, 422]),
    ];
    operations.extend(connect::operations());
    operations.extend(certificates::operations());
    operations.extend(console::operations());
    operations
}

/// The responses that every route has, before its handler runs.
fn common_responses(route: &Route, has_body: bool) -> Vec<(u16, BodyType, &'static str)> {
    let mut answers: Vec<_> = [400, 404, 414, 503]
        .map(|status| (status, BodyType::Empty, status_description(status)))
        .into();
    answers.push((414, BodyType::Json("Error"), status_description(414)));
    let is_conjur = route.protocol_name().starts_with("conjur");
    if is_conjur || route.protocol_name() == "console" {
        // Too many parameters, an unsupported one that looks like a protection, or too large a response.
        let refusal = if route.protocol_name() == "conjur-v2" {
            BodyType::V2("Error2")
        } else {
            BodyType::Json("Error")
        };
        answers.push((400, refusal, status_description(400)));
        if route.access == Access::Scan {
            answers.push((422, refusal, status_description(422)));
        }
    }
    if is_conjur && route.auth != Auth::Open {
        // An invalid token, or one that is restricted to other addresses.
        answers
            .extend([401, 403].map(|status| (status, BodyType::Text, status_description(status))));
        answers.push((403, BodyType::Empty, status_description(403)));
    }
    if route.access == Access::Write {
        answers.push((413, BodyType::Empty, status_description(413)));
        let refusal = if route.protocol_name() == "conjur-v2" {
            BodyType::V2("Error2")
        } else {
            BodyType::Json("Error")
        };
        answers.extend([405, 507].map(|status| (status, refusal, status_description(status))));
    }
    if has_body {
        answers
            .extend([408, 413].map(|status| (status, BodyType::Empty, status_description(status))));
    }
    answers
}

/// The document as a value.
pub fn document() -> Value {
    let operations = operations();
    let mut paths: BTreeMap<String, BTreeMap<String, Map<String, Value>>> = BTreeMap::new();
    for route in ROUTES.iter() {
        let Some(operation) = operations.iter().find(|known| known.name == route.name) else {
            continue;
        };
        let method = route.method.as_str().to_ascii_lowercase();
        let entry =
            paths.entry(path_template(route.pattern)).or_default().entry(method).or_default();
        add_operation(entry, route, operation);
    }
    json!({
        "openapi": "3.0.3",
        "info": {
            "title": "Conclave",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Secrets, roles and policies. Every path may also be asked for below \
                /api. GET answers HEAD too. A refusal that is not told in JSON has an empty body, \
                or plain text where it is about the access token.",
            "license": {"name": "See the file LICENSE of the distribution"},
        },
        "paths": paths,
        "components": {
            "securitySchemes": {
                "token": {
                    "type": "apiKey",
                    "in": "header",
                    "name": "Authorization",
                    "description": "Token token=\"<base64 of the access token's JSON>\"",
                },
                "bearer": {"type": "http", "scheme": "bearer", "bearerFormat": "JWT"},
                "basic": {"type": "http", "scheme": "basic"},
            },
            "schemas": all_schemas(),
        },
    })
}

/// The document as it is served and committed.
pub fn json_text() -> Bytes {
    static TEXT: OnceLock<Bytes> = OnceLock::new();
    TEXT.get_or_init(|| {
        let mut text = format!("{:#}", document());
        text.push('\n');
        text.into()
    })
    .clone()
}

/// Routes without a description, and descriptions without a route; empty when all is well.
pub fn undescribed_routes() -> Vec<&'static str> {
    let described: Vec<_> = operations().iter().map(|operation| operation.name).collect();
    let routed: Vec<_> = ROUTES.iter().map(|route| route.name).collect();
    let missing = routed.iter().filter(|name| !described.contains(name));
    missing.chain(described.iter().filter(|name| !routed.contains(name))).copied().collect()
}

/// Describes why a response does not match the document; `None` when it does, when there is no such
/// route, or when the route has no description yet.
pub fn undocumented_response(
    method: &Method,
    path: &str,
    query: &str,
    status: StatusCode,
    media: Option<&str>,
) -> Option<String> {
    static DOCUMENT: OnceLock<Value> = OnceLock::new();
    let route = find_route(method, path, query)?;
    let document = DOCUMENT.get_or_init(document);
    let key = route.method.as_str().to_ascii_lowercase();
    let operation = &document["paths"][path_template(route.pattern)][key];
    if operation.is_null() {
        return None;
    }
    // A path that only normalises to an open one needs a token: see `Protocol::auth_at`.
    if status == StatusCode::UNAUTHORIZED && route.auth == Auth::Open && path != route.pattern {
        return None;
    }
    let answer = &operation["responses"][status.as_str()];
    if answer.is_null() {
        return Some(format!("{route:?} answers {status}, which is not documented"));
    }
    let media = media?.split(';').next()?.trim();
    let content = &answer["content"];
    let known = !content[media].is_null() || !content["*/*"].is_null();
    (!known).then(|| format!("{route:?} answers {status} with {media}, which is not documented"))
}

/// `/secrets/:account/:kind/*id` as `/secrets/{account}/{kind}/{identifier}`.
fn path_template(pattern: &str) -> String {
    let parts = pattern.split('/').map(|part| match placeholder(part) {
        Some(name) => format!("{{{name}}}"),
        None => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("/")
}

/// The name of a placeholder in a pattern.
fn placeholder(part: &str) -> Option<&str> {
    match part {
        ":authn" => Some("authenticator"),
        "*id" => Some("identifier"),
        _ => part.strip_prefix(':').or_else(|| part.strip_prefix('*')),
    }
}

/// Adds a route to the operation of its path and method.
fn add_operation(entry: &mut Map<String, Value>, route: &Route, operation: &Operation) {
    // The route without a selector names the operation; it comes last.
    entry.insert("operationId".to_owned(), operation.name.into());
    let summary = match entry.get("summary").and_then(Value::as_str) {
        Some(before) => format!("{}; {before}", operation.description),
        None => operation.description.to_owned(),
    };
    entry.insert("summary".to_owned(), summary.into());
    let tag = operation.name.split('.').next().unwrap_or_default();
    entry.insert("tags".to_owned(), json!([tag]));
    let security = match route.auth {
        Auth::Open => json!([]),
        // The credential is the request's signature, or the session's cookie.
        _ if matches!(route.protocol_name(), "acme" | "console") => json!([]),
        Auth::Login | Auth::Optional => json!([{}, {"token": []}, {"bearer": []}, {"basic": []}]),
        Auth::Token => json!([{"token": []}, {"bearer": []}]),
    };
    entry.insert("security".to_owned(), security);
    add_parameters(entry, route, operation);
    if !operation.body.is_empty() {
        let mut content = Map::new();
        for (shape, _) in &operation.body {
            if let Some(media) = shape.media_type() {
                content.insert(media.to_owned(), json!({"schema": shape.schema()}));
            }
        }
        let about: Vec<_> = operation.body.iter().map(|(_, about)| *about).collect();
        let body = json!({"description": about.join(", or "), "content": content});
        entry.insert("requestBody".to_owned(), body);
    }
    let answers = entry.entry("responses").or_insert_with(|| json!({}));
    let has_body = !operation.body.is_empty();
    for (status, shape, about) in
        operation.responses.iter().copied().chain(common_responses(route, has_body))
    {
        add_response(answers, status, shape, about);
    }
}

fn add_parameters(entry: &mut Map<String, Value>, route: &Route, operation: &Operation) {
    let mut parameters = match entry.remove("parameters") {
        Some(Value::Array(parameters)) => parameters,
        _ => Vec::new(),
    };
    let mut push = |parameter: Value| {
        let is_same =
            |known: &Value| known["name"] == parameter["name"] && known["in"] == parameter["in"];
        if !parameters.iter().any(is_same) {
            parameters.push(parameter);
        }
    };
    for name in route.pattern.split('/').filter_map(placeholder) {
        let kinds: Vec<&str> = route.kinds.iter().map(|kind| kind.as_str()).collect();
        let schema = match name {
            "kind" if !kinds.is_empty() => json!({"type": "string", "enum": kinds}),
            "authenticator" => json!({"type": "string", "pattern": "^authn(-[a-z0-9]+)?$"}),
            "account" => json!({"type": "string", "pattern": "^[^ :/]+$"}),
            _ => json!({"type": "string", "minLength": 1}),
        };
        push(json!({"name": name, "in": "path", "required": true, "schema": schema}));
    }
    for parameter in &operation.parameters {
        push(json!({
            "name": parameter.name,
            "in": parameter.location,
            "required": parameter.required,
            "schema": parameter.kind.schema(),
            "description": parameter.description,
        }));
    }
    entry.insert("parameters".to_owned(), Value::Array(parameters));
}

/// Adds a response, and merges it with others of the same status.
fn add_response(answers: &mut Value, status: u16, shape: BodyType, about: &str) {
    let answer = &mut answers[status.to_string()];
    if answer.is_null() {
        *answer = json!({"description": about});
    } else if !answer["description"].as_str().is_some_and(|known| known.contains(about)) {
        let known = answer["description"].as_str().unwrap_or_default();
        answer["description"] = format!("{known}; {about}").into();
    }
    let Some(media) = shape.media_type() else { return };
    let schema = &mut answer["content"][media]["schema"];
    let body_schema = shape.schema();
    if schema.is_null() {
        *schema = body_schema;
    } else if let Some(Value::Array(known)) = schema.get_mut("anyOf") {
        if !known.contains(&body_schema) {
            known.push(body_schema);
        }
    } else if *schema != body_schema {
        *schema = json!({"anyOf": [schema.clone(), body_schema]});
    }
}

/// A schema of an object whose fields are all required.
fn object(members: &Value) -> Value {
    let required: Vec<&String> = members.as_object().into_iter().flat_map(Map::keys).collect();
    json!({"type": "object", "required": required, "properties": members})
}

/// All schemas of bodies.
fn all_schemas() -> Value {
    let mut all = schemas();
    for more in [more_schemas(), connect::schemas(), certificates::schemas(), console::schemas()] {
        if let (Some(all), Value::Object(more)) = (all.as_object_mut(), more) {
            all.extend(more);
        }
    }
    all
}

/// Schemas of host factories, the v2 API and issuers.
fn more_schemas() -> Value {
    let text = json!({"type": "string"});
    let number = json!({"type": "integer"});
    let any = json!({});
    let flag = json!({"type": "boolean"});
    let texts = json!({"type": "array", "items": text});
    let list = |name: &str| json!({"type": "array", "items": {"$ref": format!("#/components/schemas/{name}")}});
    json!({
        "Parameters": {"type": "object"},
        "MaxTtl": object(&json!({"max_ttl": number})),
        "Issuer": object(&json!({
            "id": text, "account": text, "max_ttl": number, "type": text, "data": any,
            "created_at": text, "modified_at": text,
        })),
        "Issuers": object(&json!({"issuers": list("Issuer")})),
        "Error2": object(&json!({"code": text, "message": text})),
        "Branch": object(&json!({"name": text, "branch": text, "owner": any, "annotations": any})),
        "Branches": object(&json!({"branches": list("Branch"), "count": number})),
        "Member": object(&json!({"kind": text, "id": text})),
        "Authenticator": {
            "type": "object",
            "required": ["type", "branch", "name", "enabled"],
            "properties": {
                "type": text, "branch": text, "name": text, "enabled": flag, "owner": any,
                "data": {"type": "object"}, "annotations": {"type": "object"},
            },
        },
        "Authenticators2":
            object(&json!({"authenticators": list("Authenticator"), "count": number})),
        "Status": {
            "type": "object",
            "required": ["status"],
            "properties": {"status": text, "error": text},
        },
        "Seed": object(&json!({
            "version": number, "cluster_id": text, "name": text, "role": text, "token": text,
            "peers": texts, "root_pem": text, "certificate_pem": text, "key_pem": text,
        })),
        "HostFactoryToken": {
            "type": "object",
            "required": ["expiration", "cidr", "token"],
            "properties": {
                "expiration": text, "cidr": texts, "token": text, "uses_left": number,
            },
        },
    })
}

/// All other schemas.
fn schemas() -> Value {
    let text = json!({"type": "string"});
    let number = json!({"type": "integer"});
    let any = json!({});
    let flag = json!({"type": "boolean"});
    let texts = json!({"type": "array", "items": text});
    let list = |name: &str| json!({"type": "array", "items": {"$ref": format!("#/components/schemas/{name}")}});
    let items = json!({"type": "object", "properties": {"items": {"type": "array"}}});
    json!({
        "Error": object(&json!({"error": {
            "type": "object",
            "required": ["code", "message"],
            "properties": {
                "code": {"description": "A word; the number 405 on a node that takes no writes"},
                "message": text,
                "target": {},
                "details": {},
                "innererror": {"type": "object"},
            },
        }})),
        "Version": object(&json!({"version": text})),
        "Health": {"type": "object"},
        "Info": object(&json!({"release": text, "version": text, "services": any, "role": text})),
        "OpenApi": object(&json!({"openapi": text, "info": any, "paths": any, "components": any})),
        "Authenticators":
            object(&json!({"installed": texts, "configured": texts, "enabled": texts})),
        "WhoAmI": object(&json!({
            "client_ip": text, "user_agent": any, "account": text, "username": text,
            "token_issued_at": text,
        })),
        "Token": object(&json!({"protected": text, "payload": text, "signature": text})),
        "Provider": object(&json!({
            "service_id": text, "type": text, "name": text, "nonce": text, "code_verifier": text,
            "state": text, "redirect_uri": text,
        })),
        "Trial": {
            "type": "object",
            "required": ["fits", "steps"],
            "properties": {
                "fits": {"type": "boolean"},
                "role": text,
                "steps": {"type": "array", "items": {
                    "type": "object",
                    "required": ["check", "fits"],
                    "properties": {"check": text, "fits": {"type": "boolean"}, "found": {}, "why": text},
                }},
            },
        },
        "KeyAge": object(&json!({"role": text, "timestamp": text})),
        "Values": {"type": "object", "additionalProperties": text},
        "Count": object(&json!({"count": number})),
        "Name": text,
        "NewAccount": {"type": "object", "properties": {"id": text}},
        "Account": object(&json!({"id": text, "api_key": text})),
        "AuditRecord": object(&json!({
            "facility": number, "severity": number, "timestamp": text, "appname": text,
            "procid": text, "msgid": text, "sdata": {"type": "object"}, "message": text,
        })),
        "Statement": {
            "type": "object",
            "description": "One tag with its fields, such as {\"variable\": {\"id\": \"x\"}}",
        },
        "Id": {"type": "string", "description": "account:kind:identifier"},
        "LdapSyncDraft": {
            "type": "object",
            "required": ["ok", "policy", "changes", "created", "updated", "deleted", "removed",
                "revoked", "people", "groups", "skipped", "unknown_members"],
            "properties": {
                "ok": flag,
                "policy": text,
                "changes": text,
                "created": texts,
                "updated": texts,
                "deleted": texts,
                "removed": texts,
                "revoked": number,
                "people": number,
                "groups": number,
                "skipped":
                    {"type": "array", "items": object(&json!({"what": text, "reason": text}))},
                "unknown_members": number,
                "guard": text,
            },
        },
        "LdapSyncRun": {
            "type": "object",
            "required": ["at", "by", "outcome", "people", "groups", "skipped", "created", "updated",
                "removed"],
            "properties": {
                "at": text,
                "by": text,
                "outcome":
                    {"type": "string", "enum": ["applied", "unchanged", "stopped", "failed"]},
                "reason": text,
                "people": number,
                "groups": number,
                "skipped": number,
                "created": number,
                "updated": number,
                "removed": number,
                "policy_version": number,
            },
        },
        "PolicyLoaded": {
            "type": "object",
            "required": ["created_roles", "version"],
            "properties": {
                "created_roles": {
                    "type": "object",
                    "additionalProperties": object(&json!({"id": text, "api_key": text})),
                },
                "version": number,
                "warnings": texts,
            },
        },
        "DryRun": {
            "type": "object",
            "required": ["status"],
            "properties": {
                "status": text,
                "created": items,
                "updated":
                    {"type": "object", "properties": {"before": items, "after": items}},
                "deleted": items,
                "errors": {"type": "array", "items": {"type": "object"}},
            },
        },
        "Permission": {
            "type": "object",
            "required": ["privilege", "role"],
            "properties": {"privilege": text, "role": text, "policy": text},
        },
        "Annotation": {
            "type": "object",
            "required": ["name", "value"],
            "properties": {"name": text, "value": text, "policy": text},
        },
        "Resource": {
            "type": "object",
            "required": ["created_at", "id", "owner", "permissions", "annotations"],
            "properties": {
                "created_at": text,
                "id": text,
                "owner": text,
                "policy": text,
                "permissions": list("Permission"),
                "annotations": list("Annotation"),
                "secrets": {"type": "array"},
                "policy_versions": {"type": "array"},
                "tokens": {"type": "array"},
                "layers": texts,
                "restricted_to": texts,
            },
        },
        "Membership": {
            "type": "object",
            "required": ["admin_option", "ownership", "role", "member"],
            "properties": {
                "admin_option": flag, "ownership": flag, "role": text, "member": text,
                "policy": text,
            },
        },
        "Role": {
            "type": "object",
            "required": ["created_at", "id", "members"],
            "properties": {
                "created_at": text, "id": text, "policy": text, "members": list("Membership"),
            },
        },
        "Edge": object(&json!({"parent": text, "child": text})),
    })
}
