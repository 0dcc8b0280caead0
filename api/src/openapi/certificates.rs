//! Describes the routes of certificates: Conjur's, Vault's, ACME, SPIFFE and the inventory.

use conclave_api_types::certificates::{
    AcmeAccounts, AcmeBinding, AcmeBindings, Certificate, CertificateEntry, Certificates,
    TrustBundle, WorkloadToken,
};
use conclave_api_types::vault::VaultErrors;

use super::operation::{BodyType, Operation, ParameterType, json, operation};
use crate::routes::vault::system::HEALTH_CODES;

const STANDBY_OK: &str = "If true, any node that can serve reads is reported as ready";

/// The routes, in the order of the table.
pub(super) fn operations() -> Vec<Operation> {
    [vault(), cas(), acme(), inventory()].concat()
}

fn plain(name: &'static str, about: &'static str) -> Operation {
    const NAMESPACE: &str = "The account name. Defaults to `vault.account`, or to the only account";
    operation(name, about)
        .header("X-Vault-Namespace", NAMESPACE)
        .responds(400, json::<VaultErrors>(), "The request is invalid")
        .responds(404, json::<VaultErrors>(), "Not found")
        .responds(
            500,
            json::<VaultErrors>(),
            "The policy configuration is invalid; see the error message",
        )
        .responds(503, json::<VaultErrors>(), "The service is temporarily unavailable")
}

/// A route of Vault's API that requires a token.
pub(super) fn with_token(name: &'static str, about: &'static str) -> Operation {
    const TOKEN: &str =
        "A token returned by a login, or `key.` followed by `LOGIN:API-KEY` in URL-safe base64";
    plain(name, about)
        .header("X-Vault-Token", TOKEN)
        .responds(403, json::<VaultErrors>(), "The token is invalid or has insufficient privileges")
        .responds(429, json::<VaultErrors>(), "Too many failed attempts")
}

fn vault() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Json};
    let answers = |row: Operation| {
        row.responds(200, Json("VaultAnswer"), "Success; the `data` field contains the result")
    };
    let public =
        |name, about| {
            plain(name, about)
                .responds(200, Bytes, "The requested certificate, chain or CRL")
                .responds(403, json::<VaultErrors>(), "The namespace does not exist")
        };
    let status =
        |name, about| operation(name, about).responds(200, Json("VaultStatus"), "The node status");
    vec![
        HEALTH_CODES
            .iter()
            .fold(
                operation("vault.health", "Check whether this node can serve certificate requests"),
                |row, code| {
                    row.responds(
                        *code,
                        Json("VaultStatus"),
                        "A custom status code selected by a query parameter",
                    )
                },
            )
            .query(
                "activecode",
                ParameterType::Number,
                "The status code to return if the node is ready",
            )
            .query(
                "standbycode",
                ParameterType::Number,
                "The status code to return if there is no leader",
            )
            .query(
                "sealedcode",
                ParameterType::Number,
                "The status code to return if the node is sealed",
            )
            .query("standbyok", ParameterType::Flag, STANDBY_OK)
            .query("perfstandbyok", ParameterType::Flag, STANDBY_OK)
            .responds(200, Json("VaultStatus"), "The node is ready")
            .responds(503, Json("VaultStatus"), "The node is not ready"),
        operation("vault.leader", "Get the high availability status, as used by `vault status`")
            .responds(200, Json("VaultLeader"), "The status"),
        status("vault.init", "Get the initialization status"),
        status("vault.seal_status", "Get the seal status"),
        answers(with_token("vault.mount", "Get the secrets engine mounted at a path")),
        answers(with_token("vault.mounts", "List the mounts that the caller can use")),
        answers(with_token(
            "vault.mounts_by_class",
            "List the caller's mounts in the field `secret`",
        )),
        answers(with_token("vault.listed_mount", "Get a mount that the caller can use")),
        answers(with_token("vault.capabilities", "Get the caller's capabilities on paths"))
            .accepts(Json("Parameters"), "Fields: `paths` or `path`"),
        answers(with_token("vault.token", "Look up the caller's token")),
        answers(with_token("vault.renew_token", "Renew the caller's token up to its maximum TTL"))
            .accepts(Json("Parameters"), "Fields: `increment`"),
        answers(with_token("vault.named_token", "Look up a token, which must be the caller's"))
            .accepts(Json("Parameters"), "Fields: `token`"),
        answers(with_token("vault.renew_named_token", "Renew a token, which must be the caller's"))
            .accepts(Json("Parameters"), "Fields: `token`, `increment`"),
        with_token("vault.revoke_named_token", "Revoke a token, which must be the caller's")
            .accepts(Json("Parameters"), "Fields: `token`")
            .responds(204, Empty, "Success"),
        with_token("vault.revoke_accessor", "Revoke the caller's token by its accessor")
            .accepts(Json("Parameters"), "Fields: `accessor`")
            .responds(204, Empty, "Success"),
        answers(with_token("vault.create_token", "Create a child of the caller's token"))
            .accepts(Json("Parameters"), "Fields: `ttl`, `explicit_max_ttl`"),
        answers(plain("vault.login_password", "Log in to the Vault API with a password"))
            .accepts(Json("Parameters"), "Fields: `password`")
            .responds(403, json::<VaultErrors>(), "The namespace does not exist")
            .responds(429, json::<VaultErrors>(), "Too many failed attempts"),
        with_token("vault.revoke_token", "Revoke the caller's token")
            .responds(204, Empty, "Success"),
        answers(plain(
            "vault.login",
            "Log in to the Vault API with an API key, JWT, AWS signature or client certificate",
        ))
        .accepts(
            Json("Parameters"),
            "`role_id` and `secret_id` (API key), `role` and `jwt` (JWT), `role` and the \
             `iam_` fields (AWS), or `name` (certificate)",
        )
        .responds(
            403,
            json::<VaultErrors>(),
            "The namespace does not exist, or permission is denied",
        )
        .responds(429, json::<VaultErrors>(), "Too many failed attempts"),
        answers(plain("vault.oidc_url", "Get the authorization URL for an OIDC login"))
            .accepts(Json("Parameters"), "Fields: `redirect_uri`, `client_nonce`")
            .responds(403, json::<VaultErrors>(), "The namespace does not exist"),
        answers(plain("vault.oidc_callback", "Log in to the Vault API with an authorization code"))
            .required_query("code", ParameterType::Text, "The code from the provider")
            .required_query("state", ParameterType::Text, "The state from the provider")
            .query("client_nonce", ParameterType::Text, "The value with which the login began")
            .responds(403, json::<VaultErrors>(), "The namespace does not exist")
            .responds(429, json::<VaultErrors>(), "Too many failed attempts"),
        answers(with_token("vault.sign", "Sign a certificate signing request (CSR)"))
            .accepts(Json("Parameters"), "Fields: `csr`, `ttl`, `format`"),
        answers(with_token("vault.issue", "Generate a private key and issue a certificate"))
            .accepts(
                Json("Parameters"),
                "Fields: `common_name`, `alt_names`, `ip_sans`, `uri_sans`, `ttl`, `format`",
            ),
        answers(with_token("vault.revoke", "Revoke a certificate"))
            .accepts(Json("Parameters"), "Either `serial_number` or `certificate`"),
        answers(plain(
            "vault.certificate",
            "Get a certificate by serial number, or one of `ca`, `ca_chain` and `crl`",
        ))
        .responds(403, json::<VaultErrors>(), "The namespace does not exist"),
        answers(with_token("vault.certificates", "List certificate serial numbers")),
        public("vault.ca_pem", "Get the CA certificate in PEM format"),
        public("vault.crl_pem", "Get the CRL in PEM format"),
        public("vault.ca", "Get the CA certificate in DER format"),
        public("vault.ca_chain", "Get the CA chain in PEM format"),
        public("vault.crl", "Get the CRL in DER format"),
    ]
}

fn cas() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Json, Text};
    let failing = |row: Operation| {
        row.responds(500, Text, "The CA cannot sign; see the error message")
            .responds(503, Text, "The service is temporarily unavailable")
            .responds(400, Text, "The request is not valid for this CA; see the error message")
    };
    let public = |name, about| operation(name, about).responds(404, Empty, "The CA does not exist");
    vec![
        failing(operation("ca.sign", "Issue a certificate with names derived from the host ID"))
            .header("Accept", "Set to `application/x-pem-file` to return only the PEM certificate")
            .accepts(
                BodyType::Form("Parameters"),
                "Form fields `csr` (PEM) and `ttl` (a duration such as P30D)",
            )
            .accepts(Json("Parameters"), "the equivalent JSON document")
            .responds(201, json::<Certificate>(), "The certificate")
            .responds(201, Bytes, "The certificate in PEM format")
            .errors([400, 403, 404, 422]),
        failing(operation("ca.rotate", "Rotate the key of a CA (use `root` for the root CA)"))
            .responds(204, Empty, "Success")
            .errors([403, 404, 409]),
        failing(operation("ca.request", "Get the CSR of an externally signed CA"))
            .responds(200, Bytes, "The CSR in PEM format")
            .errors([403, 404, 409]),
        failing(operation("ca.import", "Import an externally signed CA certificate and its chain"))
            .accepts(Bytes, "PEM")
            .responds(204, Empty, "The certificate was imported")
            .errors([403, 404, 409, 422]),
        public("ca.chain", "Get the certificate chain of a CA").responds(200, Bytes, "PEM"),
        public("ca.crl", "Get the CRL of a CA").responds(200, Bytes, "DER"),
        public("ca.crls", "Get all current CRLs of a CA and its roots").responds(200, Bytes, "PEM"),
        public("ca.crl_of", "Get the CRL of a specific CA key generation")
            .responds(200, Bytes, "DER"),
    ]
}

fn acme() -> Vec<Operation> {
    use BodyType::{Any, Empty, Json};
    let signed = |name, about| {
        [400, 403, 404, 409, 415, 429, 500].into_iter().fold(
            operation(name, about)
                .accepts(Any, "A JWS with the media type `application/jose+json`")
                .responds(200, Any, "The response defined in RFC 8555")
                .responds(503, Any, "The service is temporarily unavailable"),
            |row, status| row.responds(status, Any, "A problem document"),
        )
    };
    let public = |name, about| {
        operation(name, about)
            .responds(404, Any, "Not found")
            .responds(400, Any, "A problem document")
            .responds(503, Any, "The service is temporarily unavailable")
    };
    let list = |name, about| {
        operation(name, about)
            .query("host", ParameterType::Text, "Filter by host")
            .query("limit", ParameterType::Number, "The maximum number of entries, from 1 to 1000")
            .query("after", ParameterType::Text, "The value of `next` from the previous response")
            .errors([404, 422])
    };
    vec![
        operation("bindings.create", "Create an ACME external account binding for a host")
            .accepts(Json("Parameters"), "Fields: `host`, `uses`, `ttl`")
            .responds(201, json::<AcmeBinding>(), "The binding; its HMAC key is returned only once")
            .errors([400, 403, 404, 409, 422]),
        operation(
            "bindings.delete",
            "Delete an ACME binding without affecting registered accounts",
        )
        .responds(204, Empty, "Deleted")
        .errors([403, 404, 422]),
        list("bindings.list", "List ACME bindings").responds(
            200,
            json::<AcmeBindings>(),
            "The bindings",
        ),
        list("acme_accounts.list", "List ACME accounts").responds(
            200,
            json::<AcmeAccounts>(),
            "The accounts",
        ),
        operation("acme_accounts.deactivate", "Deactivate an ACME account")
            .responds(204, Empty, "Deactivated")
            .errors([403, 404, 422]),
        public("acme.directory", "Get the ACME directory").responds(
            200,
            Any,
            "The ACME endpoint URLs",
        ),
        public("acme.nonce", "Get a new nonce in the Replay-Nonce header")
            .responds(200, Empty, "The response to a HEAD request")
            .responds(204, Empty, "The response to a GET request"),
        signed("acme.new_account", "Register an ACME account").responds(201, Any, "The account"),
        signed("acme.directory_post", "Get the ACME directory (POST-as-GET)"),
        signed("acme.nonce_post", "Get a new nonce (POST-as-GET)").responds(
            204,
            Empty,
            "The Replay-Nonce header contains the nonce",
        ),
        signed("acme.orders", "List the orders of an ACME account"),
        signed("acme.account", "Get or update an ACME account"),
        signed("acme.key_change", "Change the key of an ACME account"),
        signed("acme.new_order", "Create a certificate order").responds(201, Any, "The order"),
        signed("acme.order", "Get an order"),
        signed("acme.finalize", "Finalize an order"),
        signed("acme.authorization", "Get or deactivate an authorization"),
        signed("acme.challenge", "Request validation of a challenge"),
        signed("acme.certificate", "Download a certificate and its chain"),
        signed("acme.alternate_certificate", "Download a certificate with an alternate chain"),
        signed("acme.revoke", "Revoke a certificate"),
        public("acme.renewal", "Get renewal information for a certificate").responds(
            200,
            Any,
            "The suggested renewal window",
        ),
    ]
}

fn inventory() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Json, Text};
    use ParameterType::{Number, Text as Words};
    let failing = |row: Operation| {
        row.responds(500, Text, "The CA cannot sign; see the error message").responds(
            503,
            Text,
            "The service is temporarily unavailable",
        )
    };
    vec![
        failing(operation("spiffe.token", "Issue a JWT-SVID for the caller's SPIFFE ID"))
            .accepts(Json("Parameters"), "Fields: `audience`, `ttl`")
            .responds(200, json::<WorkloadToken>(), "The token")
            .errors([400, 403, 404, 422]),
        operation("spiffe.bundle", "Get the bundle of a trust domain as a JWK set")
            .responds(200, json::<TrustBundle>(), "The bundle")
            .responds(404, Empty, "The CA does not exist"),
        operation("certificates.list", "List service certificates, ordered by expiration")
            .query("issuer", Words, "Filter by issuing CA")
            .query("state", Words, "Filter by state, such as `Expiring` or `Failed`")
            .query("name", Words, "Return only certificates with a name that contains this text")
            .query("host", Words, "Filter by host")
            .query("policy", Words, "Return only the current certificate of this policy")
            .query(
                "ends_before",
                Words,
                "Return only certificates that expire before this date or within this duration, \
         such as P30D",
            )
            .query("limit", Number, "The maximum number of certificates to return, from 1 to 1000")
            .query("after", Words, "The value of `next` from the previous page")
            .query("details", ParameterType::Text, "If true, include the usage of each certificate")
            .responds(200, json::<Certificates>(), "The certificates")
            .errors([422]),
        operation("certificates.show", "Get a certificate by serial number")
            .query("issuer", Words, "The issuing CA, if the serial number is ambiguous")
            .responds(200, json::<CertificateEntry>(), "The certificate")
            .responds(404, Empty, "The certificate does not exist or is not visible to the caller"),
        failing(operation("certificates.revoke", "Revoke a certificate"))
            .accepts(BodyType::Form("Parameters"), "Form fields `reason` and `issuer`")
            .accepts(Json("Parameters"), "the equivalent JSON document")
            .responds(204, Empty, "Revoked")
            .responds(400, Bytes, "A description of the error")
            .responds(404, Empty, "Not found")
            .errors([403, 409, 422]),
        failing(operation("certificates.renew", "Reissue a policy-managed certificate"))
            .responds(202, Empty, "The certificate is scheduled to be reissued")
            .responds(400, Bytes, "A description of the error")
            .errors([403, 404, 409, 422]),
    ]
}
