//! The partition editor, which assigns nodes to groups and shows which groups keep a majority.
//!
//! The cluster is unchanged until the draft is applied.

use ratatui::layout::{Position, Rect};

use super::elements;
use crate::model::ClusterView;
use crate::raft::NodeId;

/// The number of groups, which are named a to f.
pub const GROUPS: usize = 6;

/// The side of a partition to which a node is assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The group with this zero-based index.
    Group(usize),
    /// Cut off from all other nodes.
    Alone,
}

/// A predefined partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// The leader is in the smaller group, and loses its majority.
    LeaderInMinority,
    /// The leader is in the larger group, and keeps its majority.
    LeaderInMajority,
    /// The leader is cut off from all other nodes.
    LeaderAlone,
    /// Three groups of nearly equal size.
    ThreeWay,
}

impl Preset {
    /// All presets, in the order in which the editor cycles through them.
    pub const ALL: [Self; 4] = [Self::LeaderInMinority, Self::LeaderInMajority, Self::LeaderAlone, Self::ThreeWay];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::LeaderInMinority => "leader in the minority",
            Self::LeaderInMajority => "leader in the majority",
            Self::LeaderAlone => "leader alone",
            Self::ThreeWay => "three groups",
        }
    }
}

/// The voting strength of one side of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Strength {
    pub members: usize,
    /// The number of members that are running and not quarantined.
    pub able: usize,
    /// The size of a majority of the whole cluster.
    pub quorum: usize,
    /// Whether the group contains the current leader.
    pub leads: bool,
}

impl Strength {
    /// Returns whether the group can elect a leader and commit.
    #[must_use]
    pub const fn has_quorum(self) -> bool {
        self.able >= self.quorum
    }
}

/// A partition that is being edited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    /// Each member and its side, sorted by id.
    pub places: Vec<(NodeId, Side)>,
    /// The index of the selected node.
    pub cursor: usize,
    /// The index of the member that the mouse is dragging.
    pub dragged: Option<usize>,
    /// The most recently applied preset.
    pub preset: Option<Preset>,
    /// The reason why the draft could not be applied.
    pub complaint: Option<&'static str>,
}

impl Draft {
    /// Creates a draft of the current partition. Nodes that are connected, even indirectly, share a
    /// group.
    #[must_use]
    pub fn of(view: &ClusterView) -> Self {
        let ids: Vec<NodeId> = view.nodes.iter().map(|node| node.id).collect();
        let cut = |from, to| view.is_cut(from, to);
        let mut group: Vec<Option<usize>> = vec![None; ids.len()];
        let mut groups = 0;
        for start in 0..ids.len() {
            if group[start].is_some() {
                continue;
            }
            let mut open = vec![start];
            while let Some(at) = open.pop() {
                if group[at].is_some() {
                    continue;
                }
                group[at] = Some(groups);
                open.extend((0..ids.len()).filter(|&to| group[to].is_none() && !cut(ids[at], ids[to])));
            }
            groups += 1;
        }
        let side = |group: Option<usize>| group.filter(|&group| group < GROUPS).map_or(Side::Alone, Side::Group);
        let places = ids.into_iter().zip(group.into_iter().map(side)).collect();
        Self { places, cursor: 0, dragged: None, preset: None, complaint: None }
    }

    /// Puts all nodes into one group.
    pub fn clear(&mut self) {
        for (_, side) in &mut self.places {
            *side = Side::Group(0);
        }
        self.preset = None;
    }

    /// Applies the next preset in the cycle.
    pub fn next_preset(&mut self, view: &ClusterView) {
        let next =
            self.preset.and_then(|preset| Preset::ALL.iter().position(|one| *one == preset)).map_or(0, |at| at + 1);
        let preset = Preset::ALL[next % Preset::ALL.len()];
        let leader = view.leader().map(|leader| leader.id).or_else(|| self.places.first().map(|(id, _)| *id));
        let (small, count) = ((self.places.len().saturating_sub(1)) / 2, self.places.len());
        let leader_at = self.places.iter().position(|(id, _)| Some(*id) == leader).unwrap_or(0);
        for (at, (id, side)) in self.places.iter_mut().enumerate() {
            let leads = Some(*id) == leader;
            // Neighbors stay together, so that one wall in the diagram divides the groups.
            let place = (leader_at + count - at - 1) % count;
            *side = Side::Group(match preset {
                Preset::LeaderInMinority => usize::from(!leads && place + 1 >= small.max(1)),
                Preset::LeaderInMajority => usize::from(leads || place >= small),
                Preset::LeaderAlone => usize::from(!leads),
                Preset::ThreeWay => at * 3 / count.max(1),
            });
        }
        self.preset = Some(preset);
    }

    /// Members of a side, by id.
    #[must_use]
    pub fn members(&self, wanted: Side) -> Vec<NodeId> {
        self.places.iter().filter(|(_, side)| *side == wanted).map(|(id, _)| *id).collect()
    }

    /// Returns the non-empty sides and their members. Each isolated node is a side of its own.
    #[must_use]
    pub fn sides(&self) -> Vec<(Side, Vec<NodeId>)> {
        let groups = (0..GROUPS).map(Side::Group).map(|side| (side, self.members(side)));
        let alone = self.members(Side::Alone).into_iter().map(|id| (Side::Alone, vec![id]));
        groups.filter(|(_, members)| !members.is_empty()).chain(alone).collect()
    }

    /// Returns the non-empty groups for a partition operation. Nodes in no group are isolated.
    #[must_use]
    pub fn groups(&self) -> Vec<Vec<NodeId>> {
        (0..GROUPS).map(|group| self.members(Side::Group(group))).filter(|members| !members.is_empty()).collect()
    }

    /// Returns whether the draft cuts any link.
    #[must_use]
    pub fn cuts(&self) -> bool {
        let first = self.places.first().map(|(_, side)| *side);
        self.places.iter().any(|(_, side)| *side == Side::Alone && self.places.len() > 1 || Some(*side) != first)
    }

    /// Returns the voting strength of `members` when cut off from the other nodes.
    #[must_use]
    pub fn strength(members: &[NodeId], view: &ClusterView) -> Strength {
        let able = |id: &&NodeId| view.node(**id).is_some_and(|node| node.is_running() && !node.is_quarantined());
        Strength {
            members: members.len(),
            able: members.iter().filter(able).count(),
            quorum: view.quorum(),
            leads: view.leader().is_some_and(|leader| members.contains(&leader.id)),
        }
    }
}

/// The geometry of the partition editor, shared by drawing and mouse handling.
#[derive(Clone, Copy, Debug)]
pub struct EditorLayout {
    /// The editor's area, including its frame.
    pub place: Rect,
    /// The width of a node's selection marker, name and role.
    pub label: u16,
    /// The index of the first visible node.
    pub first: usize,
    pub rows: usize,
}

impl EditorLayout {
    /// The width of a group's column.
    pub const GROUP: u16 = 4;

    /// Lays out the editor within `body`. `names` is the width of the longest node name.
    #[must_use]
    pub fn new(draft: &Draft, body: Rect, names: u16) -> Self {
        let count = u16::try_from(draft.places.len()).unwrap_or(u16::MAX);
        let below = u16::try_from(draft.sides().len()).unwrap_or(0) + 4;
        // Center the editor as if there were two sides, and let it grow downward, so that rows do
        // not move under the mouse.
        let usual = elements::middle(body, 84, count.saturating_add(9));
        let place = Rect { height: count.saturating_add(below + 3), ..usual }.clamp(body);
        let rows = usize::from(place.height.saturating_sub(below + 2).max(1)).min(draft.places.len());
        Self { place, label: 2 + names + 1 + 15, first: (draft.cursor + 1).saturating_sub(rows.max(1)), rows }
    }

    /// Returns the index of the node at a screen position.
    #[must_use]
    pub fn node_at(&self, x: u16, y: u16) -> Option<usize> {
        let row = usize::from(y.checked_sub(self.place.y + 2)?);
        (self.place.contains(Position { x, y }) && row < self.rows).then_some(self.first + row)
    }

    /// Returns the side whose column contains `x`.
    #[must_use]
    pub fn side_at(&self, x: u16) -> Option<Side> {
        match usize::from(x.checked_sub(self.place.x + 1 + self.label)? / Self::GROUP) {
            group if group < GROUPS => Some(Side::Group(group)),
            column => (column < GROUPS + 2).then_some(Side::Alone),
        }
    }
}
