//! Formats the result of `check` for the textfile collector of Prometheus's node exporter.
//!
//! An unknown value has no sample. Messages contain durations, so they are never used as labels.

use std::collections::BTreeSet;
use std::io::{self, Write};

use super::target::Target;
use super::{CheckResult, CheckState};
use crate::diagnosis::report::Number;
use crate::diagnosis::{Diagnosis, Finding, Kind, Severity, Subject};
use crate::model::kind::Area;

/// The causes of a result, as names that stay the same from one check to the next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Causes {
    /// The parts of the check that found something.
    pub areas: BTreeSet<&'static str>,
    /// The diagnosis, as in `why -o json`.
    pub reason: Option<&'static str>,
    /// The nodes that the diagnosis names, each with its problem.
    pub nodes: BTreeSet<(String, &'static str)>,
}

impl Causes {
    pub(super) fn of(diagnosis: &Diagnosis) -> Self {
        let mut areas = BTreeSet::new();
        for finding in diagnosis.all().filter(|finding| finding.severity > Severity::Note) {
            areas.insert(area(finding));
            if !finding.groups.is_empty() {
                areas.insert("group");
            }
        }
        let reason = &diagnosis.reason;
        let nodes = reason.problems().iter().map(|(node, problem)| (node.to_string(), problem.name())).collect();
        Self { areas, reason: Some(reason.name()), nodes }
    }
}

/// Returns the label of the `cause` gauge.
fn area(finding: &Finding) -> &'static str {
    match (finding.kind.row().area, &finding.subjects[0]) {
        _ if finding.kind == Kind::Split && finding.severity == Severity::Critical => "membership",
        (Area::Writes, _) => "writes",
        (Area::Safety, _) => "safety",
        (Area::Membership, _) => "membership",
        (Area::Maintenance, _) => "maintenance",
        (Area::Link, _) => "link",
        (Area::Alarm, _) | (Area::Subject, Subject::Endpoint(_)) => "alarm",
        (Area::Cluster, _) | (Area::Subject, Subject::Cluster) => "cluster",
        (Area::Subject, Subject::Member(_) | Subject::Link { .. }) => "node",
    }
}

/// One sample of a gauge, with the labels that only it has.
struct Sample<'a> {
    labels: Vec<(&'static str, &'a str)>,
    value: f64,
}

fn flag<'a>(labels: &[(&'static str, &'a str)], is_set: bool) -> Sample<'a> {
    Sample { labels: labels.to_vec(), value: f64::from(is_set) }
}

/// The output for one target. The exporter merges the files of all targets, and of two series with
/// the same labels, it drops one.
struct Page<'a> {
    target: &'a Target,
    out: &'a mut dyn Write,
}

impl Page<'_> {
    fn gauge<'a>(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = Sample<'a>>) -> io::Result<()> {
        let escape = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        for (position, sample) in samples.into_iter().enumerate() {
            if position == 0 {
                writeln!(self.out, "# HELP raft_tui_check_{name} {help}\n# TYPE raft_tui_check_{name} gauge")?;
            }

            let mut labels = sample.labels;
            labels.push(("context", self.target.context.as_deref().unwrap_or_default()));
            labels.push(("target", &self.target.description));
            let labels: Vec<_> = labels.iter().map(|(name, value)| format!("{name}=\"{}\"", escape(value))).collect();
            writeln!(self.out, "raft_tui_check_{name}{{{}}} {}", labels.join(","), sample.value)?;
        }
        Ok(())
    }
}

pub(super) fn write(result: &CheckResult, target: &Target, out: &mut dyn Write) -> io::Result<()> {
    let CheckResult { document, causes, line, .. } = result;
    writeln!(out, "# {}", line.replace('\n', " "))?;
    let mut page = Page { target, out };
    let states = [CheckState::Ok, CheckState::Warning, CheckState::Critical, CheckState::Unknown];
    let states = states.map(|state| flag(&[("state", state.name())], state.name() == document.state));
    page.gauge("state", "1 for the result of the check, and 0 for the other states.", states)?;
    let kinds = causes.areas.iter().map(|kind| flag(&[("cause", kind)], true));
    page.gauge("cause", "A part of the check that found a problem.", kinds)?;
    let mut findings = BTreeSet::new();
    for finding in &document.findings {
        for subject in finding.subject.as_deref().unwrap_or("cluster").split(' ') {
            findings.insert([("kind", finding.kind), ("subject", subject), ("severity", finding.severity)]);
        }
    }
    page.gauge("finding", "A finding, for each of its subjects.", findings.iter().map(|labels| flag(labels, true)))?;
    let nodes = causes.nodes.iter().map(|(node, problem)| flag(&[("node", node), ("problem", problem)], true));
    page.gauge("node_problem", "A node that the diagnosis names.", nodes)?;
    for (name, help, value) in [
        ("verdict", "The health of writes.", Some(document.verdict)),
        ("reason", "The diagnosis of writes.", causes.reason),
        ("safety", "Whether Raft's safety properties hold.", Some(document.safety)),
        ("leader", "The current leader.", document.leader.as_deref()),
    ] {
        page.gauge(name, help, value.map(|value| flag(&[(name, value)], true)))?;
    }
    let number = |value: Option<Number>| value.map(|value| value.0 as f64);
    let seconds = |us| number(us).map(|us| us / 1e6);
    let certificate = document.certificate_days.map(|days| days as f64 * 86_400.0);
    for (name, help, value) in [
        ("term", "The leader's term.", number(document.term)),
        ("members_expected", "The value of --expect.", number(Some(document.expected))),
        ("members", "Known members.", number(document.members)),
        ("members_up", "Members that are up.", number(document.up)),
        ("tolerated_failures", "Further failures that the cluster tolerates.", number(document.tolerates)),
        ("lag_entries", "The highest replication lag.", number(document.lag)),
        ("silence_seconds", "The longest time since a node was heard from.", seconds(document.seen_us)),
        ("sync_seconds", "The highest p99 disk sync latency.", seconds(document.sync_us)),
        ("disk_free_bytes", "The least free disk space.", number(document.disk_free_bytes)),
        ("clock_offset_seconds", "The largest clock offset.", seconds(document.clock_offset_us)),
        ("certificate_remaining_seconds", "Time until a certificate expires, in whole days.", certificate),
    ] {
        page.gauge(name, help, value.map(|value| Sample { labels: Vec::new(), value }))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::{CheckArguments, CheckDocument};
    use super::*;
    use crate::diagnosis::diagnose;
    use crate::diagnosis::report::finding::FindingDocument;
    use crate::model::ClusterView;

    #[test]
    fn released_gauges_still_exist() {
        let mut result = CheckResult::unknown("", &CheckArguments::default());
        let one = Some(Number(1));
        result.document = CheckDocument {
            leader: Some("n1".into()),
            term: one,
            members: one,
            up: one,
            tolerates: one,
            lag: one,
            seen_us: one,
            sync_us: one,
            disk_free_bytes: one,
            clock_offset_us: one,
            certificate_days: Some(1),
            findings: FindingDocument::list(&diagnose(&ClusterView::default(), None).findings),
            ..result.document
        };
        result.causes = Causes { areas: ["node"].into(), reason: Some("lag"), nodes: [("n2".into(), "down")].into() };
        let mut page = Vec::new();
        write(&result, &Target::default(), &mut page).unwrap();
        let page = String::from_utf8(page).unwrap();
        let mut gauges: Vec<_> = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
        gauges.sort_unstable();
        crate::support::golden::assert_golden("interfaces/metrics_of_check.txt", &(gauges.join("\n") + "\n"));
    }
}
