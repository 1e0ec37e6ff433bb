//! Reads the test table in `tests/deployments`. Each row describes a deployment, an incident and
//! the expected diagnosis, against which the actual diagnosis is checked.

use std::collections::BTreeMap;

use raft_tui::engine::{EngineDescriptor, consul, etcd, nats, nomad, vault};
use serde::Deserialize;

pub const TABLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/deployments");

/// Phrases that indicate a specific cause in a diagnosis. No command may print one that does not
/// apply to the incident under test.
const CAUSES: [&str; 13] = [
    "the disk of",
    "blocked",
    "cut off",
    "certificate",
    "VIOLATED",
    "another cluster",
    "never joined",
    "not joined",
    "not advancing",
    "wrong address",
    "differs",
    "do not have it",
    "storage",
];

#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Situation {
    on: Vec<String>,
    pub except: Vec<String>,
    pub setup: String,
    pub fault: String,
    pub effect: String,
    pub premise: String,
    pub is_late: bool,
    pub exit: i32,
    cause: String,
    names: Vec<String>,
    pub is_vague: bool,
    step: String,
    never: Vec<String>,
    quotes: Option<String>,
    status: String,
    also: Vec<String>,
    pub remedy: String,
    pub keeps_data: bool,
    pub during: String,
}

pub struct Row {
    /// The name of the test case, as `ENGINE/DEPLOYMENT/SITUATION`.
    pub name: String,
    pub engine: &'static EngineDescriptor,
    pub situation: Situation,
}

/// What `check` and `why` have printed.
#[derive(Default)]
pub struct Diagnosis {
    pub exit: i32,
    pub check: String,
    pub why: String,
    /// The remaining fields are filled only if the session ran in this process.
    pub status: String,
    pub groups: String,
    pub json: super::outputs::Printed,
    /// The dashboard at the same moment.
    pub screens: Vec<String>,
    pub events: Vec<raft_tui::model::ClusterEventKind>,
    pub recorded: crate::support::replayed::Recorded,
}

impl Diagnosis {
    /// Returns what `why` says about the worst finding.
    pub fn first_finding(&self) -> &str {
        self.why.split("\nalso: ").next().unwrap_or_default()
    }

    /// Returns the findings that `why` prints, without their evidence and steps.
    fn findings(&self) -> String {
        let lines =
            self.why.lines().filter(|line| !["  ", "next: ", "listening "].iter().any(|start| line.starts_with(start)));
        lines.collect::<Vec<_>>().join("\n")
    }
}

impl std::fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "  {}\n  {}", self.check.split(" | ").next().unwrap_or_default(), self.why.trim())
    }
}

pub fn rows() -> Vec<Row> {
    let mut rows = Vec::new();
    for engine in [&etcd::ENGINE, &nats::ENGINE, &vault::ENGINE, &nomad::ENGINE, &consul::ENGINE] {
        let text = std::fs::read_to_string(format!("{TABLES}/{}.toml", engine.scheme)).expect("the table should exist");
        let table: BTreeMap<String, Situation> = toml::from_str(&text).expect("the table should be valid");
        for (name, situation) in table {
            let row = |deployment| Row {
                name: format!("{}/{deployment}/{name}", engine.scheme),
                engine,
                situation: situation.clone(),
            };
            rows.extend(situation.on.iter().map(row));
        }
    }
    rows
}

/// Replaces the placeholders `$L`, `$F` and `$G` in `text` with the member numbers in `roles`, in
/// that order.
fn fill(text: &str, roles: &[String]) -> String {
    ["$L", "$F", "$G"].iter().zip(roles).fold(text.to_owned(), |text, (role, number)| text.replace(role, number))
}

fn is_quote(line: &str) -> bool {
    line.starts_with("  ") && line.split_whitespace().nth(1) == Some("logged")
}

impl Row {
    /// Whether `why` quotes what it should from a server's log. Only a real server streams one.
    pub fn has_quote(&self, diagnosis: &Diagnosis) -> bool {
        self.situation.quotes.iter().all(|text| diagnosis.why.lines().any(|line| is_quote(line) && line.contains(text)))
    }

    pub fn named(name: &str) -> Self {
        rows().into_iter().find(|row| row.name == name).expect("the table should have that row")
    }

    /// Fails if the diagnosis contains text that this row forbids.
    pub fn check_forbidden(&self, diagnosis: &Diagnosis) -> Result<(), String> {
        let text = diagnosis.to_string().lines().filter(|line| !is_quote(line)).collect::<Vec<_>>().join("\n");
        if let Some(part) = self.situation.never.iter().find(|part| text.contains(*part)) {
            return Err(format!("`{part}` is wrong in\n{text}"));
        }
        // Steps and evidence mention causes only as possibilities.
        self.check_causes(&diagnosis.findings())
    }

    /// Checks that `diagnosis` has the expected exit code, cause and suggested next step. The
    /// expected texts may contain the placeholders `$L`, `$F` and `$G`, which stand for the three
    /// member numbers in `roles`.
    pub fn check(&self, diagnosis: &Diagnosis, roles: &[String]) -> Result<(), String> {
        self.check_forbidden(diagnosis)?;
        let Situation { exit, cause, names, step, .. } = &self.situation;
        if let Some(name) = names.iter().find(|name| !diagnosis.findings().contains(&fill(name, roles))) {
            return Err(format!("no finding names {name} in\n{diagnosis}"));
        }
        let [cause, step] = [cause, step].map(|text| fill(text, roles));
        let first = diagnosis.first_finding();
        let (finding, next) = first.split_once("next: ").unwrap_or((first, ""));
        let is_false_alarm = *exit == 0 && step.is_empty() && !next.is_empty();
        if diagnosis.exit == *exit && finding.contains(&cause) && next.contains(&step) && !is_false_alarm {
            return Ok(());
        }
        Err(format!("expected exit code {exit}, `{cause}` and the step `{step}` in\n{diagnosis}"))
    }

    /// Checks that the dashboard shows the cause and the next step of an incident without a key
    /// press, and no problem for a healthy cluster.
    pub fn check_screens(&self, diagnosis: &Diagnosis, roles: &[String]) -> Result<(), String> {
        let unwrapped = |text: &str| text.replace([' ', '\n', '│'], "");
        let Situation { exit, cause, step, .. } = &self.situation;
        for screen in &diagnosis.screens {
            let shows = |text: &str| unwrapped(screen).contains(&unwrapped(&fill(text, roles)));
            let is_healthy = *exit == 0 && step.is_empty();
            // Some rows name a line of evidence, for which the smaller screen may have no room.
            let is_optional = screen.lines().count() <= 24
                && !diagnosis.why.lines().take(1).any(|line| line.contains(&fill(cause, roles)));
            let is_right =
                shows("What is wrong") != is_healthy && (is_healthy || ((shows(cause) || is_optional) && shows(step)));
            if !is_right {
                return Err(format!("expected `{cause}` and the step `{step}` in\n{screen}\n{diagnosis}"));
            }
        }
        Ok(())
    }

    /// Fails unless the latest line of `watch` about writes has the expected text.
    pub fn check_status(&self, log: &str, roles: &[String]) -> Result<(), String> {
        let expected = fill(&self.situation.status, roles);
        let is_about_writes = |line: &&str| line.starts_with('=') || line.contains("Z writes ");
        match log.lines().rfind(is_about_writes) {
            Some(line) if line.contains(&expected) => Ok(()),
            _ => Err(format!("expected `{expected}` in the last line about writes of\n{log}")),
        }
    }

    /// Fails if `text` names a cause that does not apply to this row.
    pub fn check_causes(&self, text: &str) -> Result<(), String> {
        let true_causes = format!("{} {}", self.situation.cause, self.situation.also.join(" "));
        let wrong: Vec<_> =
            CAUSES.iter().filter(|cause| text.contains(*cause) && !true_causes.contains(*cause)).collect();
        if wrong.is_empty() { Ok(()) } else { Err(format!("{wrong:?} is wrong in\n{text}")) }
    }
}
