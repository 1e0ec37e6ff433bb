//! Runs the experiments of `tests/deployments/maintenance.sh` on real servers.

use super::sandbox::{self, must};

/// In a child, runs the function that its name gives: `ENGINE/DEPLOYMENT/FUNCTION[/ARGUMENT…]`.
/// Returns whether this process is a child.
fn run_as_child() -> bool {
    let Some(name) = sandbox::name() else { return false };
    let call: Vec<_> = name.split('/').skip(2).collect();
    println!("{}", must(&format!(". \"$TABLES/maintenance.sh\"; {}", call.join(" "))));
    true
}

#[test]
#[ignore = "needs nats-server and namespaces"]
fn forecast_judges_every_stream_of_a_nats_server() {
    if !run_as_child() {
        let failed = sandbox::run_all(&["nats/default/streams_with_few_replicas".to_owned()], |_, _| {});
        assert_eq!(failed.unwrap_or_default(), [""; 0]);
    }
}

mod nightly {
    use std::collections::BTreeMap;
    use std::env;
    use std::sync::Mutex;

    use raft_tui::util::sync::lock;

    use super::*;

    const CLUSTERS: [&str; 6] =
        ["etcd/default", "nats/default", "vault/default", "nomad/default", "consul/exposed", "native/default"];

    const FAULTS: [&str; 7] =
        ["none", "killed", "frozen", "isolated", "followers-apart", "apart-from-leader", "stalled-disk"];

    /// Keeps the names that contain one of the filters in `$ROWS`.
    fn selected(mut names: Vec<String>) -> Vec<String> {
        let filters = env::var("ROWS").unwrap_or_default();
        names.retain(|name| filters.split(',').any(|filter| name.contains(filter)));
        assert!(!names.is_empty(), "no row matches {filters}");
        names
    }

    /// What one experiment has shown.
    struct Outcome {
        gate_allows: bool,
        vendor_allows: bool,
        writes_go_on: bool,
        names_assumption: bool,
        names_election: bool,
    }

    impl Outcome {
        fn read(output: &str) -> Option<Self> {
            let words: Vec<_> = output.lines().find_map(|line| line.strip_prefix("RESULT "))?.split(' ').collect();
            let [gate, vendor, writes, assumptions, elections] = words[..] else { return None };
            Some(Self {
                gate_allows: gate == "0",
                vendor_allows: vendor == "yes",
                writes_go_on: writes == "yes",
                names_assumption: assumptions != "0",
                names_election: elections != "0",
            })
        }
    }

    #[derive(Debug, Default)]
    struct Mistakes {
        wrong_yes: usize,
        needless_no: usize,
    }

    impl Mistakes {
        fn add(&mut self, allows: bool, writes_go_on: bool) {
            self.wrong_yes += usize::from(allows && !writes_go_on);
            self.needless_no += usize::from(!allows && writes_go_on);
        }
    }

    /// A row of the guide's table.
    #[derive(Debug, Default)]
    struct Score {
        situations: usize,
        outages: usize,
        gate: Mistakes,
        vendor: Mistakes,
    }

    #[test]
    #[ignore = "needs all servers, and takes long"]
    fn forecast_allows_no_stop_that_costs_the_writes() {
        if run_as_child() {
            return;
        }
        let mut names = Vec::new();
        for cluster in CLUSTERS {
            let sealed = if cluster.starts_with("vault") { Some("sealed") } else { None };
            for fault in FAULTS.into_iter().chain(sealed) {
                names.extend(["L", "F", "G"].map(|role| format!("{cluster}/try_stop/{fault}/{role}")));
            }
        }
        let outcomes = Mutex::new(BTreeMap::new());
        let failed = sandbox::run_all(&selected(names), |name, output| {
            lock(&outcomes).extend(Outcome::read(output).map(|outcome| (name.to_owned(), outcome)));
        });

        let mut wrong = failed.unwrap_or_default();
        let mut scores = BTreeMap::<_, Score>::new();
        for (name, outcome) in lock(&outcomes).iter() {
            let engine = name.split('/').next().unwrap_or_default();
            let score = scores.entry(engine.to_owned()).or_default();
            score.situations += 1;
            score.outages += usize::from(!outcome.writes_go_on);
            score.gate.add(outcome.gate_allows, outcome.writes_go_on);
            score.vendor.add(outcome.vendor_allows, outcome.writes_go_on);

            // Only etcd and our nodes show the link between two followers.
            let is_hidden = name.ends_with("followers-apart/L") && !["etcd", "native"].contains(&engine);
            // NATS acknowledges writes without a sync, so only an election finds out that a disk has stalled.
            let is_unsynced = engine == "nats" && name.contains("/stalled-disk/");
            let is_excused = (is_hidden && outcome.names_assumption) || (is_unsynced && outcome.names_election);
            let is_wrong_yes = outcome.gate_allows && !outcome.writes_go_on && !is_excused;
            if is_wrong_yes || (name.contains("/none/") && !outcome.gate_allows) {
                wrong.push(name.clone());
            }
        }
        for (engine, score) in scores {
            println!("{engine}: {score:?}");
        }
        assert!(wrong.is_empty(), "ROWS={}", wrong.join(","));
    }

    #[test]
    #[ignore = "needs all servers, the last release and Ansible, and takes long"]
    fn loop_of_the_guide_restarts_real_clusters_safely() {
        if run_as_child() {
            return;
        }
        let mut names = Vec::from(OTHER_RUNS.map(str::to_owned));
        for cluster in CLUSTERS {
            let runs = ["loop", "loop_that_sleeps", "broken_release", "firewall_halfway"];
            names.extend(runs.map(|run| format!("{cluster}/{run}")));
        }
        let failed = sandbox::run_all(&selected(names), |_, _| {}).unwrap_or_default();
        assert!(failed.is_empty(), "ROWS={}", failed.join(","));
    }

    const OTHER_RUNS: [&str; 8] = [
        "etcd/default/upgrade",
        "native/default/upgrade",
        "etcd/default/member_is_down",
        "native/default/member_is_down",
        "etcd/default/playbook",
        "nats/five/broken_release",
        "consul/default/one_member_in_reach",
        "consul/default/loop",
    ];
}
