//! Keeps one worker running for each configured audit output, so that one collector never delays another.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use tokio::task::JoinSet;

use super::audit_output::{RecordSource, run_output};
use crate::config::AuditOutput;
use crate::running_node::RunningNode;

pub(super) struct AuditOutputs {
    node: Arc<RunningNode>,
    outputs: Vec<AuditOutput>,
    source: Arc<RecordSource>,
    workers: JoinSet<()>,
}

impl AuditOutputs {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        let source = Arc::new(RecordSource {
            state: node.core.state.clone(),
            node: node.identity.node_id,
            host: node.identity.name.clone(),
            dir: node.audit_dir.clone(),
            errors: Mutex::default(),
        });
        Self { node, outputs: Vec::new(), source, workers: JoinSet::new() }
    }
}

impl Job for AuditOutputs {
    const SPEC: Spec = Spec::new(
        "audit-outputs",
        Scope::Member,
        "Check the collector or the file in the member's [audit] section. It receives the missed \
         records when it works again.",
    )
    .external()
    .every(Duration::from_secs(1))
    .retry(Duration::from_secs(1), Duration::from_secs(1))
    .serves_requests();

    async fn round(&mut self, _: &Control) -> Result<Next, Failure> {
        if let Some(Err(error)) = self.workers.try_join_next() {
            return Ok(Next::StopNode(Failure::new(Exit::Fault, format!("audit output: {error}"))));
        }
        let config = self.node.config();
        if config.audit_outputs != self.outputs {
            self.workers.shutdown().await;
            self.source.errors().clear();
            self.outputs.clone_from(&config.audit_outputs);
            for output in self.outputs.clone() {
                let source = self.source.clone();
                self.workers.spawn(async move { run_output(&source, &output).await });
            }
        }
        match self.source.errors().first_key_value() {
            Some((name, error)) => Err(Failure::new(Exit::Failed, format!("{name}: {error}"))),
            None => Ok(Next::Idle),
        }
    }
}
