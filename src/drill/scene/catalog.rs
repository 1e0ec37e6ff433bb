//! The built-in scenes, which form an introduction to Raft. Each is an ordinary scene file.

/// The name and TOML source of each built-in scene, in presentation order.
pub(crate) const SCENES: &[(&str, &str)] = &[
    ("elect", include_str!("catalog/elect.toml")),
    ("lose-leader", include_str!("catalog/lose-leader.toml")),
    ("split-vote", include_str!("catalog/split-vote.toml")),
    ("replicate", include_str!("catalog/replicate.toml")),
    ("partition", include_str!("catalog/partition.toml")),
    ("heal", include_str!("catalog/heal.toml")),
    ("figure-8", include_str!("catalog/figure-8.toml")),
    ("snapshot", include_str!("catalog/snapshot.toml")),
    ("members", include_str!("catalog/members.toml")),
];

/// Returns the TOML source of a built-in scene.
pub(crate) fn text(name: &str) -> Option<&'static str> {
    SCENES.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

/// Returns all built-in scenes.
pub(crate) fn built_in() -> Vec<super::Scene> {
    SCENES.iter().map(|(_, text)| super::file::parse(text).expect("a built-in scene is valid")).collect()
}

/// Returns whether `scene` is a built-in one whose captions count five nodes.
pub(super) fn counts_its_nodes(scene: &super::Scene) -> bool {
    scene.min_nodes == 5 && built_in().contains(scene)
}
