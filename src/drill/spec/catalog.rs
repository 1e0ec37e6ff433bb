//! The built-in drills and suites. Each drill is an ordinary drill file.

/// The name and TOML source of each built-in drill.
pub(crate) const DRILLS: &[(&str, &str)] = &[
    ("kill-leader", include_str!("catalog/kill-leader.toml")),
    ("kill-follower", include_str!("catalog/kill-follower.toml")),
    ("freeze-leader", include_str!("catalog/freeze-leader.toml")),
    ("isolate-leader", include_str!("catalog/isolate-leader.toml")),
    ("isolate-follower", include_str!("catalog/isolate-follower.toml")),
    ("cut-one-follower", include_str!("catalog/cut-one-follower.toml")),
    ("one-way-link", include_str!("catalog/one-way-link.toml")),
    ("lose-majority", include_str!("catalog/lose-majority.toml")),
    ("minority-writes", include_str!("catalog/minority-writes.toml")),
    ("bridge", include_str!("catalog/bridge.toml")),
    ("ring", include_str!("catalog/ring.toml")),
    ("far-leader", include_str!("catalog/far-leader.toml")),
    ("bad-network", include_str!("catalog/bad-network.toml")),
    ("slow-disk", include_str!("catalog/slow-disk.toml")),
    ("full-disk", include_str!("catalog/full-disk.toml")),
    ("flipped-byte", include_str!("catalog/flipped-byte.toml")),
    ("wrong-clocks", include_str!("catalog/wrong-clocks.toml")),
    ("replace-member", include_str!("catalog/replace-member.toml")),
    ("rolling-restart", include_str!("catalog/rolling-restart.toml")),
    ("overload", include_str!("catalog/overload.toml")),
];

/// A named list of drills.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Suite {
    pub name: &'static str,
    /// The description shown in the list of suites.
    pub description: &'static str,
    /// The names of the drills, in the order in which they run.
    pub drills: &'static [&'static str],
    /// Whether each step waits for Enter, so that the user can predict the result.
    pub pauses: bool,
}

/// The suite that leaves out the drills for which a context has no hook.
pub(crate) const HOOKS_SUITE: &str = "hooks";

/// The built-in suites.
pub(crate) const SUITES: &[Suite] = &[
    Suite {
        name: "quick",
        description: "five drills that every cluster should pass, in a minute",
        drills: &["kill-leader", "kill-follower", "isolate-leader", "isolate-follower", "one-way-link"],
        pauses: false,
    },
    Suite {
        name: HOOKS_SUITE,
        description: "crash, freeze and isolate members of a running cluster, as far as its context has hooks",
        drills: &["kill-follower", "kill-leader", "freeze-leader", "isolate-follower", "isolate-leader"],
        pauses: false,
    },
    Suite {
        name: "resilience",
        description: "all drills; three of them need --simulated or --processes",
        drills: &[
            "kill-leader",
            "kill-follower",
            "freeze-leader",
            "isolate-leader",
            "isolate-follower",
            "cut-one-follower",
            "one-way-link",
            "lose-majority",
            "minority-writes",
            "bridge",
            "ring",
            "far-leader",
            "bad-network",
            "slow-disk",
            "full-disk",
            "flipped-byte",
            "wrong-clocks",
            "replace-member",
            "rolling-restart",
            "overload",
        ],
        pauses: false,
    },
    Suite {
        name: "teach",
        description: "six drills that show how Raft works; each step waits for Enter so you can predict the result",
        drills: &[
            "kill-leader",
            "isolate-leader",
            "isolate-follower",
            "lose-majority",
            "minority-writes",
            "one-way-link",
        ],
        pauses: true,
    },
];

/// Returns the TOML source of a built-in drill.
pub(crate) fn text(name: &str) -> Option<&'static str> {
    DRILLS.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

/// Looks up a built-in suite by name.
pub(crate) fn suite(name: &str) -> Option<&'static Suite> {
    SUITES.iter().find(|suite| suite.name == name)
}

/// Returns what a built-in drill can still show if probes take the place of its clients.
pub(crate) fn hypothesis_without_clients(name: &str) -> Option<&'static str> {
    match name {
        "kill-follower" | "isolate-follower" => {
            Some("the application works without a follower, which catches up afterwards")
        }
        "kill-leader" | "freeze-leader" | "isolate-leader" => {
            Some("a new leader is elected, the application works again, and the old leader catches up afterwards")
        }
        _ => None,
    }
}
