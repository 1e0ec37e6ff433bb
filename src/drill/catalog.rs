//! The drills that come with the program, and suites of them. PURE.
//!
//! Kept true: each is a file as a user would write it.
//! Not here: what files can say (`file.rs`).

/// Name and text of every drill.
pub const DRILLS: &[(&str, &str)] = &[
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

/// Several drills under one name.
#[derive(Clone, Copy, Debug)]
pub struct Suite {
    /// Its name.
    pub name: &'static str,
    /// What it is for.
    pub about: &'static str,
    /// Names of drills, in their order.
    pub drills: &'static [&'static str],
    /// Each step waits for Enter, so that people can say first what will happen.
    pub pauses: bool,
}

/// All suites.
pub const SUITES: &[Suite] = &[
    Suite {
        name: "quick",
        about: "five drills that every cluster should pass, in a minute",
        drills: &["kill-leader", "kill-follower", "isolate-leader", "isolate-follower", "one-way-link"],
        pauses: false,
    },
    Suite {
        name: "resilience",
        about: "all drills; needs --simulated or --processes",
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
        about: "six drills that show how Raft works; each step waits for Enter so you can predict the result",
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

/// The text of a drill.
#[must_use]
pub fn text(name: &str) -> Option<&'static str> {
    DRILLS.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

/// A suite.
#[must_use]
pub fn suite(name: &str) -> Option<&'static Suite> {
    SUITES.iter().find(|suite| suite.name == name)
}
