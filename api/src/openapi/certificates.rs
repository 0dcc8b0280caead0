//! Describes the routes of certificates: Conjur's, Vault's, ACME, SPIFFE and the inventory.

use conclave_api_types::certificates::{
    AcmeBinding, Certificate, CertificateEntry, Certificates, TrustBundle, WorkloadToken,
};
use conclave_api_types::vault::VaultErrors;

use super::operation::{BodyType, Operation, ParameterType, json, operation};
use crate::routes::vault::system::HEALTH_CODES;

/// The routes, in the order of the table.
pub(super) fn operations() -> Vec<Operation> {
    [vault(), cas(), acme(), inventory()].concat()
}

fn vault() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Json};
    const TOKEN: &str = "A token of a login, or key. and LOGIN:API-KEY in URL-safe base64";
    const NAMESPACE: &str = "The account; without it that of the settings, or the only one";
    let plain = |name, about| {
        operation(name, about)
            .header("X-Vault-Namespace", NAMESPACE)
            .responds(400, json::<VaultErrors>(), "What is wrong with the request")
            .responds(404, json::<VaultErrors>(), "There is nothing")
            .responds(500, json::<VaultErrors>(), "Policy cannot be read; the text says why")
            .responds(503, json::<VaultErrors>(), "Not now")
    };
    let with_token = |name, about| {
        plain(name, about)
            .header("X-Vault-Token", TOKEN)
            .responds(403, json::<VaultErrors>(), "The token is invalid, or lacks the right")
            .responds(429, json::<VaultErrors>(), "Too many failed attempts")
    };
    let answers = |row: Operation| row.responds(200, Json("VaultAnswer"), "The answer in `data`");
    let public = |name, about| {
        plain(name, about).responds(200, Bytes, "As the path says").responds(
            403,
            json::<VaultErrors>(),
            "There is no such namespace",
        )
    };
    let status =
        |name, about| operation(name, about).responds(200, Json("VaultStatus"), "How it is");
    vec![
        HEALTH_CODES
            .iter()
            .fold(
                operation("vault.health", "Whether this node can have certificates signed"),
                |row, code| row.responds(*code, Json("VaultStatus"), "As the parameters ask"),
            )
            .query("activecode", ParameterType::Number, "The status if it can")
            .query("standbycode", ParameterType::Number, "The status without a leader")
            .query("sealedcode", ParameterType::Number, "The status of a sealed node")
            .responds(200, Json("VaultStatus"), "It can")
            .responds(503, Json("VaultStatus"), "It cannot now"),
        operation("vault.leader", "High availability status, for `vault status`").responds(
            200,
            Json("VaultLeader"),
            "The status",
        ),
        status("vault.init", "Whether there is a cluster"),
        status("vault.seal_status", "Whether this node is sealed"),
        answers(with_token("vault.mount", "Which engine is behind a path")),
        answers(with_token("vault.token", "What the caller's token is")),
        answers(with_token("vault.renew_token", "What is left of the token's life")),
        with_token("vault.revoke_token", "Makes the token invalid").responds(204, Empty, "Done"),
        answers(plain("vault.login", "A token for `/v1`, by API key, JWT or client certificate"))
            .accepts(Json("Parameters"), "role_id and secret_id; or role and jwt; or name")
            .responds(403, json::<VaultErrors>(), "There is no such namespace, or no right")
            .responds(429, json::<VaultErrors>(), "Too many failed attempts"),
        answers(with_token("vault.sign", "A certificate for a signing request"))
            .accepts(Json("Parameters"), "csr, ttl, format"),
        answers(with_token("vault.issue", "A certificate with a new key"))
            .accepts(Json("Parameters"), "common_name, alt_names, ip_sans, uri_sans, ttl, format"),
        answers(with_token("vault.revoke", "Revokes a certificate"))
            .accepts(Json("Parameters"), "serial_number, or the certificate"),
        answers(plain("vault.certificate", "A certificate by serial number, ca, ca_chain or crl"))
            .responds(403, json::<VaultErrors>(), "There is no such namespace"),
        answers(with_token("vault.certificates", "Serial numbers of certificates")),
        public("vault.ca_pem", "The certificate of the CA as PEM"),
        public("vault.crl_pem", "The revocation list as PEM"),
        public("vault.ca", "The certificate of the CA as DER"),
        public("vault.ca_chain", "The chain of the CA as PEM"),
        public("vault.crl", "The revocation list as DER"),
    ]
}

fn cas() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Json, Text};
    let failing = |row: Operation| {
        row.responds(500, Text, "The CA cannot sign; the text says why")
            .responds(503, Text, "Not now")
            .responds(400, Text, "What is sent does not fit the CA; the text says why")
    };
    let public = |name, about| operation(name, about).responds(404, Empty, "No such CA");
    vec![
        failing(operation("ca.sign", "A certificate with the names of the host's id"))
            .header("Accept", "With application/x-pem-file the certificate alone")
            .accepts(BodyType::Form("Parameters"), "csr as PEM, ttl such as P30D")
            .accepts(Json("Parameters"), "The same as JSON")
            .responds(201, json::<Certificate>(), "The certificate")
            .responds(201, Bytes, "The same as PEM")
            .errors([400, 403, 404, 422]),
        failing(operation("ca.rotate", "Gives a CA a new key; `root` is the one above all others"))
            .responds(204, Empty, "Done")
            .errors([403, 404, 409]),
        failing(operation("ca.request", "The signing request of a CA that another one signs"))
            .responds(200, Bytes, "The request as PEM")
            .errors([403, 404, 409]),
        failing(operation(
            "ca.import",
            "The certificate that the other CA has made, with its chain",
        ))
        .accepts(Bytes, "PEM")
        .responds(204, Empty, "The CA signs with it")
        .errors([403, 404, 409, 422]),
        public("ca.chain", "The certificates of a CA up to its root").responds(200, Bytes, "PEM"),
        public("ca.crl", "The revocation list of a CA").responds(200, Bytes, "DER"),
        public("ca.crl_of", "The revocation list of an older key, by its number")
            .responds(200, Bytes, "DER"),
    ]
}

fn acme() -> Vec<Operation> {
    use BodyType::{Any, Empty, Json};
    let signed = |name, about| {
        [400, 403, 404, 409, 415, 429, 500].into_iter().fold(
            operation(name, about)
                .accepts(Any, "A JWS as application/jose+json")
                .responds(200, Any, "As RFC 8555 says")
                .responds(503, Any, "Not now"),
            |row, status| row.responds(status, Any, "A problem document"),
        )
    };
    let public = |name, about| {
        operation(name, about).responds(404, Any, "There is none").responds(
            400,
            Any,
            "A problem document",
        )
    };
    vec![
        operation("bindings.create", "Lets an ACME client register with the rights of a host")
            .accepts(Json("Parameters"), "host, uses, ttl")
            .responds(201, json::<AcmeBinding>(), "The binding; its key is shown this once")
            .errors([400, 403, 404, 409, 422]),
        operation("bindings.delete", "Ends a binding; registered accounts stay")
            .responds(204, Empty, "Ended")
            .errors([403, 404, 422]),
        public("acme.directory", "Where ACME clients begin").responds(200, Any, "The URLs"),
        public("acme.nonce", "A nonce in the header Replay-Nonce")
            .responds(200, Empty, "To HEAD")
            .responds(204, Empty, "To GET"),
        signed("acme.new_account", "Registers an account").responds(201, Any, "The account"),
        signed("acme.directory_post", "The directory, for a POST-as-GET request"),
        signed("acme.nonce_post", "A new nonce, for a POST-as-GET request").responds(
            204,
            Empty,
            "The nonce is in a header",
        ),
        signed("acme.orders", "The orders of an account"),
        signed("acme.account", "Reads or changes an account"),
        signed("acme.key_change", "Gives an account another key"),
        signed("acme.new_order", "Orders a certificate").responds(201, Any, "The order"),
        signed("acme.order", "Reads an order"),
        signed("acme.finalize", "Has the certificate issued"),
        signed("acme.authorization", "Reads or gives up the right to a name"),
        signed("acme.challenge", "Has a proof looked for"),
        signed("acme.certificate", "The certificate with its chain"),
        signed("acme.alternate_certificate", "The same with another chain"),
        signed("acme.revoke", "Revokes a certificate"),
        public("acme.renewal", "When to renew a certificate").responds(200, Any, "The window"),
    ]
}

fn inventory() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Json, Text};
    use ParameterType::{Number, Text as Words};
    let failing = |row: Operation| {
        row.responds(500, Text, "The CA cannot sign; the text says why")
            .responds(503, Text, "Not now")
    };
    vec![
        failing(operation("spiffe.token", "A token (JWT-SVID) with the SPIFFE id of the caller"))
            .accepts(Json("Parameters"), "audience, ttl")
            .responds(200, json::<WorkloadToken>(), "The token")
            .errors([400, 403, 404, 422]),
        operation("spiffe.bundle", "The roots and keys of a trust domain as a JWK set")
            .responds(200, json::<TrustBundle>(), "The bundle")
            .responds(404, Empty, "No such CA"),
        operation(
            "certificates.list",
            "Certificates that services have got, the first to end first",
        )
        .query("issuer", Words, "Only those of this CA")
        .query("state", Words, "Only those in this state, such as Expiring or Failed")
        .query("name", Words, "Only those with this text in a name")
        .query("host", Words, "Only those of this host")
        .query("ends_before", Words, "A date, or a duration from now such as P30D")
        .query("limit", Number, "Most certificates, 1 to 1000")
        .query("after", Words, "What `next` was, for those that follow")
        .query("details", ParameterType::Text, "With true also the usage of each")
        .responds(200, json::<Certificates>(), "The certificates")
        .errors([422]),
        operation("certificates.show", "One certificate by its serial number")
            .query("issuer", Words, "Its CA, if several have that number")
            .responds(200, json::<CertificateEntry>(), "The certificate")
            .responds(404, Empty, "There is none, or not for the caller"),
        failing(operation("certificates.revoke", "Revokes a certificate"))
            .accepts(BodyType::Form("Parameters"), "reason, issuer")
            .accepts(Json("Parameters"), "The same as JSON")
            .responds(204, Empty, "Revoked")
            .responds(400, Bytes, "What is wrong")
            .responds(404, Empty, "There is none")
            .errors([403, 409, 422]),
        failing(operation("certificates.renew", "Renews a certificate that a policy declares"))
            .responds(202, Empty, "It is due")
            .responds(400, Bytes, "What is wrong")
            .errors([403, 404, 409, 422]),
    ]
}
