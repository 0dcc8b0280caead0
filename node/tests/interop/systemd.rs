//! Checks the systemd unit with systemd's own tools.

use std::path::Path;
use std::process::Command;

/// Maximum exposure level of `systemd-analyze security`, in tenths: from 0 (safe) to 100 (unsafe).
const EXPOSURE_MAX: u32 = 20;

#[test]
fn systemd_unit_is_valid_and_has_low_exposure() {
    let analyze = conclave_toolbox::program("systemd-analyze").unwrap();
    let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/conclave.service");
    let unit = std::fs::read_to_string(unit).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("conclave.service");
    // Activate the optional credential, and use the program of this build.
    let unit = unit.replace("#LoadCredential", "LoadCredential");
    std::fs::write(&path, unit.replace("/usr/bin/conclave", env!("CARGO_BIN_EXE_conclave")))
        .unwrap();
    let threshold = format!("--threshold={EXPOSURE_MAX}");
    for args in [&["verify", "--man=no"][..], &["security", "--offline=true", &threshold]] {
        let output = Command::new(&analyze).args(args).arg(&path).output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let complaints = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{args:?}: {complaints}{stdout}");
        // Unknown keys cause only a warning, not an error.
        assert!(!complaints.contains("conclave.service"), "{complaints}");
    }
}
