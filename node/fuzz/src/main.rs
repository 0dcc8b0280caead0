//! Runs one target under libFuzzer: `fuzzer --target=NAME corpus -dict=dictionary`.
//!
//! It first writes the target's seeds to `corpus/` and its words to `dictionary`, in the working directory.

#![no_main]
#![expect(clippy::expect_used, reason = "the fuzzer cannot start without its files")]

use std::fmt::Write as _;
use std::sync::LazyLock;
use std::{env, fs, process};

use conclave_fuzz::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    // libFuzzer ignores arguments that start with two dashes.
    let name =
        env::args().find_map(|argument| Some(argument.strip_prefix("--target=")?.to_owned()));
    TARGETS.iter().find(|target| Some(target.name) == name.as_deref()).unwrap_or_else(|| {
        let names: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
        eprintln!("unknown target; use one of {}", names.join(", "));
        process::exit(2)
    })
});

fn write_seeds_and_dictionary(target: &Target) -> std::io::Result<()> {
    fs::create_dir_all("corpus")?;
    for (number, seed) in (target.seeds)().iter().enumerate() {
        fs::write(format!("corpus/seed-{number}"), seed)?;
    }
    let mut dictionary = String::new();
    for word in target.words() {
        dictionary.push('"');
        for byte in word.bytes() {
            let _infallible = write!(dictionary, "\\x{byte:02x}");
        }
        dictionary.push_str("\"\n");
    }
    fs::write("dictionary", dictionary)
}

libfuzzer_sys::fuzz_target!(
    init: write_seeds_and_dictionary(&TARGET).expect("the working directory is writable"),
    |input: &[u8]| {
        TARGET.run(input);
    }
);
