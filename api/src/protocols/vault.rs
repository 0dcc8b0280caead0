//! The part of Vault's API that clients of its PKI, KV, database and AWS engines use.
//! Errors are lists of texts in JSON.

use axum::body::Body;
use conclave_api_core::error::{ApiError, JSON};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::route_info::{Auth, RouteInfo};
use conclave_api_core::wire::{json, path};
use conclave_api_types::vault::{NO_MOUNT, VaultErrors};
use futures::future::{BoxFuture, ready};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Method, Response, StatusCode};

use super::protocol::{Circumstances, Found, Protocol, Route, route};
use crate::routes;
use crate::routes::vault::body::MEDIA_TYPE;
use crate::routes::vault::caller::{account, account_in, token};
use crate::routes::vault::resolve::{CREDENTIAL_ACTIONS, Engine, is_system_path, resolve};

pub(super) const PROTOCOL: &dyn Protocol = &Vault;

/// The pattern of the key-value routes, and the start of the patterns of all other engines.
const ANY_PATH: &str = "/v1/*id";
const IN_MOUNT: &str = "/v1/:issuer/";

struct Vault;

impl Protocol for Vault {
    fn name(&self) -> &'static str {
        "vault"
    }

    fn credential<'a>(&self, call: &'a mut RequestContext) -> BoxFuture<'a, Found> {
        let found = account(call).map(|account| {
            let credential =
                token(call).map(|token| Credential::client_token(token, &account, true));
            call.params.account = Some(account);
            credential
        });
        Box::pin(ready(found))
    }

    fn error_response(&self, _call: &RequestContext, error: ApiError) -> Response<Body> {
        let status = match error.status() {
            StatusCode::UNAUTHORIZED => StatusCode::FORBIDDEN,
            StatusCode::UNPROCESSABLE_ENTITY => StatusCode::BAD_REQUEST,
            status if matches!(error, ApiError::MethodNotAllowed(_)) => status,
            // Clients repeat a request after 5xx, and give up after any other code.
            StatusCode::CONFLICT | StatusCode::METHOD_NOT_ALLOWED => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            other => other,
        };
        let texts = if let ApiError::Plain(_, text) = &error {
            vec![text.clone()]
        } else if status == StatusCode::NOT_FOUND {
            Vec::new()
        } else if status == StatusCode::FORBIDDEN {
            vec!["permission denied".to_owned()]
        } else {
            vec![error.reason().into_owned()]
        };
        let mut response = error.into_response();
        *response.status_mut() = status;
        *response.body_mut() = Body::from(json::to_vec(&VaultErrors { errors: texts }));
        response.headers_mut().insert(CONTENT_TYPE, MEDIA_TYPE);
        response
    }

    fn add_headers(&self, _call: &RequestContext, response: &mut Response<Body>) {
        if let Some(media_type) = response.headers_mut().get_mut(CONTENT_TYPE)
            && *media_type == JSON
        {
            *media_type = MEDIA_TYPE;
        }
    }

    fn is_method_alias(&self, sent: &Method, route: &RouteInfo) -> bool {
        *sent == Method::PUT && route.method == Method::POST
            || sent.as_str() == "LIST" && route.method == Method::GET && !is_for_credentials(route)
    }

    fn serves(&self, route: &RouteInfo, path: &str, request: Circumstances<'_>) -> bool {
        let is_kv = route.pattern == ANY_PATH;
        if !is_kv && !route.pattern.starts_with(IN_MOUNT) {
            return true;
        }
        let Some(path) = path::split(path).get(1..).and_then(path::decode_tail) else {
            return false;
        };
        // This node may not know the mount yet, and clients take a 404 for a deletion. So a Vault client
        // learns only after the barrier that a path does not exist.
        let needs_barrier = request.headers.contains_key("x-vault-token") && !is_system_path(&path);
        if is_kv && needs_barrier {
            return true;
        }
        let Ok(account) = account_in(request.state, request.headers, request.settings) else {
            return !is_kv;
        };
        let is_pki = !is_kv && !is_for_credentials(route);
        match resolve(request.state, &account, &path).map(|mounted| mounted.engine) {
            Some(Engine::Kv(_)) => is_kv,
            Some(Engine::Credentials) => is_for_credentials(route),
            Some(Engine::Pki) => is_pki,
            None => is_pki && !(needs_barrier && route.auth == Auth::Open),
        }
    }

    fn fallback(&self, path: &str, _headers: &HeaderMap) -> Option<(&'static Route, Auth)> {
        (path::split(path).first() == Some(&"v1")).then_some((&UNKNOWN, Auth::Open))
    }
}

fn is_for_credentials(route: &RouteInfo) -> bool {
    let action = route.pattern.strip_prefix(IN_MOUNT).and_then(|rest| rest.split_once('/'));
    action.is_some_and(|(action, _)| CREDENTIAL_ACTIONS.contains(&action))
}

static UNKNOWN: Route = route!(GET "", Open Read, "certificate" "request", "" => unsupported);

async fn unsupported(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    const TEXT: &str =
        "unsupported path; use the conclave command to manage mounts, policies and identities";
    let is_system = matches!(path::split(&call.path).get(1), Some(&("sys" | "auth")));
    Err(ApiError::Plain(StatusCode::NOT_FOUND, if is_system { TEXT } else { NO_MOUNT }.to_owned()))
}

/// The routes.
pub(super) static ROUTES: &[Route] = &[
    route!(GET "/v1/sys/health", Open Read, "status" "show", "vault.health"
        => routes::vault::system::health),
    route!(GET "/v1/sys/init", Open Read, "status" "show", "vault.init" => routes::vault::system::init),
    route!(GET "/v1/sys/leader", Open Read, "status" "show", "vault.leader" => routes::vault::system::leader),
    route!(GET "/v1/sys/seal-status", Open Read, "status" "show", "vault.seal_status"
        => routes::vault::system::seal_status),
    route!(GET "/v1/sys/internal/ui/mounts/*id", Token Read BestEffort, "certificate" "show", "vault.mount"
        => routes::vault::mounts::show),
    route!(GET "/v1/sys/internal/ui/mounts", Token Read BestEffort, "list" "list", "vault.mounts_by_class"
        => routes::vault::mounts::list_by_class),
    route!(GET "/v1/sys/mounts", Token Read BestEffort, "list" "list", "vault.mounts"
        => routes::vault::mounts::list),
    route!(GET "/v1/sys/mounts/*id", Token Read BestEffort, "list" "list", "vault.listed_mount"
        => routes::vault::mounts::show_listed),
    route!(POST "/v1/sys/capabilities-self", Token Read, "check" "check", "vault.capabilities"
        => routes::vault::capabilities::show),
    route!(POST "/v1/sys/leases/lookup", Token Read, "lease" "show", "vault.lease"
        => routes::vault::leases::show),
    route!(GET "/v1/sys/leases/lookup", Token Scan, "lease" "list", "vault.lease_mounts"
        => routes::vault::leases::list),
    route!(GET "/v1/sys/leases/lookup/*id", Token Scan, "lease" "list", "vault.leases"
        => routes::vault::leases::list),
    route!(POST "/v1/sys/leases/renew", Token Write, "lease" "renew", "vault.renew_lease"
        => routes::vault::leases::renew),
    route!(POST "/v1/sys/leases/revoke", Token Write, "lease" "revoke", "vault.revoke_lease"
        => routes::vault::leases::revoke),
    route!(POST "/v1/sys/leases/revoke/*id", Token Write, "lease" "revoke", "vault.revoke_lease_by_path"
        => routes::vault::leases::revoke),
    route!(POST "/v1/sys/leases/revoke-prefix/*id", Token Write, "lease" "revoke", "vault.revoke_leases"
        => routes::vault::leases::revoke_prefix),
    route!(POST "/v1/sys/leases/renew/*id", Token Write, "lease" "renew", "vault.renew_lease_by_path"
        => routes::vault::leases::renew),
    route!(POST "/v1/sys/renew", Token Write, "lease" "renew", "vault.legacy_renew"
        => routes::vault::leases::renew),
    route!(POST "/v1/sys/renew/*id", Token Write, "lease" "renew", "vault.legacy_renew_by_path"
        => routes::vault::leases::renew),
    route!(POST "/v1/sys/revoke", Token Write, "lease" "revoke", "vault.legacy_revoke"
        => routes::vault::leases::revoke),
    route!(POST "/v1/sys/revoke/*id", Token Write, "lease" "revoke", "vault.legacy_revoke_by_path"
        => routes::vault::leases::revoke),
    route!(POST "/v1/sys/revoke-prefix/*id", Token Write, "lease" "revoke", "vault.legacy_revoke_prefix"
        => routes::vault::leases::revoke_prefix),
    route!(GET "/v1/auth/token/lookup-self", Token Read BestEffort, "authn" "show", "vault.token"
        => routes::vault::token::show),
    route!(POST "/v1/auth/token/renew-self", Token ExternalEffect BestEffort, "authn" "renew",
        "vault.renew_token" => @logins routes::vault::token::renew),
    route!(POST "/v1/auth/token/create", Token Read, "authn" "create", "vault.create_token"
        => routes::vault::token::create),
    route!(POST "/v1/auth/token/revoke-self", Token Write, "authn" "revoke", "vault.revoke_token"
        => routes::vault::token::revoke),
    route!(POST "/v1/auth/token/lookup", Token Read BestEffort, "authn" "show", "vault.named_token"
        => routes::vault::token::show_named),
    route!(POST "/v1/auth/token/renew", Token ExternalEffect BestEffort, "authn" "renew",
        "vault.renew_named_token" => @logins routes::vault::token::renew_named),
    route!(POST "/v1/auth/token/revoke", Token Write, "authn" "revoke", "vault.revoke_named_token"
        => routes::vault::token::revoke_named),
    route!(POST "/v1/auth/token/revoke-accessor", Token Write, "authn" "revoke", "vault.revoke_accessor"
        => routes::vault::token::revoke_named),
    // This comes first, so that a user can be named `login`.
    route!(POST "/v1/auth/*service/login/:login", Login Read, "authn" "login", "vault.login_password"
        => @logins routes::vault::login::create_with_password),
    route!(POST "/v1/auth/*service/login", Login Read, "authn" "authenticate", "vault.login"
        => @logins routes::vault::login::create),
    route!(POST "/v1/auth/*service/oidc/auth_url", Open Read Strict, "status" "show", "vault.oidc_url"
        => @logins routes::vault::oidc::create_url),
    route!(GET "/v1/auth/*service/oidc/callback", Login Read, "authn" "authenticate", "vault.oidc_callback"
        => @logins routes::vault::oidc::callback),
    route!(POST "/v1/:issuer/sign/:name", Token Write, "certificate" "sign", "vault.sign"
        => routes::vault::certificates::sign),
    route!(POST "/v1/:issuer/issue/:name", Token Write, "certificate" "issue", "vault.issue"
        => routes::vault::certificates::create),
    route!(POST "/v1/:issuer/revoke", Token Write, "certificate" "revoke", "vault.revoke"
        => routes::vault::revoke::create),
    route!(GET "/v1/:issuer/cert/:name", Open Read, "certificate" "show", "vault.certificate"
        => routes::vault::read::certificate),
    route!(GET "/v1/:issuer/certs", Token Scan BestEffort, "certificate" "list", "vault.certificates"
        => routes::vault::read::list),
    route!(GET "/v1/:issuer/ca/pem", Open Read, "certificate" "show", "vault.ca_pem"
        => routes::vault::read::ca_pem),
    route!(GET "/v1/:issuer/crl/pem", Open Read, "certificate" "show", "vault.crl_pem"
        => routes::vault::read::crl_pem),
    route!(GET "/v1/:issuer/ca", Open Read, "certificate" "show", "vault.ca"
        => routes::vault::read::ca),
    route!(GET "/v1/:issuer/ca_chain", Open Read, "certificate" "show", "vault.ca_chain"
        => routes::vault::read::ca_chain),
    route!(GET "/v1/:issuer/crl", Open Read, "certificate" "show", "vault.crl"
        => routes::vault::read::crl),
    route!(GET "/v1/:issuer/creds/:name", Token Read, "fetch" "fetch", "vault.credentials"
        => routes::vault::credentials::issue),
    route!(POST "/v1/:issuer/creds/:name", Token ExternalEffect, "fetch" "fetch", "vault.credentials_post"
        => routes::vault::credentials::issue),
    route!(GET "/v1/:issuer/sts/:name", Token ExternalEffect, "fetch" "fetch", "vault.sts"
        => routes::vault::credentials::issue),
    route!(POST "/v1/:issuer/sts/:name", Token ExternalEffect, "fetch" "fetch", "vault.sts_post"
        => routes::vault::credentials::issue),
    route!(GET "/v1/:issuer/static-creds/:name", Token Read, "fetch" "fetch", "vault.static_credentials"
        => routes::vault::credentials::show_static),
    // These match every path, so they come last.
    route!(GET "/v1/*id", Token Read, "fetch" "fetch", "vault.kv_read" => routes::vault::kv::get),
    route!(POST "/v1/*id", Token Write Deferred, "update" "update", "vault.kv_write" => routes::vault::kv::put),
    route!(PATCH "/v1/*id", Token Write, "update" "update", "vault.kv_patch" => routes::vault::kv::patch),
    route!(DELETE "/v1/*id", Token Write, "update" "update", "vault.kv_delete" => routes::vault::kv::delete),
];
