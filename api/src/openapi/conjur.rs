//! Describes the routes of Conjur's API, and those that Conclave adds in the same style.

use std::collections::BTreeMap;

use conclave_api_core::wire::documents::{MembershipDocument, ResourceDocument, RoleDocument};
use conclave_api_types::audit::{AuditPage, AuditRecord};
use conclave_api_types::authn::{
    Account, Authenticators, HostFactoryToken, KeyAge, Provider, Status, WhoAmI,
};
use conclave_api_types::issuers::{Issuer, Issuers, MaxTtl};
use conclave_api_types::ldap_sync::{LdapSyncDraft, SyncRun};
use conclave_api_types::policies::PolicyLoaded;
use conclave_api_types::resources::{BranchCounts, Count, Edge};
use conclave_api_types::status::{Leadership, Liveness, Readiness, Version};
use conclave_api_types::v2::{Error2, Member};
use conclave_authn::LoginDryRun;

use super::operation::{
    BodyType, Operation, ParameterType, json, operation, status_description, v2_json,
};
use crate::routes::v2::branches::Branch;

/// The routes, in the order of the table.
#[expect(clippy::too_many_lines, reason = "one table")]
pub(super) fn operations() -> Vec<Operation> {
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
            .responds(201, json::<PolicyLoaded>(), "Loaded")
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
                .responds(200, json::<Status>(), "It is")
                .errors([401]),
            |row, status| row.responds(status, json::<Status>(), "What is wrong"),
        )
    };
    let try_token = |name, about| {
        operation(name, about)
            .query("allow_disabled", Words, allow_disabled)
            .accepts(
                Form("Parameters"),
                "jwt or id_token: the token; password: for authn-ldap; login: who the path of a login would name",
            )
            .responds(200, json::<LoginDryRun>(), "What a login would look at")
            .responds(403, json::<Status>(), "Not allowed to ask")
            .responds(404, json::<Status>(), "No such authenticator")
            .responds(500, json::<Status>(), "It is not in force")
            .errors([401, 422])
    };
    let v2 = |name, about| {
        [400, 404, 413, 422].into_iter().fold(
            operation(name, about)
                .header("Accept", "Must name application/x.secretsmgr.v2beta+json"),
            |row, status| row.responds(status, v2_json::<Error2>(), status_description(status)),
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
            .responds(200, json::<Vec<ResourceDocument>>(), "What the caller may see, sorted by id")
            .responds(200, json::<Count>(), "With count=true")
            .responds(200, json::<BranchCounts>(), "With count=true and branches=true")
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
            .responds(200, json::<AuditPage>(), "With paged=true; send next as before to go on")
            .query("before", Number, "Only records whose number in the chain is less")
            .query("limit", Number, "Most records, 1 to 1000")
            .query("offset", Number, "Records to pass over")
            .responds(
                200,
                json::<Vec<AuditRecord>>(),
                "The records; the header X-Conclave-Audit-From is the \
                number of the oldest that was looked at",
            )
            .responds(404, Empty, "There are none")
            .errors([403, 404, 422])
    };
    let health = |name, about, body: BodyType, unready: u16| {
        operation(name, about).responds(200, body, "Yes").responds(unready, body, "No")
    };
    vec![
        // What the server is and how it is.
        operation("root.show", "The version, as a page or as JSON")
            .header("Accept", "JSON is for those who rank it first")
            .responds(200, Html, "A page")
            .responds(200, json::<Version>(), "The version"),
        operation("root.options", "A sign of life").responds(200, Empty, "Alive"),
        health("health.show", "How this node is, part by part", Json("Health"), 502),
        health("health.live", "Whether this node answers", json::<Liveness>(), 503),
        health("health.ready", "Whether this node may serve", json::<Readiness>(), 503),
        health("health.leader", "Whether this node leads", json::<Leadership>(), 503),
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
        .responds(200, json::<Authenticators>(), "Three lists of names"),
        operation("whoami.show", "Who the caller is, by its token").responds(
            200,
            json::<WhoAmI>(),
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
            .responds(201, json::<Account>(), "Created; the API key is shown this once")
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
            json::<Vec<Provider>>(),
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
            .responds(200, json::<KeyAge>(), "When")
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
            .responds(200, json::<BTreeMap<String, String>>(), "The values by id")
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
            .responds(200, json::<Vec<HostFactoryToken>>(), "The tokens")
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
        .responds(201, json::<ResourceDocument>(), "The host, with its api_key")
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
            .responds(409, v2_json::<Error2>(), "There already"),
        v2("v2.authenticators.show", "One authenticator").responds(
            200,
            V2("Authenticator"),
            "The authenticator",
        ),
        v2("v2.authenticators.update", "Switches an authenticator on or off")
            .accepts(Json("Parameters"), "enabled")
            .responds(200, V2("Authenticator"), "The authenticator")
            .responds(409, v2_json::<Error2>(), "The account was changed at the same time"),
        v2("v2.authenticators.delete", "Removes an authenticator and all that belongs to it")
            .responds(204, Empty, "Removed")
            .responds(409, v2_json::<Error2>(), "The account was changed at the same time"),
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
            .responds(200, json::<LdapSyncDraft>(), "The policy, and what of it is not so yet")
            .errors([403, 404, 422, 502, 504]),
        operation("ldap_sync.apply", "Runs a profile of LDAP Sync")
            .query("force", Words, "With true it takes away more than its guard allows, too")
            .query("removed_max", Number, "It stops if it would remove more, also with force")
            .responds(200, json::<SyncRun>(), "What it changed")
            .errors([403, 404, 405, 409, 422, 502, 504]),
        operation("ldap_sync.runs", "The last runs of a profile of LDAP Sync")
            .responds(200, json::<Vec<SyncRun>>(), "The last one first")
            .errors([403, 404, 422]),
        v2("v2.branches.list", "Branches, which are policies seen as a tree").paginated().responds(
            200,
            V2("Branches"),
            "Those that the caller sees, and how many",
        ),
        v2("v2.branches.create", "Creates a branch")
            .accepts(Json("Parameters"), "name, branch, owner, annotations")
            .responds(201, v2_json::<Branch>(), "The branch")
            .responds(409, v2_json::<Error2>(), "There already"),
        v2("v2.branches.show", "One branch").responds(200, v2_json::<Branch>(), "The branch"),
        v2("v2.branches.update", "Changes a branch's owner, adds to its annotations")
            .accepts(Json("Parameters"), "owner, annotations")
            .responds(200, v2_json::<Branch>(), "The branch")
            .responds(409, v2_json::<Error2>(), "The account was changed at the same time"),
        v2("v2.branches.delete", "Removes a branch and all below it")
            .responds(204, Empty, "Removed")
            .responds(409, v2_json::<Error2>(), "The account was changed at the same time"),
        v2("v2.members.create", "Makes a user, host or group a member: the id ends with /members")
            .accepts(Json("Parameters"), "kind, id")
            .responds(201, v2_json::<Member>(), "The member")
            .responds(409, v2_json::<Error2>(), "A member already"),
        v2("v2.members.delete", "Removes a member: the id ends with /members/{kind}/{id}")
            .responds(204, Empty, "Removed")
            .responds(409, v2_json::<Error2>(), "The account was changed at the same time"),
        // Issuers.
        operation("issuers.list", "Issuers of dynamic secrets, where those are switched on")
            .query("sort", Words, "The field to sort by")
            .responds(200, json::<Issuers>(), "The issuers, their secrets masked")
            .errors([400, 403]),
        operation("issuers.create", "Creates an issuer")
            .accepts(Json("Parameters"), "id, type, max_ttl, data")
            .responds(201, json::<Issuer>(), "The issuer, its secret masked")
            .errors([400, 403, 409, 422]),
        operation("issuers.show", "One issuer")
            .query("projection", Words, "With minimal its max_ttl only")
            .responds(200, json::<Issuer>(), "The issuer, its secret masked")
            .responds(200, json::<MaxTtl>(), "With projection=minimal")
            .errors([403, 404, 422]),
        operation("issuers.update", "Gives an issuer other credentials or a longer max_ttl")
            .accepts(Json("Parameters"), "max_ttl, data")
            .responds(200, json::<Issuer>(), "The issuer, its secret masked")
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
            .responds(200, json::<ResourceDocument>(), "The resource")
            .errors([403, 404]),
        // Roles.
        operation("roles.graph", "Every grant above and below a role")
            .query("graph", Flag, "Asks for every grant above and below")
            .responds(200, json::<Vec<Edge>>(), "The grants")
            .errors([403, 404]),
        operation("roles.all", "Every role that a role holds")
            .query("all", Flag, "Asks for every role that this one holds")
            .query("filter", Texts, "Only these roles")
            .query("count", Flag, COUNT)
            .responds(200, List("Id"), "Full role ids")
            .responds(200, json::<Count>(), "With count")
            .errors([403, 404]),
        operation("roles.memberships", "The roles granted to a role directly")
            .query("memberships", Flag, "Asks for the roles granted to this one")
            .query("count", Flag, COUNT)
            .responds(200, json::<Vec<MembershipDocument>>(), "The memberships")
            .responds(200, json::<Count>(), "With count")
            .errors([403, 404]),
        operation("roles.members", "Who a role is granted to directly")
            .query("members", Flag, "Asks for those that this role is granted to")
            .query("search", Words, "Part of the member's identifier")
            .query("kind", Texts, "Only members of these kinds")
            .query("count", Flag, COUNT)
            .paginated()
            .responds(200, json::<Vec<MembershipDocument>>(), "The memberships")
            .responds(200, json::<Count>(), "With count")
            .errors([403, 404, 422]),
        operation("roles.show", "One role with its members")
            .responds(200, json::<RoleDocument>(), "The role")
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
    ]
}
