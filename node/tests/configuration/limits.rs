//! Compares the figures in the manual's page on limits with the code. Most of the constants are private, so their
//! values are read from the source files.

use std::fs;
use std::path::Path;

use conclave_api_core::settings::Settings;
use conclave_domain::model::site::SITE_LEASE_S;

const PAGE: &str = include_str!("../../docs/reference/limits.md");

/// The value of a constant in a module. A duration is returned in seconds.
fn constant(module: &str, name: &str) -> u64 {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../{module}.rs"));
    let source = fs::read_to_string(path).expect(module);
    let definition = source.split_once(&format!("const {name}: ")).expect(name).1;
    let value = definition.split(['=', ';']).nth(1).expect(name).trim();
    let number = |text: &str| text.replace(['_', ')'], "").parse::<u64>().expect(name);
    if let Some((base, shift)) = value.split_once(" << ") {
        number(base) << number(shift)
    } else if value.contains(" * ") {
        value.split(" * ").map(number).product()
    } else if let Some(hours) = value.strip_prefix("Duration::from_hours(") {
        number(hours) * 3600
    } else if let Some(minutes) = value.strip_prefix("Duration::from_mins(") {
        number(minutes) * 60
    } else if let Some(seconds) = value.strip_prefix("Duration::from_secs(") {
        number(seconds)
    } else {
        number(value)
    }
}

/// The numbers in a table cell, with sizes in bytes and durations in seconds.
fn figures(cell: &str) -> Vec<u64> {
    let cell = cell.replace([',', ';'], "");
    let mut words = cell.split_whitespace().peekable();
    let mut figures = Vec::new();
    while let Some(word) = words.next() {
        let unit = match words.peek().copied() {
            Some("KiB") => 1 << 10,
            Some("MiB") => 1 << 20,
            Some("hours") => 3600,
            _ => 1,
        };
        if let Ok(number) = word.parse::<u64>() {
            figures.push(number * unit);
        }
    }
    figures
}

/// The beginning of each row's label and its figures, in the order of the page.
fn expected_rows() -> Vec<(&'static str, Vec<u64>)> {
    let defaults = Settings::default();
    let core = |module: &str, name: &str| constant(&format!("api/core/src/{module}"), name);
    let route = |module: &str, name: &str| constant(&format!("api/src/routes/{module}"), name);
    let domain = |module: &str, name: &str| constant(&format!("storage/domain/src/{module}"), name);
    let policy = |name: &str| constant("storage/policy/src/limits", name);
    let body = |module: &str| route(module, "BODY_BYTES_MAX");
    let batch = |name: &str| route("secrets/batch", name);
    let orders = |name: &str| route("acme/orders", name);
    let kv_keys = domain("rules/kv/paths", "KEYS_MAX");
    let patch_depth = route("vault/kv/json", "PATCH_DEPTH_MAX");
    let connections = core("http/limits", "CONNECTIONS_MAX");
    let small_body = core("capacity", "SMALL_BODY_BYTES");
    vec![
        ("Path and query", vec![core("http/limits", "URI_BYTES_MAX")]),
        ("Headers", vec![core("http/limits", "HEADER_BYTES_MAX")]),
        ("Parameters", vec![core("wire/query", "PARAMETERS_MAX")]),
        ("Parameter name", vec![core("request/body_params", "NAME_BYTES_MAX")]),
        ("Request body,", vec![defaults.body_bytes_max as u64]),
        ("Request body of a policy", vec![defaults.policy_bytes_max as u64]),
        ("Request body of a change", vec![body("folders/change")]),
        ("Request body in the Vault", vec![body("vault/body")]),
        ("Request body in the Consul", vec![body("connect/revoke"), body("connect/configuration")]),
        ("Request body in the ACME", vec![body("acme/signed")]),
        ("Time to send", vec![defaults.body_time_max.as_secs()]),
        ("Time to process", vec![defaults.request_time_max.as_secs()]),
        ("Response body", vec![core("capacity", "RESPONSE_BYTES_MAX")]),
        ("Open connections", vec![connections, core("http/limits", "STREAMS_MAX")]),
        ("Connections waiting", vec![core("http/limits", "BACKLOG_MAX")]),
        ("Requests in progress", vec![defaults.requests_in_flight_max as u64]),
        ("Waiting requests", vec![defaults.waiting_per_client_max as u64, connections]),
        ("Concurrent scans", vec![core("capacity", "SCANS_MIN")]),
        ("Concurrent audit", vec![]),
        ("Watchers that read", vec![]),
        ("Memory", vec![core("capacity", "LARGE_BODIES_MAX") * small_body, small_body]),
        ("Memory for decoded", vec![constant("api/core/src/page_cache", "BYTES_MAX")]),
        ("Time for which", vec![constant("api/src/pipeline/stream", "STALL_SECONDS_MAX")]),
        (
            "Writes in progress",
            vec![core("capacity", "PROPOSED_BYTES_MAX"), core("capacity", "SMALL_CHANGE_BYTES")],
        ),
        ("Password checks", vec![defaults.hashing_queue_max as u64]),
        ("Time to replicate", vec![constant("raft/src/handle/staging", "PREPARE_TIME_MAX")]),
        ("Large changes", vec![domain("rules/stages", "STAGED_BYTES_MAX")]),
        ("Resource ID", vec![domain("types/id", "IDENTIFIER_BYTES_MAX")]),
        ("Bindings", vec![constant("api/src/routes/identities/list", "LIMIT_MAX")]),
        (
            "AppRole secret IDs",
            ["SECRET_IDS_MAX", "SECRET_ID_CHARS_MIN", "SECRET_ID_CHARS_MAX"]
                .map(|name| domain("model/secret_id", name))
                .to_vec(),
        ),
        ("Segments in the ID", vec![domain("rules/folder_write", "SEGMENTS_MAX")]),
        ("Batch retrieval", vec![batch("IDS_MAX"), batch("VALUE_BYTES_MAX")]),
        ("Batch with dynamic", vec![batch("DYNAMIC_MAX"), batch("SMALL_BYTES_MAX")]),
        ("Keys in a", vec![kv_keys]),
        ("KV key name", vec![domain("rules/kv/place", "KEY_BYTES_MAX")]),
        ("Values in one KV", vec![route("vault/kv/read", "VALUE_BYTES_MAX")]),
        ("`max_versions`", vec![domain("model/records", "SECRET_VERSIONS_KEPT")]),
        ("Versions in one KV", vec![route("vault/kv/deletion", "NUMBERS_MAX")]),
        ("Custom metadata", vec![domain("rules/kv/write", "METADATA_BYTES_MAX")]),
        ("Objects merged", vec![patch_depth, kv_keys, defaults.body_bytes_max as u64]),
        ("Distinct words", vec![route("resources/words", "WORDS_MAX")]),
        ("Nesting depth of groups", vec![defaults.group_depth_max as u64]),
        ("Records compared", vec![constant("api/src/past", "DIFFERENCES_MAX"); 2]),
        ("Grants shown", vec![route("access", "CHAIN_MAX")]),
        ("Period of an", vec![1, route("audit/review/mod", "PERIOD_DAYS_MAX")]),
        (
            "Work of one `GET /review`",
            [("trail", "SECTION_RECORDS"), ("roles", "ROLES_MAX"), ("roles", "WORK_MAX")]
                .map(|(file, name)| route(&format!("audit/review/{file}"), name))
                .to_vec(),
        ),
        ("Keys in one import", vec![kv_keys]),
        ("Secrets in a folder", vec![route("folders/reader", "READ_KEYS_MAX")]),
        ("Folders in one comparison", vec![route("folders/diff", "OTHER_FOLDERS_MAX") + 1]),
        ("Each value", vec![defaults.body_bytes_max as u64]),
        ("Values that one request", vec![route("folders/plan", "WRITTEN_BYTES_MAX")]),
        ("Stored values", vec![route("folders/reader", "OPENED_BYTES_MAX")]),
        ("Line breaks", vec![constant("api/src/secret_files/yaml", "PUNCTUATION_MAX")]),
        ("Text that", vec![constant("api/src/secret_files/expansion", "INSERTED_BYTES_MAX")]),
        ("Keys in one page", vec![route("folders/list", "PAGE_KEYS_MAX")]),
        ("Policy size", vec![policy("TEXT_BYTES_MAX")]),
        (
            "YAML nodes",
            vec![policy("NODES_MAX"), policy("ALIASED_FACTOR"), policy("ALIASED_NODES")],
        ),
        ("Nesting depth of YAML", vec![policy("DEPTH_MAX")]),
        ("Size of a YAML scalar", vec![policy("SCALAR_BYTES_MAX")]),
        ("Declared records", vec![policy("ROWS_MAX"), policy("RESOLVED_BYTES_MAX")]),
        (
            "Policy text and",
            vec![
                domain("stage/codec", "CHANGE_BYTES_MAX"),
                constant("raft/src/wire/mod", "COMMAND_BYTES_MAX"),
            ],
        ),
        ("Resources compared", vec![domain("preview/access_change", "RESOURCES_MAX")]),
        ("Access changes", vec![domain("preview/access_change", "CHANGES_MAX")]),
        ("Encrypted values", vec![domain("journal/record", "TRASH_BYTES_MAX")]),
        ("Secrets in one move", vec![kv_keys]),
        ("Secrets, permits and", vec![domain("rules/secret_move", "EVENTS_MAX")]),
        ("Encrypted values in one move", vec![core("request/secret_value", "MOVED_BYTES_MAX")]),
        ("Changes, records", vec![route("undo/viewer", "PAGE_ITEMS_MAX")]),
        ("Items in each list", vec![route("undo/report", "ITEMS_MAX")]),
        ("Conflicts listed", vec![route("undo/conflicts", "CONFLICTS_MAX")]),
        ("Names in one certificate", vec![domain("model/pki/names", "NAMES_MAX")]),
        ("Certificates", vec![defaults.certificates_per_host_max as u64]),
        ("ACME orders", vec![orders("ORDERS_MAX"), orders("ORDERS_WINDOW")]),
        ("ACME certificates", vec![orders("SAME_NAMES_MAX"), orders("SAME_NAMES_WINDOW")]),
        ("ACME bindings", vec![domain("rules/pki/decide/acme", "OF_HOST_MAX")]),
        ("[Leases]", vec![route("leases", "PAGE_MAX")]),
        ("Nested [child tokens]", vec![route("vault/token", "PARENTS_MAX")]),
        (
            "[Renewed tokens]",
            ["EXTENSIONS_PER_ROLE_MAX", "EXTENSIONS_MAX", "EXTENSIONS_RESERVED"]
                .map(|name| domain("rules/lease/token_extension", name))
                .to_vec(),
        ),
        ("Audience values", vec![route("spiffe/token", "AUDIENCE_BYTES_MAX")]),
        ("Service name", vec![route("connect/intentions", "NAME_BYTES_MAX")]),
        ("Events in a member", vec![constant("node/server/src/lost/list", "EVENTS_MAX")]),
        ("Subjects", vec![core("audit/record", "FAILURE_SUBJECTS_MAX")]),
        ("Each name", vec![core("audit/record", "FAILURE_NAME_BYTES_MAX")]),
        ("Message", vec![core("audit/record", "FAILURE_MESSAGE_BYTES_MAX")]),
        ("[Sites]", vec![domain("rules/cluster/sites", "SITES_MAX")]),
        ("Site name", vec![domain("model/site", "SITE_NAME_MAX")]),
        ("Site lease", vec![u64::from(*SITE_LEASE_S.start()), u64::from(*SITE_LEASE_S.end())]),
        (
            "[Shares]",
            ["THRESHOLD_MIN", "SHARES_MAX"].map(|name| domain("model/recovery_set", name)).to_vec(),
        ),
        ("Threshold", vec![domain("model/recovery_set", "THRESHOLD_MIN")]),
    ]
}

#[test]
fn every_row_has_the_figures_of_the_code() {
    let mut rows =
        PAGE.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| Item |"));
    for (label, expected) in expected_rows() {
        let row = rows.next().expect(label);
        assert!(row.starts_with(&format!("| {label}")), "expected {label}, found {row}");
        assert_eq!(figures(row.split('|').nth(2).unwrap()), expected, "{row}");
    }
    assert_eq!(rows.next(), None, "add this row to `expected_rows`");
}

#[test]
fn section_on_ignored_fields_has_the_figures_of_the_code() {
    let page = PAGE.replace('\n', " ");
    let value = |name: &str| constant("api/core/src/request/ignored", name);
    assert!(page.contains(&format!("the first {} ignored fields", value("WARNINGS_MAX"))));
    assert!(page.contains(&format!("names of {} or more letters", value("FUZZY_LETTERS_MIN"))));
}

/// The duration that follows `directive` in a shipped HAProxy file, in seconds.
fn haproxy_timeout(file: &str, directive: &str) -> u64 {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("deploy/haproxy/{file}.cfg"));
    let text = fs::read_to_string(path).expect(file);
    let rest = text.lines().find_map(|line| line.trim().strip_prefix(directive)).expect(directive);
    let value = rest.split_whitespace().next().expect(directive);
    let seconds = [('s', 1), ('m', 60), ('h', 3600)]
        .into_iter()
        .find_map(|(suffix, unit)| Some(value.strip_suffix(suffix)?.parse::<u64>().ok()? * unit));
    seconds.expect(directive)
}

#[test]
fn haproxy_waits_longer_than_any_request_stays_silent() {
    let wait = constant("api/src/routes/connect/blocking", "WAIT_MAX");
    let jitter = wait.div_ceil(constant("api/src/routes/connect/blocking", "JITTER_DIVISOR"));
    let blocking_query = wait + jitter + Settings::default().request_time_max.as_secs();
    assert!(haproxy_timeout("followers", "http-request set-timeout server") > blocking_query);
    for file in ["voters", "sites"] {
        assert!(haproxy_timeout(file, "timeout tunnel") > blocking_query, "{file}");
    }
    for (module, name) in [
        ("api/src/events/feed", "SILENCE_MAX"),
        ("api/src/routes/changes", "WAIT_SECONDS_MAX"),
        ("api/src/routes/secrets/batch", "WAIT_SECONDS_MAX"),
    ] {
        for directive in ["timeout client", "timeout server"] {
            assert!(haproxy_timeout("followers", directive) > constant(module, name), "{module}");
        }
    }
}
