//! Conjur's API, and the routes that Conclave adds in the same style.

use axum::body::Body;
use conclave_api_core::credentials::access_token::{TokenError, is_token};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::route_info::{Auth, RouteInfo, V2_MEDIA_TYPE};
use conclave_domain::types::id::ResourceKind;
use futures::future::{BoxFuture, ready};
use http::Response;
use http::header::ACCEPT;

use super::protocol::{Found, Protocol, Route, not_found, route};
use crate::routes;

pub(super) const PROTOCOL: &dyn Protocol = &Conjur;

struct Conjur;

impl Protocol for Conjur {
    fn name(&self) -> &'static str {
        "conjur"
    }

    fn credential<'a>(&self, call: &'a mut RequestContext) -> BoxFuture<'a, Found> {
        let header = call.authorization().filter(|header| is_token(header));
        Box::pin(ready(Ok(header.map(Credential::access_token))))
    }

    fn error_response(&self, call: &RequestContext, error: ApiError) -> Response<Body> {
        // Clients of the v2 API get an empty body.
        let is_silent = call.header(ACCEPT.as_str()) == Some(V2_MEDIA_TYPE)
            && matches!(&error, ApiError::Credential { response, .. } if **response == TokenError::Missing.into());
        if is_silent { ApiError::UNAUTHENTICATED } else { error }.into_response()
    }

    /// Conjur exempts a fixed path from authentication only in its exact spelling.
    fn auth_at(&self, route: &RouteInfo, path: &str) -> Auth {
        let is_fixed = route.auth == Auth::Open && !route.pattern.contains(':');
        if is_fixed && without_api_prefix(path) != route.pattern { Auth::Token } else { route.auth }
    }
}

fn without_api_prefix(path: &str) -> &str {
    path.strip_prefix("/api").filter(|rest| rest.starts_with('/')).unwrap_or(path)
}

/// As in Conjur, most unknown paths need a token, so that they are 401 and not 404 without one.
pub(super) fn auth_of_unknown_path(path: &str) -> Auth {
    let path = without_api_prefix(path);
    let is_authn = path.starts_with("/authn/") || path.starts_with("/authn-");
    let ends_with = |ends: &[&str]| ends.iter().any(|end| path.ends_with(end));
    let is_open = ROUTES
        .iter()
        .any(|route| route.pattern == path && route.feature.is_none() && route.auth == Auth::Open)
        || ["*", "/host_factories/hosts"].contains(&path)
        || ["/assets/", "/remote_health/", "/spiffe/"].iter().any(|start| path.starts_with(start))
        || is_authn && ends_with(&["/authenticate", "/inject_client_cert", "/providers"]);
    if is_open {
        Auth::Open
    } else if is_authn || path.starts_with("/public_keys/") {
        Auth::Optional
    } else {
        Auth::Token
    }
}

pub(super) static UNKNOWN: Route = route!(GET "", Open Read, "authn" "request", "" => not_found);

/// Kinds that are roles.
const ROLES: &[ResourceKind] = &[
    ResourceKind::User,
    ResourceKind::Host,
    ResourceKind::Layer,
    ResourceKind::Group,
    ResourceKind::Policy,
    ResourceKind::HostFactory,
];
/// Kinds that are resources.
const RESOURCES: &[ResourceKind] = &ResourceKind::ALL;

/// Rows with a selector come before the row with the same path.
pub(super) static ROUTES: &[Route] = &[
    route!(GET "/", Open Read, "status" "show", "root.show" => routes::status::root::show),
    route!(OPTIONS "/", Open Read, "status" "show", "root.options" => routes::status::root::options),
    route!(GET "/health", Open Read, "status" "show", "health.show" => routes::status::health::show),
    route!(GET "/health/live", Open Read, "status" "show", "health.live" => routes::status::health::live),
    route!(GET "/health/ready", Open Read, "status" "show", "health.ready" => routes::status::health::ready),
    route!(GET "/health/leader", Open Read, "status" "show", "health.leader" => routes::status::health::leader),
    route!(GET "/remote_health/:name", Open Read, "status" "show", "health.remote"
        => routes::status::health::remote),
    route!(GET "/info", Open Read, "status" "show", "info.show" => @logins routes::status::info::show),
    route!(GET "/metrics", Open Read, "status" "show", "metrics.show" => routes::status::metrics::show, Metrics),
    route!(GET "/openapi.json", Open Read, "status" "show", "openapi.show"
        => routes::status::openapi::show),
    route!(GET "/authenticators", Open Read, "status" "show", "authenticators.list"
        => @logins routes::status::authenticators::list),
    route!(GET "/whoami", Token Read, "identity-check" "check", "whoami.show"
        => routes::status::whoami::show),
    route!(GET "/accounts", Token Read, "account" "list", "accounts.list"
        => routes::accounts::list::show),
    route!(POST "/accounts", Token Write, "account" "add", "accounts.create"
        => routes::accounts::create::create),
    route!(DELETE "/accounts/:account", Token Write, "account" "remove", "accounts.delete"
        => routes::accounts::delete::delete),
    route!(GET "/audit", Token Read, "audit" "list", "audit.list" => routes::audit::list::show),
    route!(GET "/audit/records", Token Read, "audit" "list", "audit.records"
        => routes::audit::records::show),
    route!(GET "/offboarding/:account/*id", Token Read, "audit" "list", "audit.offboarding"
        => routes::audit::offboarding::show),
    route!(GET "/review/:account", Token Read, "audit" "list", "audit.review"
        => routes::audit::review::show),
    route!(GET "/history", Token Read, "audit" "list", "audit.history"
        => routes::audit::history::show),
    route!(GET "/audit/resources/*id", Token Read, "audit" "list", "audit.resources"
        => routes::audit::list::show),
    route!(GET "/audit/roles/*id", Token Read, "audit" "list", "audit.roles"
        => routes::audit::list::show),
    route!(GET "/audit/entities/*id", Token Read, "audit" "list", "audit.entities"
        => routes::audit::list::show),
    route!(POST "/configuration/:account/seed/follower", Token Write, "seed" "issue", "seeds.follower"
        => routes::seeds::follower::create, Seeds),
    route!(GET "/public_keys/:account/:kind/*id" [&[ResourceKind::User, ResourceKind::PublicKey]], Optional Read,
        "public-keys" "fetch", "public_keys.show" => routes::public_keys::show::show),
    route!(GET "/authn-ldap/users/login", Optional Read, "authn" "login", "authn.login_ldap_users"
        => @logins routes::authn::ldap_users::login),
    route!(POST "/authn-ldap/users/:login/authenticate", Login Read, "authn" "authenticate",
        "authn.authenticate_ldap_users" => @logins routes::authn::ldap_users::authenticate),
    route!(GET "/:authn/:account/login", Optional Read, "authn" "login", "authn.login"
        => @logins routes::authn::login::show),
    route!(GET "/:authn/:service/:account/login", Optional Read, "authn" "login", "authn.login_service"
        => @logins routes::authn::login::show),
    route!(POST "/authn-cert/:service/:account/authenticate", Login Read, "authn" "authenticate",
        "authn.authenticate_cert" => @logins routes::authn::authenticate::create),
    route!(POST "/authn-gcp/:account/authenticate", Login Read, "authn" "authenticate",
        "authn.authenticate_gcp" => @logins routes::authn::authenticate::create),
    route!(POST "/authn-jwt/:service/:account/authenticate", Login Read, "authn" "authenticate",
        "authn.authenticate_jwt" => @logins routes::authn::authenticate::create),
    route!(POST "/authn-oidc/:service/:account/authenticate", Login Read, "authn" "authenticate",
        "authn.authenticate_oidc" => @logins routes::authn::authenticate::create),
    route!(GET "/authn-oidc/:service/:account/authenticate", Login Read, "authn" "authenticate",
        "authn.authenticate_oidc_code" => @logins routes::authn::authenticate::create),
    route!(POST "/authn-k8s/:service/inject_client_cert", Login ExternalEffect, "authn"
        "k8s-inject-client-cert", "authn.k8s_inject" => @logins routes::authn::inject_client_cert::create),
    route!(GET "/authn-oidc/:account/providers", Open Read Strict, "status" "show", "authn.oidc_providers"
        => @logins routes::authn::providers::list),
    route!(POST "/:authn/:account/:login/authenticate", Login Read, "authn" "authenticate",
        "authn.authenticate" => @logins routes::authn::authenticate::create),
    route!(POST "/:authn/:service/:account/:login/authenticate", Login Read, "authn" "authenticate",
        "authn.authenticate_service" => @logins routes::authn::authenticate::create),
    route!(PUT "/authn/:account/password", Optional Write, "password" "change", "authn.password"
        => @logins routes::authn::password::update),
    route!(POST "/authn/:account/session_key", Login Read, "authn" "login", "session_keys.create"
        => @logins routes::authn::session_key::create),
    route!(DELETE "/authn/:account/session_key", Login Write, "authn" "logout", "session_keys.revoke"
        => routes::authn::session_key::delete),
    route!(POST "/authn/:account/enrollment", Login Read, "authn" "login", "enrollments.begin"
        => @logins routes::authn::enrollment::begin),
    route!(PUT "/authn/:account/enrollment", Login Write, "user" "enroll-factor", "enrollments.finish"
        => @logins routes::authn::enrollment::finish),
    route!(PUT "/:authn/:account/api_key", Optional Write, "api-key" "rotate", "authn.rotate"
        => @logins routes::authn::api_key::rotate),
    route!(GET "/:authn/:account/api_key", Optional Read, "api-key" "show", "authn.key_age"
        => @logins routes::authn::api_key::show),
    route!(PATCH "/:authn/:account", Optional Write, "authn" "update-authenticator-configuration",
        "authn.administer" => routes::authn::toggle::update),
    route!(PATCH "/:authn/:service/:account", Optional Write, "authn"
        "update-authenticator-configuration", "authn.administer_service"
        => routes::authn::toggle::update),
    route!(GET "/:authn/:account/status", Optional Read, "authn" "validate-status", "authn.status"
        => @logins routes::authn::status::show),
    route!(GET "/:authn/:service/:account/status", Optional Read, "authn" "validate-status",
        "authn.status_service" => @logins routes::authn::status::show),
    route!(POST "/:authn/:account/status", Optional Read, "authn" "validate-status", "authn.try"
        => @logins routes::authn::status::try_token),
    route!(POST "/:authn/:service/:account/status", Optional Read, "authn" "validate-status",
        "authn.try_service" => @logins routes::authn::status::try_token),
    route!(GET "/:authn/:account/bindings", Token Scan, "identity" "list",
        "identities.list" => routes::identities::list::show),
    route!(GET "/:authn/:service/:account/bindings", Token Scan, "identity" "list",
        "identities.list_service" => routes::identities::list::show),
    route!(POST "/:authn/:account/rebind", Token Write, "identity" "rebind",
        "identities.rebind" => routes::identities::release::rebind),
    route!(POST "/:authn/:service/:account/rebind", Token Write, "identity" "rebind",
        "identities.rebind_service" => routes::identities::release::rebind),
    route!(POST "/:authn/:account/unbind", Token Write, "identity" "unbind",
        "identities.unbind" => routes::identities::release::unbind),
    route!(POST "/:authn/:service/:account/unbind", Token Write, "identity" "unbind",
        "identities.unbind_service" => routes::identities::release::unbind),
    route!(POST "/:authn/:account/confirm", Token Write, "identity" "confirm",
        "identities.confirm" => routes::identities::release::confirm),
    route!(POST "/:authn/:service/:account/confirm", Token Write, "identity" "confirm",
        "identities.confirm_service" => routes::identities::release::confirm),
    route!(GET "/secrets", Token Watch, "fetch" "fetch", "secrets.batch" => routes::secrets::batch::show),
    route!(GET "/secrets/:account/:kind/*id" [&[ResourceKind::Variable]], Token Read, "fetch" "fetch",
        "secrets.get" => routes::secrets::get::show),
    route!(POST "/secrets/:account/:kind/*id" ?"expirations" [&[ResourceKind::Variable, ResourceKind::PublicKey]],
        Token Write, "update" "update", "secrets.expire" => routes::secrets::expire::create),
    route!(POST "/secrets/:account/:kind/*id" [&[ResourceKind::Variable, ResourceKind::PublicKey]], Token Write,
        "update" "update", "secrets.set" => routes::secrets::set::create),
    route!(DELETE "/secrets/:account/:kind/*id" [&[ResourceKind::Variable]], Token Write, "update" "destroy",
        "secrets.destroy" => routes::secrets::destroy::delete),
    route!(POST "/scrub/:account/:kind/*id" [&[ResourceKind::Variable]], Token Read, "cluster" "scrub",
        "secrets.scrub" => routes::secrets::destroy::scrub),
    route!(GET "/folders/:account/*id", Token Scan, "list" "list", "folders.show" => routes::folders::list::show),
    route!(POST "/folders/:account/*id", Token Write, "update" "update", "folders.change"
        => routes::folders::change::create),
    route!(POST "/moves/:account", Token Write, "update" "move", "folders.move" => routes::folders::moves::create),
    route!(GET "/folder-exports/:account/*id", Token Scan, "fetch" "fetch", "folders.export"
        => routes::folders::export::show),
    route!(GET "/folder-diffs/:account/*id", Token Scan, "list" "list", "folders.diff"
        => routes::folders::diff::show),
    route!(GET "/policies/:account/:kind/*id" [&[ResourceKind::Policy]], Token Scan, "policy" "read",
        "policies.show" => routes::policies::show::show),
    route!(POST "/policies/:account/:kind/*id" [&[ResourceKind::Policy]], Token Write, "policy" "create",
        "policies.append" => routes::policies::load::append),
    route!(PATCH "/policies/:account/:kind/*id" [&[ResourceKind::Policy]], Token Write, "policy" "update",
        "policies.update" => routes::policies::load::update),
    route!(PUT "/policies/:account/:kind/*id" [&[ResourceKind::Policy]], Token Write, "policy" "replace",
        "policies.replace" => routes::policies::load::replace),
    route!(GET "/undo/:account", Token Scan, "policy" "list", "undo.list" => routes::undo::list::list),
    route!(GET "/undo/:account/:index", Token Scan, "policy" "read", "undo.show" => routes::undo::list::show),
    route!(POST "/undo/:account/:index", Token Write, "policy" "undo", "undo.create" => routes::undo::revert::create),
    route!(GET "/trash/:account", Token Scan, "policy" "list", "undo.trash" => routes::undo::trash::list),
    route!(POST "/policy-edits/:account", Token Read, "policy" "generate",
        "policies.generate" => routes::policies::generate::create),
    route!(POST "/host_factory_tokens", Token Write, "host-factory" "create-tokens",
        "host_factories.create_tokens" => routes::host_factories::create_tokens::create, HostFactories),
    route!(DELETE "/host_factory_tokens/:token", Token Write, "host-factory" "revoke-token",
        "host_factories.revoke_token" => routes::host_factories::revoke_token::delete, HostFactories),
    route!(POST "/host_factories/hosts", Login Write, "host-factory" "create-host",
        "host_factories.enrol" => routes::host_factories::enrol::create, HostFactories),
    route!(GET "/secret-ids/:account/:kind/*id" [&[ResourceKind::Host]], Token Read, "secret-id" "list",
        "secret_ids.list" => routes::secret_ids::list),
    route!(POST "/secret-ids/:account/:kind/*id" [&[ResourceKind::Host]], Token Write, "secret-id" "add",
        "secret_ids.add" => @logins routes::secret_ids::add),
    route!(DELETE "/secret-ids/:account/:kind/*id" [&[ResourceKind::Host]], Token Write, "secret-id" "revoke",
        "secret_ids.revoke" => routes::secret_ids::revoke),
    route!(POST "/enrolled-hosts/:account/:kind/*id" [&[ResourceKind::Host]], Token Write, "policy" "add",
        "imports.host" => routes::imports::host::create),
    route!(PUT "/api-keys/:account/:kind/*id" [&[ResourceKind::User, ResourceKind::Host]], Token Write,
        "api-key" "rotate", "imports.api_key" => @logins routes::imports::api_key::update),
    route!(GET "/requests/:account", Token Scan, "request" "list", "requests.list"
        => routes::requests::list::show),
    route!(POST "/requests/:account", Token Write, "request" "create", "requests.create"
        => routes::requests::change::create),
    route!(GET "/requests/:account/:name", Token Scan, "request" "show", "requests.show"
        => routes::requests::show::show),
    route!(GET "/requests/:account/:name/decision", Token Watch, "request" "watch", "requests.decision"
        => routes::requests::show::decision),
    route!(POST "/requests/:account/:name/approve", Token Write, "request" "approve", "requests.approve"
        => @logins routes::requests::approve::create),
    route!(POST "/requests/:account/:name/deny", Token Write, "request" "deny", "requests.deny"
        => routes::requests::change::deny),
    route!(POST "/requests/:account/:name/end", Token Write, "request" "end", "requests.end"
        => routes::requests::change::end),
    route!(GET "/request-webhooks/:account", Token Read, "request" "list-webhooks", "request_webhooks.list"
        => routes::requests::webhooks::list),
    route!(PUT "/request-webhooks/:account/*id", Token Write, "request" "set-webhook", "request_webhooks.set"
        => routes::requests::webhooks::set),
    route!(POST "/request-webhooks/:account/*id", Token Write, "request" "test-webhook", "request_webhooks.test"
        => routes::requests::webhooks::test),
    route!(DELETE "/request-webhooks/:account/*id", Token Write, "request" "delete-webhook",
        "request_webhooks.delete" => routes::requests::webhooks::delete),
    route!(PATCH "/users/:account/*id", Token Write, "user" "change", "users.change"
        => routes::users::change::update),
    route!(PATCH "/hosts/:account/*id", Token Write, "user" "change", "hosts.change"
        => routes::users::change::update_host),
    route!(GET "/factors/:account/*id", Token Read, "user" "list-factors", "users.factors"
        => routes::users::factors::show),
    route!(DELETE "/factors/:account/*id", Token Write, "user" "reset-mfa", "users.remove_factors"
        => routes::users::factors::delete),
    route!(POST "/invitations/:account/*id", Token Write, "user" "invite", "users.invite"
        => @logins routes::users::invite::create),
    route!(POST "/invitations", Login Write, "user" "accept-invitation", "invitations.accept"
        => @logins routes::users::accept::create),
    route!(GET "/ldap-sync/policy", Token Read, "ldap-sync" "show", "ldap_sync.policy"
        => routes::ldap_sync::policy),
    route!(GET "/ldap-sync/:account/:name", Token Read, "ldap-sync" "show", "ldap_sync.show"
        => routes::ldap_sync::show),
    route!(POST "/ldap-sync/:account/:name", Token Write, "ldap-sync" "run", "ldap_sync.apply"
        => routes::ldap_sync::apply),
    route!(POST "/ldap-sync/:account/:name/test", Token ExternalEffect, "ldap-sync" "test",
        "ldap_sync.test" => routes::ldap_sync::test),
    route!(GET "/ldap-sync/:account/:name/runs", Token Read, "ldap-sync" "list", "ldap_sync.runs"
        => routes::ldap_sync::runs),
    route!(GET "/issuers/:account", Token Read, "issuer" "list", "issuers.list"
        => routes::issuers::list::show, DynamicSecrets),
    route!(POST "/issuers/:account", Token Write, "issuer" "add", "issuers.create"
        => routes::issuers::create::create, DynamicSecrets),
    route!(GET "/issuers/:account/:name", Token Read, "issuer" "fetch", "issuers.show"
        => routes::issuers::show::show, DynamicSecrets),
    route!(PATCH "/issuers/:account/:name", Token Write, "issuer" "update", "issuers.update"
        => routes::issuers::update::update, DynamicSecrets),
    route!(DELETE "/issuers/:account/:name", Token Write, "issuer" "remove", "issuers.delete"
        => routes::issuers::delete::delete, DynamicSecrets),
    route!(GET "/leases/:account", Token Scan, "lease" "list", "leases.list"
        => routes::leases::list),
    route!(GET "/leases/:account/*id", Token Read, "lease" "show", "leases.show"
        => routes::leases::show),
    route!(POST "/leases/:account/*id", Token Write, "lease" "renew", "leases.renew"
        => routes::leases::renew),
    route!(DELETE "/leases/:account/*id", Token Write, "lease" "revoke", "leases.revoke"
        => routes::leases::revoke),
    route!(GET "/lease-issuers/:account", Token Read, "lease" "list", "leases.list_issuers"
        => routes::leases::list_issuers),
    route!(POST "/lease-issuers/:account/:name/sweep", Token Write, "lease" "sweep", "leases.sweep"
        => routes::leases::sweep),
    route!(POST "/ca/:account/:issuer/sign", Token Write, "certificate" "sign", "ca.sign"
        => routes::ca::sign::create),
    route!(POST "/ca/:account/:issuer/rotate", Token Write, "certificate" "rotate", "ca.rotate"
        => routes::ca::keys::rotate),
    route!(POST "/ca/:account/:issuer/request", Token Write, "certificate" "request", "ca.request"
        => routes::ca::keys::request),
    route!(PUT "/ca/:account/:issuer/chain", Token Write, "certificate" "import", "ca.import"
        => routes::ca::keys::import),
    route!(GET "/ca/:account/:issuer/chain", Open Read, "certificate" "show", "ca.chain"
        => routes::ca::lists::show_chain),
    route!(GET "/ca/:account/:issuer/crl", Open Read, "certificate" "show", "ca.crl"
        => routes::ca::lists::show_list),
    route!(GET "/ca/:account/:issuer/crls", Open Read, "certificate" "show", "ca.crls"
        => routes::ca::lists::show_lists_of_chain),
    route!(GET "/ca/:account/:issuer/crl/:name", Open Read, "certificate" "show", "ca.crl_of"
        => routes::ca::lists::show_list),
    route!(POST "/acme/:account/bindings", Token Write, "certificate" "bind", "bindings.create"
        => routes::acme::bindings::create),
    route!(DELETE "/acme/:account/bindings/:login", Token Write, "certificate" "unbind",
        "bindings.delete" => routes::acme::bindings::delete),
    route!(GET "/acme/:account/bindings", Token Scan, "certificate" "list", "bindings.list"
        => routes::acme::inventory::list_bindings),
    route!(GET "/acme/:account/accounts", Token Scan, "certificate" "list", "acme_accounts.list"
        => routes::acme::inventory::list_accounts),
    route!(DELETE "/acme/:account/accounts/:login", Token Write, "certificate" "deactivate",
        "acme_accounts.deactivate" => routes::acme::inventory::deactivate),
    route!(POST "/svid/:account/:issuer/:name/jwt", Token Read, "certificate" "token", "spiffe.token"
        => routes::spiffe::token::create),
    route!(GET "/spiffe/:account/:issuer/bundle", Open Read, "certificate" "show", "spiffe.bundle"
        => routes::spiffe::bundle::show),
    route!(GET "/certificates/:account", Token Scan, "certificate" "list", "certificates.list"
        => routes::certificates::list::show),
    route!(GET "/certificates/:account/:name", Token Read, "certificate" "show", "certificates.show"
        => routes::certificates::show::show),
    route!(POST "/certificates/:account/:name/revoke", Token Write, "certificate" "revoke",
        "certificates.revoke" => routes::certificates::change::revoke),
    route!(POST "/certificates/:account/:issuer/renew", Token Write, "certificate" "renew",
        "certificates.renew" => routes::certificates::change::renew),
    route!(GET "/ca/:account", Token Read, "certificate" "list-cas", "ca.list"
        => routes::ca::authorities::list),
    route!(GET "/access/:account/:kind/*id" [RESOURCES], Token Scan, "resource" "access", "access.show"
        => routes::access::show),
    route!(GET "/diff/:account", Token Scan, "policy" "diff", "diff.show" => routes::diff::show),
    route!(GET "/events", Token Watch, "audit" "watch", "events.watch" => routes::events::watch),
    route!(GET "/changes", Token Watch Local, "audit" "watch", "changes.show" => routes::changes::show),
    route!(GET "/cluster", Token Read Local, "cluster" "show", "cluster.members" => routes::cluster::members),
    route!(GET "/resources", Token Scan, "list" "list", "resources.list" => routes::resources::list::show),
    route!(GET "/resources/:account", Token Scan, "list" "list", "resources.list_account"
        => routes::resources::list::show),
    route!(GET "/resources/:account/:kind" [&ResourceKind::RECORDS], Token Scan, "list" "list",
        "resources.list_kind" => routes::resources::list::show),
    route!(GET "/resources/:account/:kind/*id" ?"check" [RESOURCES], Token Read, "check" "check",
        "resources.check" => routes::resources::check::show),
    route!(GET "/resources/:account/:kind/*id" ?"permitted_roles" [RESOURCES], Token Scan, "resource" "get",
        "resources.permitted_roles" => routes::resources::permitted_roles::show),
    route!(GET "/resources/:account/:kind/*id" [RESOURCES], Token Scan, "resource" "get",
        "resources.show" => routes::resources::show::show),
    route!(GET "/roles/:account/:kind/*id" ?"graph" [ROLES], Token Scan, "role" "graph",
        "roles.graph" => routes::roles::graph::show),
    route!(GET "/roles/:account/:kind/*id" ?"all" [ROLES], Token Scan, "memberships" "list",
        "roles.all" => routes::roles::all::show),
    route!(GET "/roles/:account/:kind/*id" ?"memberships" [ROLES], Token Scan, "memberships" "list",
        "roles.memberships" => routes::roles::memberships::show),
    route!(GET "/roles/:account/:kind/*id" ?"members" [ROLES], Token Scan, "members" "list",
        "roles.members" => routes::roles::members::show),
    route!(GET "/roles/:account/:kind/*id" [ROLES], Token Scan, "role" "get",
        "roles.show" => routes::roles::show::show),
    route!(POST "/roles/:account/:kind/*id" ?"members" [ROLES], Token Write, "policy" "add",
        "roles.add_member" => routes::roles::add_member::create),
    route!(DELETE "/roles/:account/:kind/*id" ?"members" [ROLES], Token Write, "policy" "remove",
        "roles.remove_member" => routes::roles::remove_member::delete),
];
