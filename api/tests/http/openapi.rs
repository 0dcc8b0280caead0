//! The OpenAPI document: complete, committed as it is served, and correct. `harness.rs` checks that
//! the response to every test request is documented.

use std::path::Path;

use conclave_api::openapi;
use http::{Method, StatusCode};

use super::harness::TestServer;

#[test]
fn openapi_document_describes_exactly_the_known_routes() {
    let undescribed = openapi::undescribed_routes();
    assert!(undescribed.is_empty(), "add or remove rows in api/src/openapi/: {undescribed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn committed_openapi_document_equals_the_served_one() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/docs/openapi.json");
    let server = TestServer::new();
    let reply = server.send(&Method::GET, "/openapi.json", &[], "").await;
    assert_eq!(reply.status, StatusCode::OK);
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, &reply.body).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        committed == reply.text(),
        "node/docs/openapi.json is out of date; to update it, run BLESS=1 cargo test -p \
         conclave-api --test http openapi"
    );
}

#[test]
fn openapi_references_resolve_and_operation_ids_are_unique() {
    let document = openapi::document();
    let text = document.to_string();
    assert!(!text.contains(":null"), "absent fields must be left out, not null");
    for part in text.split("#/components/schemas/").skip(1) {
        let name = part.split('"').next().unwrap();
        assert!(document["components"]["schemas"][name].is_object(), "no schema {name}");
    }
    let mut ids: Vec<&str> = text
        .split("\"operationId\":\"")
        .skip(1)
        .map(|part| part.split('"').next().unwrap())
        .collect();
    let count = ids.len();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), count);
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let named = path.matches('{').count();
            let parameters = operation["parameters"].as_array().unwrap();
            let in_path = parameters.iter().filter(|known| known["in"] == "path").count();
            assert_eq!(named, in_path, "{method} {path}");
            assert!(operation["responses"].as_object().is_some_and(|all| !all.is_empty()));
        }
    }
}

#[test]
fn undocumented_response_is_reported() {
    let undocumented = |status: StatusCode, media| {
        openapi::undocumented_response(&Method::GET, "/whoami", "", status, media)
    };
    assert_eq!(undocumented(StatusCode::OK, Some("application/json; charset=utf-8")), None);
    assert_eq!(undocumented(StatusCode::NOT_FOUND, None), None);
    assert!(undocumented(StatusCode::OK, Some("text/html")).unwrap().contains("text/html"));
    assert!(undocumented(StatusCode::IM_A_TEAPOT, None).unwrap().contains("418"));
    assert_eq!(
        openapi::undocumented_response(&Method::GET, "/nothing", "", StatusCode::IM_A_TEAPOT, None),
        None
    );
}
