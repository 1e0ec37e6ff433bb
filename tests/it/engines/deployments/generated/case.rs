//! Turns a seed into a case. The strengths here were fixed before any signal was tuned.

use std::fmt;

const ENGINES: [&str; 6] = ["etcd", "nats", "vault", "nomad", "consul", "native"];

/// A sequence of choices that depends only on its seed.
struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = xxhash_rust::xxh3::xxh3_64(&self.0.to_le_bytes());
        self.0 % limit
    }

    fn flip(&mut self) -> bool {
        self.below(2) == 1
    }

    fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.below(options.len() as u64) as usize]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Stall,
    Disk,
    SlowLink,
    LossyLink,
    Restarts,
    Overload,
    Growth,
}

#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub kind: Kind,
    is_strong: bool,
    pub is_intermittent: bool,
    pub is_on_leader: bool,
    /// Whether a bad link affects only the traffic between the members, and not the console's.
    pub spares_console: bool,
}

impl Fault {
    fn choose(dice: &mut Dice, is_on_leader: bool) -> Self {
        use Kind::{Disk, Growth, LossyLink, Overload, Restarts, SlowLink, Stall};
        let kind = dice.pick(&[Stall, Disk, SlowLink, LossyLink, Restarts, Overload, Growth]);
        Self { kind, is_strong: dice.flip(), is_intermittent: dice.flip(), is_on_leader, spares_console: dice.flip() }
    }

    pub const fn resource(self) -> &'static str {
        match self.kind {
            Kind::Stall | Kind::Restarts => "process",
            Kind::Disk => "disk",
            Kind::SlowLink | Kind::LossyLink => "network",
            Kind::Overload => "clients",
            Kind::Growth => "space",
        }
    }

    /// Whether the fault degrades a voter even if no client notices.
    pub fn degrades_voter(self, engine: &str) -> bool {
        match self.kind {
            Kind::Overload => false,
            // A node refuses new data as soon as its disk is small.
            Kind::Growth => engine == "native",
            _ => true,
        }
    }

    /// Returns the call to `faults.sh`.
    fn script(self, seed: u64) -> String {
        let member = if self.is_on_leader { "$L" } else { "$F" };
        let scope = if self.spares_console { "peers" } else { "all" };
        // Weak and strong, first steady and then intermittent.
        let choose =
            |values: [&'static str; 4]| values[2 * usize::from(self.is_intermittent) + usize::from(self.is_strong)];
        let link = |delay, loss| {
            format!("bad_link {member} {delay} {loss} {scope} {} 10 {seed}", choose(["10", "10", "4", "4"]))
        };
        match self.kind {
            Kind::Stall => format!("stall {member} {}", choose(["0.15 0.05", "0.3 0.03", "1 7", "3 9"])),
            Kind::Disk => {
                format!("slow_disk {member} {}", choose(["120ms 999 0", "400ms 999 0", "1500ms 3 7", "9s 3 9"]))
            }
            Kind::SlowLink => link(choose(["200", "500", "200", "500"]), "0"),
            Kind::LossyLink => link("0", choose(["10", "30", "30", "60"])),
            Kind::Restarts => format!("restarts {member} {}", choose(["20", "10", "8 30 17", "4 16 9"])),
            Kind::Overload => format!("overload {member} {}", choose(["4 999 0", "16 999 0", "4 5 5", "16 5 5"])),
            Kind::Growth => format!("growth {member} {}", choose(["0.15", "0.03", "0.15", "0.03"])),
        }
    }
}

pub struct Case {
    pub seed: u64,
    pub engine: &'static str,
    /// A healthy case has none.
    pub faults: Vec<Fault>,
    /// What a healthy cluster has to put up with, as calls to `faults.sh`.
    pub disturbances: Vec<&'static str>,
    /// When the operator asks, in seconds after the faults began.
    pub asked_after: u64,
}

impl Case {
    pub fn faulty(seed: u64) -> Self {
        let dice = &mut Dice(seed);
        let is_on_leader = dice.flip();
        let mut faults = vec![Fault::choose(dice, is_on_leader)];
        if dice.below(6) == 0 {
            faults.push(Fault::choose(dice, !is_on_leader));
        }
        let engine = ENGINES[seed as usize % ENGINES.len()];
        Self { seed, engine, faults, disturbances: Vec::new(), asked_after: 55 + dice.below(20) }
    }

    pub fn healthy(seed: u64) -> Self {
        let dice = &mut Dice(!seed);
        let disturbances = vec![
            dice.pick(&["", "step_down", "rolling_restart", "restart_one", "found_again"]),
            dice.pick(&["", "clients fill $L 0 0.1", "clients churn $G", "steady_load"]),
            dice.pick(&["", "busy_host", "bad_link $F 60 0 all 1 1 0", "bad_link $L 40 0 all 1 1 0"]),
            dice.pick(&["", "clients careless $L"]),
        ];
        Self { seed, engine: ENGINES[seed as usize % ENGINES.len()], faults: Vec::new(), disturbances, asked_after: 0 }
    }

    /// Parses what [`Self::name`] returns.
    pub fn named(name: &str) -> Self {
        let (rest, seed) = name.rsplit_once('-').expect("the name should end with a seed");
        let seed = seed.parse().expect("the seed should be a number");
        if rest.ends_with("healthy") { Self::healthy(seed) } else { Self::faulty(seed) }
    }

    /// Returns `ENGINE/DEPLOYMENT/CASE`.
    pub fn name(&self) -> String {
        let deployment = if self.engine == "consul" { "exposed" } else { "default" };
        format!(
            "{}/{deployment}/{}-{}",
            self.engine,
            if self.faults.is_empty() { "healthy" } else { "faulty" },
            self.seed
        )
    }

    /// Returns the settings without which a fault would have no effect.
    pub fn setup(&self) -> String {
        let settings = self.faults.iter().map(|fault| match (self.engine, fault.kind) {
            ("nats", Kind::Disk) => "remember JETSTREAM 'sync_interval: always'",
            ("nats", Kind::Growth) => "remember LIMIT 20MB",
            ("etcd", Kind::Growth) => "remember EXTRA --quota-backend-bytes=20000000",
            _ => "",
        });
        settings.collect::<Vec<_>>().join("\n")
    }

    /// Returns the scripts that start the faults. An overload stores its data before anything fails.
    pub fn fault_scripts(&self) -> Vec<String> {
        let mut faults = self.faults.clone();
        faults.sort_by_key(|fault| fault.kind != Kind::Overload);
        faults.iter().map(|fault| fault.script(self.seed)).collect()
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let disturbances = self.disturbances.iter().filter(|it| !it.is_empty()).map(|it| (*it).to_owned());
        write!(
            f,
            "{}: {}",
            self.name(),
            self.fault_scripts().into_iter().chain(disturbances).collect::<Vec<_>>().join("; ")
        )
    }
}
