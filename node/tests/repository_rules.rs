//! Rules for this repository: dependencies between crates, where libraries may be used, documentation of every file
//! and directory, and references in the documents that must exist.

#![expect(clippy::expect_used, reason = "a test that cannot go on has failed")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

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

#[test]
fn crate_dependencies_follow_the_layers() {
    // Package, its directory, and the workspace packages that it may depend on (including dev-dependencies).
    let crates: [(&str, &str, &[&str]); 10] = [
        ("conclave-toolbox", "node/tests/toolbox", &[]),
        ("conclave-domain", "storage/domain", &[]),
        ("conclave-storage", "storage", &["conclave-domain"]),
        ("conclave-raft", "raft", &["conclave-storage", "conclave-domain"]),
        ("conclave-x509", "api/x509", &["conclave-domain"]),
        (
            "conclave-api",
            "api",
            &["conclave-x509", "conclave-raft", "conclave-storage", "conclave-domain"],
        ),
        (
            "conclave",
            "node",
            &[
                "conclave-api",
                "conclave-x509",
                "conclave-raft",
                "conclave-storage",
                "conclave-domain",
            ],
        ),
        (
            "conclave-fuzz",
            "node/fuzz",
            &[
                "conclave-api",
                "conclave-x509",
                "conclave-raft",
                "conclave-storage",
                "conclave-domain",
            ],
        ),
        (
            "conclave-chaos",
            "chaos-tests",
            &["conclave", "conclave-api", "conclave-raft", "conclave-storage", "conclave-domain"],
        ),
        (
            "conclave-bench",
            "bench",
            &["conclave", "conclave-api", "conclave-raft", "conclave-storage", "conclave-domain"],
        ),
    ];
    for (package, dir, allowed) in crates {
        let manifest: toml::Table =
            read(format!("{dir}/Cargo.toml")).parse().expect("a manifest is TOML");
        assert_eq!(manifest["package"]["name"].as_str(), Some(package));
        if package == "conclave-raft" {
            // Raft does not decode commands; only its tests create real ones.
            assert!(
                manifest["dependencies"].get("conclave-domain").is_none(),
                "conclave-raft may use conclave-domain only in tests"
            );
        }
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let Some(dependencies) = manifest.get(section).and_then(toml::Value::as_table) else {
                continue;
            };
            for name in dependencies.keys().filter(|name| name.starts_with("conclave")) {
                // A package may depend on itself, to enable a feature for its own tests.
                let is_for_tests = section == "dev-dependencies" || allowed.contains(&"conclave");
                assert!(
                    allowed.contains(&name.as_str())
                        || name == package
                        || name == "conclave-toolbox" && is_for_tests,
                    "{dir}/Cargo.toml: {package} may not depend on {name}"
                );
            }
        }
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
                "api/src/acme/jws.rs",
            ],
        ),
        ("clap::", &["node/", "chaos-tests/", "bench/"]),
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
fn domain_crate_has_no_io_clock_or_randomness() {
    let manifest: toml::Table = read("storage/domain/Cargo.toml").parse().expect("TOML");
    let allowed: BTreeSet<&str> = [
        "aws-lc-rs",
        "bincode",
        "hashbrown",
        "immutable-chunkmap",
        "ipnet",
        "lz4_flex",
        "saphyr-parser",
        "serde",
        "strsim",
        "thiserror",
        "triomphe",
        "zeroize",
    ]
    .into();
    for name in manifest["dependencies"].as_table().expect("a table").keys() {
        assert!(allowed.contains(name.as_str()), "conclave-domain may not depend on {name}");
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
    for source in sources().iter().filter(|source| source.starts_with("storage/domain/src/")) {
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

#[test]
fn every_directory_with_code_is_in_architecture_md() {
    let map = read("ARCHITECTURE.md");
    let listed: BTreeSet<String> = code_spans(&map).into_iter().map(|(_, span)| span).collect();
    let is_listed = |dir: &str| {
        // `api/src/routes/*/` lists all directories directly in `api/src/routes/`.
        let parent = directory_of(dir.trim_end_matches('/'));
        listed.contains(dir) || listed.contains(&format!("{parent}*/"))
    };
    let sources = sources();
    let dirs: BTreeSet<&str> = sources.iter().map(|source| directory_of(source)).collect();
    let missing: Vec<&str> = dirs.into_iter().filter(|dir| !is_listed(dir)).collect();
    assert!(missing.is_empty(), "not listed in ARCHITECTURE.md: {missing:#?}");
}

#[test]
fn request_walkthroughs_name_enough_code_locations() {
    let map = read("ARCHITECTURE.md");
    for (title, locations_min) in [("## How a write works", 8), ("## How a read works", 5)] {
        let steps = map.split(title).nth(1).unwrap_or_else(|| panic!("no section {title:?}"));
        let steps = steps.split("\n## ").next().unwrap_or_default();
        let locations =
            code_spans(steps).into_iter().filter(|(_, span)| span.contains(".rs::")).count();
        assert!(
            locations >= locations_min,
            "{title} has only {locations} `file.rs::item` references"
        );
    }
}

#[test]
fn readme_leads_to_the_route_that_reads_a_secret() {
    let readme = read("README.md");
    assert!(readme.contains("(ARCHITECTURE.md)"), "README links to ARCHITECTURE.md");
    let map = read("ARCHITECTURE.md");
    assert!(
        code_spans(&map).iter().any(|(_, span)| span.starts_with("api/src/routes/secrets/get.rs")),
        "ARCHITECTURE.md names the file of the route"
    );
}
