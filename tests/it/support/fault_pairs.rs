//! Enumerates the faults that a cluster can have, alone and in pairs. Member 1 leads at first.

use std::collections::BTreeSet;

use raft_tui::raft::rng::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Kill(u64),
    Freeze(u64),
    Isolate(u64),
    StallDisk(u64),
    /// The console's own link to the member fails.
    Hide(u64),
    /// The link fails from the first member to the second.
    OneWay(u64, u64),
    /// The link fails in both directions. The lower number comes first.
    Cut(u64, u64),
}

impl Fault {
    pub fn all(members: u64) -> Vec<Self> {
        let mut all = Vec::new();
        for one in 1..=members {
            all.extend([Self::Kill, Self::Freeze, Self::Isolate, Self::StallDisk, Self::Hide].map(|fault| fault(one)));
            for other in one + 1..=members {
                all.extend([Self::OneWay(one, other), Self::OneWay(other, one), Self::Cut(one, other)]);
            }
        }
        all
    }

    pub fn members(self) -> Vec<u64> {
        match self {
            Self::Kill(one) | Self::Freeze(one) | Self::Isolate(one) | Self::StallDisk(one) | Self::Hide(one) => {
                vec![one]
            }
            Self::OneWay(one, other) | Self::Cut(one, other) => vec![one, other],
        }
    }

    /// Returns the member whose process the fault stops.
    pub const fn stops(self) -> Option<u64> {
        if let Self::Kill(one) | Self::Freeze(one) = self { Some(one) } else { None }
    }

    /// Whether the fault drops the messages from one member to another.
    pub fn cuts(self, from: u64, to: u64) -> bool {
        match self {
            Self::Isolate(one) => from != to && [from, to].contains(&one),
            Self::OneWay(one, other) => (from, to) == (one, other),
            Self::Cut(one, other) => (from.min(to), from.max(to)) == (one, other),
            Self::Kill(_) | Self::Freeze(_) | Self::StallDisk(_) | Self::Hide(_) => false,
        }
    }

    /// Returns the same fault with the two followers of three members exchanged.
    fn mirrored(self) -> Self {
        let swap = |member| if member == 1 { 1 } else { 5 - member };
        match self {
            Self::Kill(one) => Self::Kill(swap(one)),
            Self::Freeze(one) => Self::Freeze(swap(one)),
            Self::Isolate(one) => Self::Isolate(swap(one)),
            Self::StallDisk(one) => Self::StallDisk(swap(one)),
            Self::Hide(one) => Self::Hide(swap(one)),
            Self::OneWay(from, to) => Self::OneWay(swap(from), swap(to)),
            Self::Cut(one, other) => Self::Cut(swap(one).min(swap(other)), swap(one).max(swap(other))),
        }
    }

    /// Whether the other fault can follow this one. A process cannot be stopped twice.
    fn allows(self, other: Self) -> bool {
        self != other && (self.stops().is_none() || self.stops() != other.stops())
    }
}

/// Returns every fault of three members and every pair, apart from their mirror images.
pub fn of_three() -> Vec<Vec<Fault>> {
    let all = Fault::all(3);
    let mut distinct = BTreeSet::new();
    for one in &all {
        for other in all.iter().filter(|other| one == *other || one.allows(**other)) {
            let faults = BTreeSet::from([*one, *other]);
            let mirrored = faults.iter().map(|fault| fault.mirrored()).collect();
            distinct.insert(faults.min(mirrored));
        }
    }

    // Either fault of a pair comes first in every second one.
    let mut situations: Vec<Vec<_>> = distinct.into_iter().map(Vec::from_iter).collect();
    for faults in situations.iter_mut().step_by(2) {
        faults.reverse();
    }
    situations
}

/// Draws `count` faults that can stand together.
pub fn draw(rng: &mut Rng, members: u64, count: usize) -> Vec<Fault> {
    let all = Fault::all(members);
    let mut faults: Vec<Fault> = Vec::new();
    while faults.len() < count {
        let next = all[rng.below(all.len() as u64) as usize];
        if faults.iter().all(|earlier| earlier.allows(next)) {
            faults.push(next);
        }
    }
    faults
}
