//! What came of drills, as plain data, and for people and programs. PURE.
//!
//! | file | for |
//! | --- | --- |
//! | `mod.rs` | programs: serialized as it is, it is the JSON document of `docs/reference/formats.md` |
//! | `text.rs` | a terminal |
//! | `markdown.rs`, `html.rs` | people who were not there; `chart.rs` draws for them |
//! | `junit.rs` | continuous integration |
//!
//! Kept true: all forms tell the same; times are microseconds since the drill began.
//! Not here: writing files (`cli/drill/`).

mod chart;
pub mod html;
pub mod junit;
pub mod markdown;
pub mod text;

use serde::Serialize;

use super::figures::Value;
use super::file::Drill;
use super::ledger::{ClientTotals, LoadCurve};
use super::proof::FaultProof;
use super::verdict::DrillVerdict;
use super::watch::Ruled;
use crate::insight::report::VERSION;

/// One drill or several.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SuiteReport {
    /// Of all documents.
    pub version: u32,
    /// The program's version.
    pub program: &'static str,
    /// The suite, or the drill where there was only one.
    pub name: String,
    /// The worst of all.
    pub verdict: DrillVerdict,
    /// The severities of those that held, added up …
    pub score: u64,
    /// … of all that had a result.
    pub score_max: u64,
    /// What runs it again.
    pub command: String,
    /// All drills, in their order.
    pub drills: Vec<DrillReport>,
    /// The names of those that were not run any more.
    pub not_run: Vec<String>,
}

/// One drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DrillReport {
    /// Its name.
    pub name: String,
    /// What it came to.
    pub verdict: DrillVerdict,
    /// Why, in one sentence.
    pub reason: String,
    /// What was expected.
    pub hypothesis: String,
    /// The question behind it.
    pub why: Option<String>,
    /// Who gets what is to be done.
    pub owner: Option<String>,
    /// Its weight.
    pub severity: u64,
    /// The cluster's name.
    pub cluster: String,
    /// Where its nodes run: `in-process`, `processes` or `attached`.
    pub hosting: &'static str,
    /// How many there are.
    pub nodes: usize,
    /// Of all random choices.
    pub seed: u64,
    /// When it began, by this machine's clock, in UTC.
    pub at: Option<String>,
    /// How long it took.
    pub took_us: u64,
    /// How it was before the first fault.
    pub baseline: Option<Baseline>,
    /// What must hold before.
    pub steady_before: Vec<Ruled>,
    /// Its steps, as far as they were finished.
    pub steps: Vec<StepReport>,
    /// What must hold afterwards.
    pub steady_after: Vec<Ruled>,
    /// What its clients did.
    pub clients: ClientTotals,
    /// Whether one store could have answered all of it; `null` where that was not judged.
    pub linearizable: Option<bool>,
    /// How many forecasts came true.
    pub forecasts: ForecastScore,
    /// How far the rules of Raft were checked meanwhile; `null` where it did not begin.
    pub rules: Option<RulesChecked>,
    /// What somebody said before the first step; `null` where nobody was asked.
    pub guess: Option<GuessReport>,
    /// Whether monitoring noticed; `null` where the drill does not ask for it.
    pub alert: Option<AlertReport>,
    /// What happened.
    pub timeline: Vec<Moment>,
    /// Who led, from when on.
    pub leaders: Vec<LeaderChange>,
    /// What clients saw over time.
    pub load: LoadCurve,
    /// What to change.
    pub advice: Vec<Advice>,
    /// What else is worth a word.
    pub notes: Vec<String>,
    /// The file beside this one in which the cluster is seen at any moment of the drill; `null` where none was written.
    pub recording: Option<String>,
}

/// The clients before the first fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Baseline {
    /// Acknowledged writes a second.
    pub writes_per_second: u64,
    /// Median latency.
    pub p50_us: Option<u64>,
    /// 99th percentile.
    pub p99_us: Option<u64>,
}

/// One step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StepReport {
    /// What it is.
    pub note: String,
    /// The nodes that its faults are about.
    pub targets: Vec<String>,
    /// What it came to.
    pub verdict: DrillVerdict,
    /// Why, in one sentence.
    pub reason: String,
    /// Its faults, with the nodes that they hit.
    pub faults: Vec<String>,
    /// When they were in force.
    pub at_us: u64,
    /// How long.
    pub lasted_us: u64,
    /// Whether they really were.
    pub proof: Option<FaultProof>,
    /// What had to hold meanwhile.
    pub expect: Vec<Ruled>,
    /// What had to hold afterwards.
    pub after: Vec<Ruled>,
    /// The longest time without an acknowledged write, until the next step or the end of what was expected; `None` without clients.
    pub longest_outage_us: Option<u64>,
    /// Its parts, where another node became leader.
    pub outage: Option<Outage>,
    /// Terms that began.
    pub elections: u64,
    /// What was forecast of its faults, and what came of that; empty where the drill does not ask for it.
    pub forecasts: Vec<StepForecast>,
    /// The figures that the step asks for.
    pub figures: Vec<FigureRange>,
    /// How the cluster was at the worst moment, as `why` says it; `null`: writes went on.
    pub worst: Option<String>,
}

/// What a figure was while a fault was in force. Times are in microseconds, shares in millionths, sizes in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FigureRange {
    /// Its name, with the node where it is of one.
    pub figure: String,
    /// The lowest value.
    pub lowest: Option<Value>,
    /// The highest.
    pub highest: Option<Value>,
    /// The last.
    pub last: Option<Value>,
    /// The same for people.
    pub text: String,
}

/// What somebody said before the first step, and what came true of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GuessReport {
    /// What was asked.
    pub question: String,
    /// What was answered.
    pub answer: String,
    /// The parts of the answer that are conditions, as the first step showed them; nothing else can be judged.
    pub judged: Vec<Ruled>,
}

/// Whether monitoring noticed the first fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AlertReport {
    /// The command that was run again and again.
    pub run: String,
    /// How long it could take.
    pub within_us: u64,
    /// After which time it exited with an error code; `null`: it did not.
    pub after_us: Option<u64>,
    /// The first line that it wrote then.
    pub said: Option<String>,
}

/// Another leader, or another term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LeaderChange {
    /// Microseconds since the drill began.
    pub at_us: u64,
    /// The leader that a majority follows from then on; `null`: there is none.
    pub leader: Option<String>,
    /// The highest term.
    pub term: Option<u64>,
}

/// What was forecast of a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StepForecast {
    /// The fault.
    pub fault: String,
    /// What was expected, in a sentence.
    pub expected: String,
    /// `right`, `wrong` or `undecided`.
    pub judged: &'static str,
    /// What came of it, in a sentence.
    pub came: String,
}

/// How many forecasts of a drill came true.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ForecastScore {
    /// Those that did.
    pub right: usize,
    /// Those that did not.
    pub wrong: usize,
    /// Those of which nobody can say.
    pub undecided: usize,
}

impl ForecastScore {
    /// Of these steps.
    #[must_use]
    pub fn of(steps: &[StepReport]) -> Self {
        let count = |word: &str| steps.iter().flat_map(|step| &step.forecasts).filter(|one| one.judged == word).count();
        Self { right: count("right"), wrong: count("wrong"), undecided: count("undecided") }
    }
}

/// The rules of Raft, as far as the session could check them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RulesChecked {
    /// How often any of them was checked while the drill ran.
    pub checks: u64,
    /// Members whose reports were judged at the end …
    pub covered: usize,
    /// … of all.
    pub members: usize,
}

/// From a fault to the first write under a new leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Outage {
    /// Until a node campaigned.
    pub detect_us: u64,
    /// From then on until one had won.
    pub elect_us: u64,
    /// From then on until a client's write was acknowledged.
    pub first_commit_us: u64,
    /// How many terms it took.
    pub terms: u64,
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Moment {
    /// Microseconds since the drill began.
    pub at_us: u64,
    /// What happened, in a few words.
    pub text: String,
}

impl DrillReport {
    /// Of a drill that has not begun.
    #[must_use]
    pub fn blank(drill: &Drill, seed: u64) -> Self {
        Self {
            name: drill.name.clone(),
            verdict: DrillVerdict::Inconclusive,
            reason: String::new(),
            hypothesis: drill.hypothesis.clone(),
            why: drill.why.clone(),
            owner: drill.owner.clone(),
            severity: drill.severity,
            cluster: String::new(),
            hosting: "",
            nodes: 0,
            seed,
            at: None,
            took_us: 0,
            baseline: None,
            steady_before: Vec::new(),
            steps: Vec::new(),
            steady_after: Vec::new(),
            clients: ClientTotals::default(),
            linearizable: None,
            forecasts: ForecastScore::default(),
            rules: None,
            guess: None,
            alert: None,
            timeline: Vec::new(),
            leaders: Vec::new(),
            load: LoadCurve::default(),
            advice: Vec::new(),
            notes: Vec::new(),
            recording: None,
        }
    }

    /// Whether it says anything about the cluster.
    #[must_use]
    pub const fn has_result(&self) -> bool {
        !matches!(self.verdict, DrillVerdict::Inconclusive | DrillVerdict::Refused)
    }
}

impl SuiteReport {
    /// Of these drills.
    #[must_use]
    pub fn new(name: String, drills: Vec<DrillReport>) -> Self {
        let severities = |held: bool| {
            let counted = drills.iter().filter(|drill| drill.has_result());
            counted.filter(|drill| !held || drill.verdict == DrillVerdict::Held).map(|drill| drill.severity).sum()
        };
        let seed = if let [only] = drills.as_slice() { format!(" --seed {}", only.seed) } else { String::new() };
        Self {
            version: VERSION,
            program: env!("CARGO_PKG_VERSION"),
            verdict: drills.iter().map(|drill| drill.verdict).max().unwrap_or(DrillVerdict::Refused),
            score: severities(true),
            score_max: severities(false),
            command: format!("raft-tui drill run {}{seed}", crate::util::text::shell_path(&name)),
            name,
            drills,
            not_run: Vec::new(),
        }
    }

    /// The same where these drills were not run any more, because somebody ended it, or a drill ended badly.
    #[must_use]
    pub fn cut_short(mut self, not_run: Vec<String>) -> Self {
        if !not_run.is_empty() {
            self.verdict = self.verdict.max(DrillVerdict::Aborted);
        }
        Self { not_run, ..self }
    }
}

/// What to change, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Advice {
    /// The rule.
    pub rule: &'static str,
    /// What was measured.
    pub evidence: String,
    /// What to do.
    pub advice: String,
}
