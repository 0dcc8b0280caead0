//! Describes the routes of the service mesh.

use std::collections::BTreeMap;

use super::operation::{BodyType, Operation, ParameterType, json, operation};
use crate::connect::intentions::IntentionDocument;
use crate::connect::leaf::LeafDocument;
use crate::connect::roots::RootsDocument;
use crate::routes::connect::authorize::{AuthorizeRequest, Decision};
use crate::routes::connect::configuration::ConfigurationDocument;
use crate::routes::connect::intentions::{Allowed, IntentionRequest};
use crate::routes::connect::revoke::RevokeRequest;
use crate::routes::connect::sign::{SignRequest, SignedDocument};
use crate::routes::connect::status::StatusDocument;

/// The routes, in the order of the table.
pub(super) fn operations() -> Vec<Operation> {
    use BodyType::{Bytes, Empty, Json, Text};
    use ParameterType::{Number, Text as Words};
    const TOKEN: &str = "An access token, or key. and LOGIN:API-KEY in URL-safe base64";
    let plain = |row: Operation, statuses: &[(u16, &'static str)]| {
        let mut row = row.header("X-Consul-Token", TOKEN);
        for (status, about) in statuses {
            row = row.responds(*status, Text, about);
        }
        row.responds(500, Text, "The mesh is off, or its CA cannot do this; the text says why")
            .responds(503, Text, "Not now")
    };
    let refused = (403, "The token is invalid, or lacks the right");
    let malformed = (400, "The request cannot be read; the text says why");
    let waits = |row: Operation| {
        row.query("index", Words, "The index that the client has; the answer waits for a newer one")
            .query("wait", Words, "How long at most, such as 5m")
            .responds(429, Text, "Too many wait")
    };
    let roots = |name, about| {
        plain(waits(operation(name, about)), &[malformed]).responds(
            200,
            json::<RootsDocument>(),
            "The roots",
        )
    };
    let authorize = |name| {
        plain(
            operation(name, "Whether a client's certificate may call a service"),
            &[malformed, refused, (429, "Too many failed attempts")],
        )
        .accepts(json::<AuthorizeRequest>(), "Target, ClientCertURI, ClientCertSerial")
        .responds(200, json::<Decision>(), "The decision")
    };
    let read = |name, about| {
        plain(operation(name, about), &[malformed, refused, (429, "Too many failed attempts")])
    };
    let exact = |name, about| {
        read(name, about)
            .required_query("source", Words, "The service that calls, or *")
            .required_query("destination", Words, "The service that is called, or *")
    };
    vec![
        roots("connect.roots", "The roots that services trust")
            .query("pem", Words, "With true as PEM")
            .responds(200, Bytes, "With pem=true all certificates as PEM"),
        roots("connect.agent_roots", "The same as an agent answers it"),
        waits(read("connect.leaf", "The certificate of a service with its key")).responds(
            200,
            json::<LeafDocument>(),
            "The certificate, its chain and its key",
        ),
        authorize("connect.authorize"),
        authorize("connect.authorize_put"),
        waits(read("connect.configuration", "How the CA of the mesh signs")).responds(
            200,
            json::<ConfigurationDocument>(),
            "The configuration, its secrets hidden",
        ),
        read("connect.configure", "Changes how the CA signs, and its root if it has to")
            .accepts(Json("Parameters"), "Provider, Config, ForceWithoutCrossSigning, ModifyIndex")
            .responds(200, Empty, "Changed; the new root signs"),
        read("connect.rotate", "Replaces a root that the cluster has generated").responds(
            200,
            Empty,
            "The new root signs",
        ),
        read("connect.sign", "A certificate for a key that stays with its service")
            .accepts(json::<SignRequest>(), "CSR, as PEM")
            .responds(200, json::<SignedDocument>(), "The certificate and its chain"),
        read("connect.revoke", "Revokes a certificate")
            .accepts(json::<RevokeRequest>(), "SerialNumber, Reason")
            .responds(200, Empty, "Revoked"),
        read("connect.crl", "The revoked certificates under a root")
            .query("generation", Number, "The number of the root; the active one without")
            .responds(200, Bytes, "The list as DER")
            .responds(404, Text, "There is none yet"),
        read("connect.status", "Roots, certificates by service, and why renewals wait").responds(
            200,
            json::<StatusDocument>(),
            "The status",
        ),
        read("connect.intentions", "Which service may call which").responds(
            200,
            json::<Vec<IntentionDocument>>(),
            "The intentions, highest precedence first",
        ),
        exact("connect.intention", "One intention")
            .responds(200, json::<IntentionDocument>(), "The intention")
            .responds(404, Text, "There is none"),
        exact("connect.set_intention", "Allows or denies calls")
            .accepts(json::<IntentionRequest>(), "Action: allow or deny; Description")
            .responds(200, json::<bool>(), "Set"),
        exact("connect.delete_intention", "Deletes an intention").responds(
            200,
            json::<bool>(),
            "Deleted",
        ),
        read("connect.matching_intentions", "The intentions that apply to a service")
            .required_query("by", Words, "source or destination")
            .required_query("name", Words, "The service")
            .responds(
                200,
                json::<BTreeMap<String, Vec<IntentionDocument>>>(),
                "The intentions by service",
            ),
        exact("connect.check_intention", "Whether one service may call another").responds(
            200,
            json::<Allowed>(),
            "Whether it may",
        ),
    ]
}
