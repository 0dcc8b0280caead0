//! Rules for this repository: dependencies between crates, where libraries may be used, documentation of every file
//! and crate, and references in the documents that must exist.

#![expect(clippy::expect_used, reason = "a test that cannot go on has failed")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("node lies in the workspace").to_owned()
}

fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Every `.rs` file of the crates, relative to the root, without build output.
fn sources() -> Vec<String> {
    let crates = ["node", "raft", "storage", "api", "chaos-tests", "bench"];
    let mut names: Vec<String> = crates.iter().flat_map(|dir| files_below(dir, "rs")).collect();
    names.sort();
    names
}

/// Every file with this extension below a directory, relative to the root, without build output.
fn files_below(dir: &str, extension: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root().join(dir)).expect("a readable directory") {
        let path = entry.expect("a readable entry").path();
        let name = path.strip_prefix(root()).expect("below the root").display().to_string();
        if path.is_dir() {
            if path.file_name().is_some_and(|name| name != "target") {
                found.extend(files_below(&name, extension));
            }
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(name);
        }
    }
    found
}

/// The directory that contains a source file, ending with `/`.
fn directory_of(source: &str) -> &str {
    source.rfind('/').map_or("", |end| &source[..=end])
}

/// The crates of the product by their names after `conclave-`, each with those that it may use directly. It may also use
/// what those may use. ARCHITECTURE.md has the same diagram.
const LAYERS: [(&str, &[&str]); 19] = [
    ("domain", &[]),
    ("api-types", &["domain"]),
    ("policy", &["domain"]),
    ("storage", &["domain"]),
    ("x509", &["domain"]),
    ("common", &["domain"]),
    ("raft", &["storage"]),
    ("outbound", &["x509"]),
    ("client", &["common", "policy", "x509", "api-types"]),
    ("api-core", &["raft", "outbound", "policy", "api-types"]),
    ("authn", &["api-core"]),
    ("operations", &["api-types"]),
    ("admin", &["operations", "common"]),
    ("commands", &["admin", "client"]),
    ("api", &["authn", "operations"]),
    ("control", &["api-core", "common"]),
    ("pki", &["control"]),
    ("databases", &["outbound", "common"]),
    ("server", &["api", "pki", "databases", "admin"]),
];

fn may_use(owner: &str, used: &str) -> bool {
    let (_, direct) = LAYERS.iter().find(|(name, _)| *name == owner).expect("a crate in LAYERS");
    direct.iter().any(|next| *next == used || may_use(next, used))
}

#[test]
fn crate_dependencies_follow_the_layers() {
    let workspace: toml::Table = read("Cargo.toml").parse().expect("TOML");
    for member in workspace["workspace"]["members"].as_array().expect("a list") {
        let path = format!("{}/Cargo.toml", member.as_str().expect("a directory"));
        let manifest: toml::Table = read(&path).parse().expect("a manifest is TOML");
        let package = manifest["package"]["name"].as_str().expect("a name");
        let owner = package.strip_prefix("conclave-").unwrap_or("program");
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let names = manifest.get(section).and_then(toml::Value::as_table).into_iter();
            for name in
                names.flat_map(toml::Table::keys).filter(|name| name.starts_with("conclave"))
            {
                let used = name.strip_prefix("conclave-").unwrap_or("program");
                let is_for_tests = section == "dev-dependencies";
                let is_allowed = match (owner, used) {
                    ("chaos" | "bench" | "fuzz", _) | ("generator", "domain" | "policy") => true,
                    // Raft does not decode commands; only its tests create real ones.
                    (_, "toolbox" | "generator") | ("raft", "domain") => is_for_tests,
                    ("program", _) => true,
                    // A package may depend on itself, to enable a feature for its own tests.
                    _ => used == owner || may_use(owner, used),
                };
                assert!(is_allowed, "{path}: {package} may not depend on {name}");
            }
        }
    }
}

#[test]
fn client_depends_on_no_database_consensus_or_server_library() {
    let lock: toml::Table = read("Cargo.lock").parse().expect("TOML");
    let packages = lock["package"].as_array().expect("a list of packages");
    let (mut reached, mut pending) = (BTreeSet::new(), vec!["conclave-commands"]);
    while let Some(name) = pending.pop() {
        if reached.insert(name) {
            let versions = packages.iter().filter(|package| package["name"].as_str() == Some(name));
            let used = versions.filter_map(|package| package.get("dependencies")?.as_array());
            pending.extend(used.flatten().filter_map(|entry| entry.as_str()?.split(' ').next()));
        }
    }
    assert!(reached.contains("reqwest"));
    for library in ["rocksdb", "openraft", "axum"] {
        assert!(!reached.contains(library), "the client depends on {library}");
    }
}

#[test]
fn client_is_built_from_the_versions_that_are_tested() {
    let versions = |path: &str| -> BTreeSet<String> {
        let lock: toml::Table = read(path).parse().expect("TOML");
        let packages = lock["package"].as_array().expect("a list of packages").iter();
        packages.map(|package| format!("{} {}", package["name"], package["version"])).collect()
    };
    let (of_client, tested) = (versions("node/cli/Cargo.lock"), versions("Cargo.lock"));
    let own = format!("\"conclave-cli\" \"{}\"", env!("CARGO_PKG_VERSION"));
    assert_eq!(
        of_client.difference(&tested).collect::<Vec<_>>(),
        [&own],
        "see node/cli/Cargo.toml"
    );
}

/// Each package that Cargo selects with these arguments, followed by its features.
fn packages_with_features(arguments: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--frozen", "--prefix=none", "--format={p} {f}"]).args(arguments);
    let output = cargo.current_dir(root()).output().expect("Cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn tests_share_the_dependencies_of_the_server_which_has_no_fail_points() {
    let server = packages_with_features(&["--edges=no-dev"]);
    let tests = packages_with_features(&["--workspace"]);
    let differing: Vec<_> =
        server.difference(&tests).filter_map(|one| one.split(' ').next()).collect();
    assert_eq!(
        differing,
        ["conclave-raft", "conclave-storage"],
        "see node/tests/toolbox/Cargo.toml"
    );
    let released = packages_with_features(&["--edges=no-dev", "--package=conclave"]);
    for word in released.iter().flat_map(|package| package.split([' ', ','])) {
        assert!(!["failpoints", "simulation", "test-util"].contains(&word), "a release has {word}");
    }
}

#[test]
fn each_library_is_used_in_its_own_crate_only() {
    // A string in code, and the directories whose sources may contain it.
    let allowed_dirs: [(&str, &[&str]); 6] = [
        ("rocksdb::", &["storage/src/", "storage/bindgen/"]),
        ("openraft", &["raft/"]),
        ("quinn", &["raft/"]),
        ("axum::", &["api/"]),
        // Only tests and benchmarks use it, to make what other programs would send.
        (
            "rcgen::",
            &[
                "node/",
                "bench/",
                "raft/tests/",
                "raft/src/transport/quic/join.rs",
                "api/tests/",
                "api/x509/tests/",
                // Their tests make the requests and keys that they read.
                "api/src/connect/csr.rs",
                "api/core/src/acme/jws.rs",
            ],
        ),
        (
            "clap::",
            &[
                "node/src/",
                "node/commands/",
                "node/client/",
                "node/tests/",
                "node/fuzz/",
                "chaos-tests/",
                "bench/",
            ],
        ),
    ];
    for source in
        sources().iter().filter(|source| source.as_str() != "node/tests/repository_rules.rs")
    {
        for (number, line) in read(source).lines().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            for (word, dirs) in allowed_dirs {
                assert!(
                    !code.contains(word) || dirs.iter().any(|dir| source.starts_with(dir)),
                    "{source}:{}: `{word}` may be used only in {dirs:?}",
                    number + 1
                );
            }
        }
    }
}

#[test]
fn domain_and_policy_crates_have_no_io_clock_or_randomness() {
    assert_is_pure("storage/domain");
    assert_is_pure("storage/policy");
}

fn assert_is_pure(directory: &str) {
    let manifest: toml::Table = read(format!("{directory}/Cargo.toml")).parse().expect("TOML");
    let allowed: BTreeSet<&str> = [
        "aws-lc-rs",
        "bincode",
        "data-encoding",
        "hashbrown",
        "immutable-chunkmap",
        "ipnet",
        "lz4_flex",
        "conclave-domain",
        "saphyr-parser",
        "serde",
        "serde_json",
        "strsim",
        "thiserror",
        "triomphe",
        "zeroize",
    ]
    .into();
    for name in manifest["dependencies"].as_table().expect("a table").keys() {
        assert!(allowed.contains(name.as_str()), "{directory} may not depend on {name}");
    }
    let impure = [
        "std::fs",
        "std::net::Tcp",
        "std::net::Udp",
        "std::thread",
        "std::process",
        "std::env",
        "SystemTime",
        "aws_lc_rs::rand",
        "Instant",
        "async fn",
        ".await",
        "println!",
        "eprintln!",
    ];
    for source in sources().iter().filter(|source| source.starts_with(&format!("{directory}/src/")))
    {
        for (number, line) in read(source).lines().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            for word in impure {
                assert!(!code.contains(word), "{source}:{}: `{word}` is not allowed", number + 1);
            }
        }
    }
}

#[test]
fn every_file_starts_with_a_sentence_about_its_purpose() {
    for source in sources() {
        let text = read(&source);
        let first: Vec<&str> = text
            .lines()
            .map_while(|line| line.strip_prefix("//!"))
            .map(str::trim)
            .take_while(|line| !line.is_empty())
            .collect();
        let first = first.join(" ");
        assert!(
            first.split(' ').count() >= 3 && first.contains(['.', ':']),
            "{source} does not start with a `//!` sentence that says what it is for"
        );
    }
}

#[test]
fn no_unfinished_marks_and_no_ignored_tests() {
    // Split, so that this file does not match itself.
    let marks = [
        concat!("todo", "!("),
        concat!("unimplemented", "!("),
        concat!("#[ign", "ore"),
        concat!("FIX", "ME"),
        concat!("#[all", "ow("),
    ];
    for source in sources() {
        for (number, line) in read(&source).lines().enumerate() {
            for mark in marks {
                assert!(!line.contains(mark), "{source}:{}: {mark}", number + 1);
            }
        }
    }
}

#[test]
fn tests_drills_and_benchmarks_call_no_system_package_manager() {
    let directories = ["node/tests", "api/tests", "chaos-tests", "bench"];
    let files = directories.iter().flat_map(|dir| {
        ["rs", "py", "sh", "mjs"].into_iter().flat_map(|extension| files_below(dir, extension))
    });
    // The second one installs Conclave's own package in a container.
    let exceptions = ["node/tests/repository_rules.rs", "node/tests/shipping/packages.py"];
    for file in files.filter(|file| !exceptions.contains(&file.as_str())) {
        let text = read(&file);
        for program in ["apt-get", "micromamba", "mmdebstrap"] {
            assert!(
                !text.contains(program),
                "{file} calls {program}: add the tool to .ci/tools.txt"
            );
        }
    }
}

#[test]
fn repository_root_has_only_expected_entries() {
    let expected: BTreeSet<&str> = [
        "ARCHITECTURE.md",
        "CHANGELOG.md",
        "Cargo.lock",
        "Cargo.toml",
        "LICENSE",
        "README.md",
        "api",
        "bench",
        "chaos-tests",
        "node",
        "raft",
        "storage",
        "target",
    ]
    .into();
    for entry in fs::read_dir(root()).expect("the root is readable") {
        let name = entry.expect("a readable entry").file_name().to_string_lossy().into_owned();
        assert!(
            name.starts_with('.') || expected.contains(name.as_str()),
            "unexpected entry {name}"
        );
    }
}

/// The code spans of a Markdown file, with their line numbers.
fn code_spans(markdown: &str) -> Vec<(usize, String)> {
    let mut spans = Vec::new();
    let mut fenced = false;
    for (number, line) in markdown.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
            continue;
        }
        if fenced {
            continue;
        }
        for (position, span) in line.split('`').enumerate() {
            if position % 2 == 1 {
                spans.push((number + 1, span.to_owned()));
            }
        }
    }
    spans
}

/// The documents for users and developers.
fn documents() -> Vec<String> {
    let mut documents = files_below("node/docs", "md");
    documents.extend(["README.md", "ARCHITECTURE.md", "CHANGELOG.md"].map(str::to_owned));
    documents
}

fn looks_like_a_path(span: &str) -> bool {
    let dirs = ["node/", "raft/", "storage/", "api/", "chaos-tests/", "bench/", ".ci/"];
    dirs.iter().any(|dir| span.starts_with(dir)) && !span.contains([' ', '*', '{', '<'])
}

#[test]
fn documents_name_only_existing_files_and_items() {
    for document in documents() {
        for (line, span) in code_spans(&read(&document)) {
            if !looks_like_a_path(&span) {
                continue;
            }
            // `file.rs::name` refers to a function, type or module in that file.
            let (path, item) = span
                .split_once("::")
                .map_or((span.as_str(), None), |(path, item)| (path, Some(item)));
            assert!(root().join(path).exists(), "{document}:{line}: {path} does not exist");
            if let Some(item) = item {
                let text = read(path);
                let defined = ["fn", "struct", "enum", "trait", "mod", "const", "type"]
                    .iter()
                    .any(|word| text.contains(&format!("{word} {item}")));
                assert!(defined, "{document}:{line}: {path} defines no {item}");
            }
        }
    }
}

#[test]
fn links_in_documents_lead_to_existing_files() {
    for document in documents() {
        for link in read(&document).split("](").skip(1) {
            let target = link.split([')', '#']).next().unwrap_or_default();
            let is_external = target.contains("://") || target.is_empty();
            let path = root().join(directory_of(&document)).join(target);
            assert!(is_external || path.exists(), "{document}: {target} does not exist");
        }
    }
}

/// The problem codes in a source file: arguments of the constructors, directly or through a constant, and the first
/// elements of the tuples from which a `code` is taken.
fn problem_codes(text: &str) -> Vec<String> {
    let text: String = text.split_whitespace().collect();
    let is_code = |word: &&str| word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
    let literal = |rest: &str| {
        Some(rest.strip_prefix('"')?.split_once('"')?.0).filter(is_code).map(str::to_owned)
    };
    let mut codes = Vec::new();
    for call in ["Problem::warning(", "Problem::critical(", "Self::critical(", ".problem("] {
        for rest in text.split(call).skip(1) {
            let constant = format!("const{}:&str=", rest.split([',', ')']).next().unwrap_or(""));
            codes.extend(literal(rest).or_else(|| literal(text.split_once(&constant)?.1)));
        }
    }
    for tuples in text.split("let(code,").skip(1) {
        if let Some((tuples, _)) = tuples.split_once("Problem::warning(code,") {
            codes.extend(tuples.split('(').filter_map(literal).filter(|code| code.contains('-')));
        }
    }
    codes
}

#[test]
fn troubleshooting_page_has_one_entry_for_each_problem_code() {
    let mut codes = BTreeSet::from(["job-failing".to_owned()]);
    for source in sources().iter().filter(|name| name.contains("/src/")) {
        codes.extend(problem_codes(read(source).split("#[cfg(test)]").next().unwrap()));
    }
    let page = read("node/docs/operate/troubleshooting.md");
    let mut entries: Vec<_> =
        page.lines().filter_map(|line| line.strip_prefix("### `")?.strip_suffix('`')).collect();
    entries.sort_unstable();
    assert_eq!(entries, Vec::from_iter(&codes));
}

#[test]
fn every_crate_is_in_architecture_md() {
    let spans: BTreeSet<String> =
        code_spans(&read("ARCHITECTURE.md")).into_iter().map(|(_, span)| span).collect();
    let workspace: toml::Table = read("Cargo.toml").parse().expect("TOML");
    for member in workspace["workspace"]["members"].as_array().expect("a list") {
        let directory = member.as_str().expect("a directory");
        assert!(spans.contains(directory), "ARCHITECTURE.md does not describe {directory}");
    }
}

/// A rehearsal is isolated by the few places that connect, so each new one must be considered.
#[test]
fn servers_open_connections_only_where_a_rehearsal_controls_them() {
    const SERVER: [&str; 5] =
        ["api/", "node/server/", "node/pki/", "node/control/", "node/databases/"];
    const CONNECTS: [&str; 5] =
        ["TcpStream::connect", "UdpSocket::", "reqwest::", "object_store::", "process::Command"];
    const ALLOWED: [&str; 9] = [
        // These refuse in a rehearsal.
        "api/outbound/src/client/mod.rs",
        "node/databases/src/",
        "node/server/src/backup_store/",
        "node/server/src/cloud/",
        "node/server/src/cluster/api_probe.rs",
        "node/server/src/jobs/audit_sink.rs",
        // It only starts the server itself again.
        "node/server/src/runtime/restart.rs",
        // It only fetches the challenge of the client that has asked for it.
        "api/src/acme/validation.rs",
        // `recover --rehearsal` probes no member.
        "node/server/src/setup/",
    ];
    let is_in = |source: &str, places: &[&str]| places.iter().any(|one| source.starts_with(one));
    for source in sources() {
        if !is_in(&source, &SERVER) || is_in(&source, &ALLOWED) || source.contains("/tests/") {
            continue;
        }
        let text = read(&source);
        let code = text.split("\nmod tests {").next().unwrap_or_default();
        for word in CONNECTS {
            assert!(
                !code.contains(word),
                "{source} uses `{word}`: use OutboundClient, or call rehearsal::ensure_inactive and list the file here"
            );
        }
    }
}
