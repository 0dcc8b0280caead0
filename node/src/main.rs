//! The `conclave` binary: server and command line. Everything it does is in the library.

use std::process::ExitCode;

// With dozens of threads, jemalloc holds much less unused memory than mimalloc.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    conclave::main_with(std::env::args_os())
}
