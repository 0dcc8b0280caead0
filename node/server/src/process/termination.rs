//! Ends the process without running the static destructors of RocksDB.
//!
//! An ordinary exit runs them while other threads may still compact, write or close a database. Those threads then use
//! destroyed locks and freed memory, and the process aborts. The destructors also join RocksDB's threads, which never
//! end if the disk hangs. Nothing is lost without them, because whatever must be durable has been synced.

use std::process::ExitCode;

/// Every exit of a process that may have opened a database goes through here. It does not flush standard output.
pub fn terminate(code: ExitCode) -> ! {
    super::log_queue::flush();
    // `ExitCode` does not reveal its number.
    let number = (0..=u8::MAX).find(|number| ExitCode::from(*number) == code).unwrap_or(1);
    if option_env!("CONCLAVE_INSTRUMENTED").is_some() {
        // This build collects data for profile-guided optimization, which only an ordinary exit writes.
        std::process::exit(number.into());
    }
    signal_hook::low_level::exit(number.into())
}
