//! Runs the scripts of the interop and system tiers with the installed tools.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use conclave_toolbox::{installed, program, search_path};

/// The path of a file below `node/tests`.
pub(crate) fn test_file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(path)
}

/// The interpreter of a Python environment in `.ci/tools.txt`.
pub(crate) fn python_environment(name: &str) -> PathBuf {
    installed(&format!("python/{name}/bin/python")).unwrap()
}

/// Fails unless these programs are installed.
pub(crate) fn require(programs: &[&str]) {
    for name in programs {
        program(name).unwrap();
    }
}

/// A directory for temporary files of child processes, which is removed afterwards. Processes of other users can
/// traverse it.
pub(crate) fn scratch_dir() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::fs::set_permissions(folder.path(), Permissions::from_mode(0o711)).unwrap();
    folder
}

/// Runs a command, which must succeed; `what` describes it in the error.
pub(crate) fn run(command: &mut Command, what: &str) {
    let scratch = scratch_dir();
    command.env("PATH", search_path()).env("PYTHONDONTWRITEBYTECODE", "1");
    let status = command.env("TMPDIR", scratch.path()).stdin(Stdio::null()).status().unwrap();
    assert!(status.success(), "{what}: {command:?} ended with {status}");
}

/// Runs a script of `node/tests/shipping`.
pub(crate) fn run_shipping_script(name: &str) {
    require(&["curl"]);
    let mut command = Command::new(python_environment("shipping"));
    command.arg(test_file("shipping").join(name));
    run(command.env("CONCLAVE", env!("CARGO_BIN_EXE_conclave")), name);
}
