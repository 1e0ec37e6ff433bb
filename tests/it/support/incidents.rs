//! A seeded schedule of faults from outside a cluster, and its comparison with what `watch` printed.

use std::collections::BTreeMap;
use std::ops::Range;

use raft_tui::raft::rng::Rng;
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The process is killed, and started again at the end.
    Kill,
    Freeze,
    /// A firewall drops the member's traffic with its peers.
    Firewall,
    /// A firewall drops the console's traffic with the member.
    Hide,
    /// A firewall drops all traffic of the console.
    Blind,
}

/// A fault of the member with this position. Times are in seconds.
#[derive(Clone, Debug)]
pub struct Fault {
    pub kind: Kind,
    pub member: usize,
    pub time: Range<f64>,
}

impl Fault {
    fn overlaps(&self, other: &Self) -> bool {
        self.time.start < other.time.end && other.time.start < self.time.end
    }

    const fn is_on_console_link(&self) -> bool {
        matches!(self.kind, Kind::Hide | Kind::Blind)
    }
}

/// Returns one or two faults, the first of which begins at zero. `timeout` is the election timeout.
pub fn episode(rng: &mut Rng, members: usize, timeout: f64) -> Vec<Fault> {
    const KINDS: [Kind; 8] =
        [Kind::Kill, Kind::Kill, Kind::Freeze, Kind::Freeze, Kind::Firewall, Kind::Firewall, Kind::Hide, Kind::Blind];
    let draw = |rng: &mut Rng, start: f64| {
        let kind = KINDS[rng.below(8) as usize];
        // A supervisor starts a process again at once. The other faults last for four timeouts or more.
        let is_quick = kind == Kind::Kill && rng.chance(1, 4);
        let length = if is_quick { 0.1 } else { 4.0 * timeout + (rng.below(40) * rng.below(40)) as f64 / 100.0 };
        Fault { kind, member: rng.below(members as u64) as usize, time: start..start + length }
    };
    let mut faults = vec![draw(rng, 0.0)];
    if rng.chance(1, 2) {
        let start = faults[0].time.end * rng.below(100) as f64 / 100.0;
        let second = draw(rng, start);
        // A process cannot be killed or frozen twice, and one rule cannot be added twice.
        let stops = |fault: &Fault| matches!(fault.kind, Kind::Kill | Kind::Freeze);
        let is_repeat = second.kind == faults[0].kind || (stops(&second) && stops(&faults[0]));
        if !is_repeat || (second.member != faults[0].member && second.kind != Kind::Blind) {
            faults.push(second);
        }
    }
    faults
}

/// A moment at which the fault with this position begins or ends.
pub struct Step {
    pub at: f64,
    pub fault: usize,
    pub begins: bool,
}

/// Returns the beginnings and ends of the faults in order.
pub fn steps(faults: &[Fault]) -> Vec<Step> {
    let mut steps = Vec::new();
    for (fault, Fault { time, .. }) in faults.iter().enumerate() {
        steps.push(Step { at: time.start, fault, begins: true });
        steps.push(Step { at: time.end, fault, begins: false });
    }
    steps.sort_by(|one, other| one.at.total_cmp(&other.at));
    steps
}

/// A line in which `watch` says that something begins or ends.
#[derive(Debug)]
pub struct Line {
    pub at: f64,
    pub node: Option<String>,
    pub kind: String,
    pub text: String,
    pub is_end: bool,
}

impl Line {
    /// Reads a line of `watch -o jsonl`, whose times count from `origin`. Other events give `None`.
    pub fn of(json: &Value, origin: f64) -> Option<Self> {
        let what = json["what"].as_str()?;
        let is_run_state = ["unreachable", "running", "crashed", "halted", "paused"].contains(&what);
        let is_outage = what.starts_with("outage");
        if !is_run_state && !is_outage && json["finding"].is_null() {
            return None;
        }
        Some(Self {
            at: origin + json["at_us"].as_f64()? / 1e6,
            node: json["node"].as_str().map(str::to_owned),
            kind: if is_outage { "writes-stalled" } else { json["finding"]["kind"].as_str().unwrap_or(what) }
                .to_owned(),
            text: json["text"].as_str()?.to_owned(),
            is_end: is_outage || what == "running" || json["finding"]["lasted_us"].is_u64(),
        })
    }

    /// Whether the line says only that this console cannot see something.
    fn is_about_sight(&self) -> bool {
        ["only-here", "writes-unknown"].contains(&self.kind.as_str())
    }

    /// Whether the length that the text states fits one of `seconds`.
    fn states_length(&self, seconds: f64, tolerance: f64) -> bool {
        let Some((_, rest)) = self.text.rsplit_once(" after ") else { return false };
        let mut number = rest.trim_start_matches(|c: char| !c.is_ascii_digit()).split([' ', ',', ';']);
        let stated = number.next().and_then(|it| it.strip_suffix('s')).and_then(|it| it.parse::<f64>().ok());
        stated.is_some_and(|stated| {
            // From ten seconds on, the text has whole seconds.
            let tolerance = tolerance + if stated < 10.0 { 0.0 } else { 1.0 };
            (stated <= seconds + tolerance || rest.starts_with("at most"))
                && (stated >= seconds - tolerance || rest.starts_with("at least"))
        })
    }
}

/// The most failures that a test prints.
const SHOWN_MAX: usize = 30;

/// Counts the checks, and keeps a description of each that has failed.
#[derive(Default)]
pub struct Tally {
    /// For each check, how often it was made and how often it has failed.
    counts: BTreeMap<&'static str, (usize, usize)>,
    failures: Vec<String>,
}

impl Tally {
    pub fn check(&mut self, name: &'static str, holds: bool, context: impl FnOnce() -> String) {
        let (made, failed) = self.counts.entry(name).or_default();
        *made += 1;
        if !holds {
            *failed += 1;
            self.failures.push(format!("{name}: {}", context()));
        }
    }

    /// Prints the counts, and fails if any check has.
    #[allow(clippy::print_stdout, reason = "the counts are the result of a sweep")]
    pub fn conclude(&self) {
        for (name, (made, failed)) in &self.counts {
            println!("{failed:5} of {made:5} fail: {name}");
        }
        assert!(!self.counts.is_empty());
        assert!(self.failures.is_empty(), "{}", self.failures[..self.failures.len().min(SHOWN_MAX)].join("\n\n"));
    }
}

/// The faults of one episode, and all lines from its beginning until the cluster was calm again.
pub struct Episode<'a> {
    pub label: String,
    pub names: &'a [String],
    pub faults: &'a [Fault],
    pub lines: &'a [Line],
    /// By how many seconds a stated time may be wrong.
    pub tolerance: f64,
}

impl Episode<'_> {
    pub fn compare(&self, tally: &mut Tally) {
        let context = || {
            let lines: Vec<_> =
                self.lines.iter().map(|it| format!("  {:.2} [{}] {}", it.at, it.kind, it.text)).collect();
            format!("{}: {:.2?}\n{}", self.label, self.faults, lines.join("\n"))
        };
        for fault in self.faults.iter().filter(|fault| !fault.is_on_console_link()) {
            self.compare_fault(fault, &mut |name, holds| tally.check(name, holds, context));
        }
        for line in self.lines {
            tally.check("no other fault is recorded", self.has_cause(line), context);
        }
        for name in self.names {
            let last = self.lines.iter().rfind(|line| line.node.as_ref() == Some(name));
            if let Some(last) = last.filter(|line| line.kind != "restarts") {
                tally.check("the last word on a healthy member is an end", last.is_end, context);
            }
        }
    }

    fn compare_fault(&self, fault: &Fault, check: &mut dyn FnMut(&'static str, bool)) {
        let Range { start, end } = fault.time;
        let is_near = |line: &Line, at: f64| (line.at - at).abs() <= self.tolerance;
        let is_own = |line: &&Line| line.node.as_ref() == Some(&self.names[fault.member]);
        let own = || self.lines.iter().filter(is_own).filter(|line| !line.is_about_sight() && line.kind != "restarts");
        if fault.kind == Kind::Kill {
            let restart = own().find(|line| line.text.contains("restart"));
            check("a restart is called a restart", restart.is_some());
            check("a restart has its time", restart.is_some_and(|line| is_near(line, end)));
        }

        let other = self.faults.iter().find(|other| other.time != fault.time && other.overlaps(fault));
        if other.is_some_and(|other| other.kind == Kind::Blind) {
            // Whatever is said about it must still be true.
            for line in own().filter(|line| line.is_end) {
                check("the stated length is right, or a bound", line.states_length(end - start, self.tolerance));
            }
            return;
        }
        if end - start < 1.0 || self.is_hidden_by_lost_majority(fault) {
            return;
        }
        if other.is_some_and(|other| other.member == fault.member) {
            return check("overlapping faults of a member are recorded", own().count() > 0);
        }

        let (ends, beginnings): (Vec<_>, Vec<_>) = own().partition(|line| line.is_end);
        check("a fault has one line at each end", beginnings.len() == 1 && ends.len() == 1);
        let is_bound = |words: &str| ends.iter().any(|line| line.text.contains(words));
        let begins_in_time = |line: &&Line| is_near(line, start) || (is_bound("at least") && line.at > start);
        let ends_in_time = |line: &&Line| is_near(line, end) || (is_bound("at least") && line.at < end);
        check("the beginning has its time, or a bound", beginnings.first().is_some_and(begins_in_time));
        check("the end has its time, or a bound", ends.last().is_some_and(ends_in_time));
        let is_right = |line: &&Line| line.states_length(end - start, self.tolerance);
        check("the stated length is right, or a bound", !ends.is_empty() && ends.iter().all(is_right));
    }

    /// Without a majority there is no leader, and nothing shows on which side of a firewall it stands.
    fn is_hidden_by_lost_majority(&self, fault: &Fault) -> bool {
        let mut members: Vec<_> =
            self.faults.iter().filter(|it| !it.is_on_console_link()).map(|it| it.member).collect();
        members.dedup();
        fault.kind == Kind::Firewall && 2 * members.len() > self.names.len()
    }

    fn has_cause(&self, line: &Line) -> bool {
        let real = || self.faults.iter().filter(|fault| !fault.is_on_console_link());
        let is_subject = |fault: &Fault| line.node.as_ref() == Some(&self.names[fault.member]);
        match line.kind.as_str() {
            "only-here" => {
                self.faults.iter().any(|it| it.kind == Kind::Blind || (it.kind == Kind::Hide && is_subject(it)))
            }
            // A console that sees too few members does not know about writes either.
            "writes-unknown" => self.faults.len() > 1 || self.faults[0].kind == Kind::Blind,
            "writes-stalled" | "writes-slow" | "elections" => real().next().is_some(),
            "restarts" => real().any(|fault| fault.kind == Kind::Kill && is_subject(fault)),
            "link-down" | "silent" if real().any(|fault| self.is_hidden_by_lost_majority(fault)) => true,
            _ => real().any(is_subject),
        }
    }
}
