//! Tests of the systemd unit, and of commands that run under systemd.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

fn pages_below(directory: &Path) -> Vec<String> {
    let mut pages = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            pages.extend(pages_below(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(path.display().to_string());
        }
    }
    pages
}

/// The values of a key in the unit, in order.
fn unit_values<'a>(unit: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    unit.lines().filter_map(move |line| line.strip_prefix(key)?.strip_prefix('='))
}

#[test]
fn systemd_unit_restarts_a_node_after_any_exit() {
    let unit = read("deploy/conclave.service");
    assert_eq!(unit_values(&unit, "Restart").collect::<Vec<_>>(), ["always"]);
    assert_eq!(unit_values(&unit, "StartLimitIntervalSec").collect::<Vec<_>>(), ["0"]);
    assert_eq!(unit_values(&unit, "RestartPreventExitStatus").count(), 0);
}

#[test]
fn systemd_unit_allows_writes_to_every_documented_path() {
    let unit = read("deploy/conclave.service");
    let settings = [
        ("StateDirectory", "/var/lib/"),
        ("LogsDirectory", "/var/log/"),
        ("RuntimeDirectory", "/run/"),
        ("ReadWritePaths", ""),
    ];
    let writable: Vec<String> = settings
        .iter()
        .flat_map(|(key, above)| unit_values(&unit, key).map(move |name| (above, name)))
        .map(|(above, name)| format!("{above}{}/", name.trim_start_matches('-')))
        .collect();
    let mut pages = pages_below(&Path::new(env!("CARGO_MANIFEST_DIR")).join("docs"));
    pages.push("deploy/conclave.toml".to_owned());
    let mut named = 0;
    for page in pages {
        let text = read(&page);
        // Quoted values of settings.
        for value in text.split('"').filter(|value| !value.contains(char::is_whitespace)) {
            if ["/var/", "/run/", "/etc/conclave"].iter().any(|start| value.starts_with(start)) {
                let is_writable =
                    writable.iter().any(|folder| format!("{value}/").starts_with(folder));
                assert!(is_writable, "{page} names {value}, and the unit allows {writable:?}");
                named += 1;
            }
        }
    }
    assert!(named >= 5, "only {named} paths were found: how pages name them has changed");
}

#[test]
fn admin_api_key_is_never_written_to_the_journal() {
    let folder = tempfile::tempdir().unwrap();
    // Pretend that this file is the stream to the journal.
    let path = folder.path().join("journal");
    let journal = File::create(&path).unwrap();
    let metadata = journal.metadata().unwrap();
    let config = folder.path().join("conclave.toml");
    fs::write(&config, read("deploy/conclave.toml").replace("/var/lib", "lib")).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_conclave"))
        .args(["cluster", "init", "--account", "acme", "--config"])
        .arg(&config)
        .env("JOURNAL_STREAM", format!("{}:{}", metadata.dev(), metadata.ino()))
        .stdout(journal)
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("journal") && stderr.contains("--pty"), "{stderr}");
    assert_eq!(fs::read_to_string(&path).unwrap(), "");
    assert!(!folder.path().join("lib").exists(), "it created a cluster whose API key is lost");
}
