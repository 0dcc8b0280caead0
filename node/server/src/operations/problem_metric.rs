//! Exports the problems of `cluster status` as a metric, so that alerts need not define health a second time.
//!
//! They are found for each scrape, so a node that nobody scrapes pays nothing, and a problem that has ended leaves no series.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use super::status::status;
use crate::admin::health::Problem;
use crate::running_node::RunningNode;

const NAME: &str = "conclave_problem";
/// Scrapes need no credentials, and each evaluation calls the leader.
const REUSED_FOR: Duration = Duration::from_secs(2);

/// The last result.
#[derive(Default)]
pub(crate) struct ProblemMetric(Mutex<Option<(String, Instant)>>);

impl ProblemMetric {
    pub(super) async fn text(&self, node: &RunningNode) -> String {
        let mut last = self.0.lock().await;
        if let Some((text, _)) = last.as_ref().filter(|(_, at)| at.elapsed() < REUSED_FOR) {
            return text.clone();
        }
        let text = render(&status(node).await.health.map_or_default(|one| one.problems));
        *last = Some((text.clone(), Instant::now()));
        text
    }
}

fn render(problems: &[Problem]) -> String {
    let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    let series = problems.iter().map(|Problem { code, severity, member, .. }| {
        let (code, member) = (escape(code), escape(member.as_deref().unwrap_or_default()));
        format!(
            "{NAME}{{code=\"{code}\",severity=\"{}\",member=\"{member}\"}} 1\n",
            severity.as_str()
        )
    });
    let head = format!(
        "# HELP {NAME} 1 for each problem that the status of the cluster reports\n# TYPE {NAME} gauge\n"
    );
    std::iter::once(head).chain(series.collect::<BTreeSet<_>>()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_labels_give_one_series_and_are_escaped() {
        let problem =
            |message: &str| Problem::warning("certificate", message, "").on_member("a\"\n");
        let text = render(&[problem("first"), problem("second")]);
        let series: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(
            series,
            [r#"conclave_problem{code="certificate",severity="warning",member="a\"\n"} 1"#]
        );
    }
}
