//! The program `conclave-bench`. With `conclave` as first argument it runs as the server itself, so the measured
//! server comes from the same build as the generator.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let mut args = std::env::args_os();
    if args.nth(1).is_some_and(|word| word == "conclave") {
        return conclave::main_with(std::iter::once("conclave".into()).chain(args));
    }
    conclave_bench::cli::main()
}
