//! Tests of the event stream with public clients and HAProxy. The checks are in `events/streams.py`.

use std::process::Command;

use crate::scripts::{python_environment, run, test_file};

#[test]
fn public_clients_follow_the_event_stream_directly_and_through_haproxy() {
    let conclave = env!("CARGO_BIN_EXE_conclave");
    let mut command = Command::new(conclave);
    command.args(["dev", "--voters", "1", "--followers", "2", "--run"]);
    command.arg(python_environment("httpx-sse")).arg(test_file("interop/events/streams.py"));
    run(command.arg(conclave), "streams.py");
}
