//! Reads the files that `data/generate.sh` has created.

use std::path::Path;

pub(crate) fn data(name: &str) -> Vec<u8> {
    std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(name)).unwrap()
}

pub(crate) fn text(name: &str) -> String {
    String::from_utf8(data(name)).unwrap()
}
