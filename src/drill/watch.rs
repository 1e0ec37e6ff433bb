//! Following a condition over time. PURE.
//!
//! Kept true: equal looks give equal rulings; a condition that could never be judged is unknown, neither held nor failed.
//! Not here: what is compared (`condition.rs`), how often it is looked (`runner/`).

use serde::Serialize;

use super::condition::{DrillCondition, HoldTime};
use super::figures::Look;
use crate::util::units::duration;

/// What became of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Ruling {
    /// It was as it should be.
    Held,
    /// It was not.
    Failed,
    /// It could not be judged.
    Unknown,
}

/// A condition with its ruling, for reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Ruled {
    /// The condition as it was read.
    pub condition: String,
    /// What became of it.
    pub ruling: Ruling,
    /// What was seen, in a few words.
    pub seen: String,
    /// Microseconds from the beginning of the watch until it was true; `None` where that says nothing.
    pub after_us: Option<u64>,
}

/// A condition while it is watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveCondition {
    /// As it is written.
    pub condition: String,
    /// What became of it; `None`: more looks may change it.
    pub ruling: Option<Ruling>,
    /// Whether it was true at the last look.
    pub is_true: bool,
    /// What was seen then.
    pub seen: String,
}

/// A condition that is being watched.
#[derive(Clone, Debug)]
pub struct ConditionWatch {
    condition: DrillCondition,
    began_us: u64,
    /// Since when it is true without a break.
    true_since_us: Option<u64>,
    decided: Option<(Ruling, u64)>,
    /// The last known value in words, and whether the condition was true.
    last: Option<(String, bool)>,
}

impl ConditionWatch {
    /// Begins to watch at this moment.
    #[must_use]
    pub const fn new(condition: DrillCondition, began_us: u64) -> Self {
        Self { condition, began_us, true_since_us: None, decided: None, last: None }
    }

    /// A condition without a time must become true within this one.
    #[must_use]
    pub fn within(condition: DrillCondition, usual_us: u64, began_us: u64) -> Self {
        let timing = if condition.timing == HoldTime::AtEnd { HoldTime::Within(usual_us) } else { condition.timing };
        Self::new(DrillCondition { timing, ..condition }, began_us)
    }

    /// A condition that ends a drill as soon as it holds.
    #[must_use]
    pub fn guard(condition: DrillCondition) -> Self {
        Self::within(condition, u64::MAX, 0)
    }

    /// Takes one look.
    pub fn look(&mut self, look: &Look<'_>) {
        if self.decided.is_some() {
            return;
        }
        let passed_us = look.at_us.saturating_sub(self.began_us);
        let judged = self.condition.judge(look);
        if let Some((holds, value)) = judged {
            self.last = Some((value.shown(self.condition.figure.unit()), holds));
        }
        let holds = judged.is_some_and(|(holds, _)| holds);
        let since_us = *self.true_since_us.get_or_insert(look.at_us);
        if !holds {
            self.true_since_us = None;
        }
        let lasted_us = look.at_us.saturating_sub(since_us);
        self.decided = match self.condition.timing {
            HoldTime::Within(within_us) if holds && passed_us <= within_us => Some((Ruling::Held, passed_us)),
            HoldTime::Within(within_us) if passed_us > within_us => Some((self.missed(), passed_us)),
            HoldTime::For(for_us) if holds && lasted_us >= for_us => Some((Ruling::Held, passed_us)),
            HoldTime::Always if judged.is_some() && !holds => Some((Ruling::Failed, passed_us)),
            HoldTime::AtEnd | HoldTime::Within(_) | HoldTime::For(_) | HoldTime::Always => None,
        };
    }

    const fn missed(&self) -> Ruling {
        if self.last.is_some() { Ruling::Failed } else { Ruling::Unknown }
    }

    /// Whether more looks cannot change it.
    #[must_use]
    pub const fn is_decided(&self) -> bool {
        self.decided.is_some()
    }

    /// Whether it has held, so far or for good.
    #[must_use]
    pub const fn has_held(&self) -> bool {
        matches!(self.decided, Some((Ruling::Held, _)))
    }

    /// Whether it has held, or, where it has no time, was true at the last look.
    #[must_use]
    pub fn is_met(&self) -> bool {
        let is_true = self.last.as_ref().is_some_and(|(_, holds)| *holds);
        self.has_held() || self.condition.timing == HoldTime::AtEnd && is_true
    }

    /// What is known of it now.
    #[must_use]
    pub fn live(&self) -> LiveCondition {
        let Ruled { condition, seen, .. } = self.end();
        let (ruling, is_true) =
            (self.decided.map(|(ruling, _)| ruling), self.last.as_ref().is_some_and(|(_, holds)| *holds));
        LiveCondition { condition, ruling, is_true, seen }
    }

    /// The ruling, as no more looks are taken.
    #[must_use]
    pub fn end(&self) -> Ruled {
        let at_end = match (self.condition.timing, &self.last) {
            (_, None) => Ruling::Unknown,
            (HoldTime::AtEnd | HoldTime::Always, Some((_, true))) => Ruling::Held,
            (_, Some(_)) => Ruling::Failed,
        };
        let (ruling, after_us) = self.decided.map_or((at_end, None), |(ruling, at_us)| (ruling, Some(at_us)));
        let value = self.last.as_ref().map_or("unknown", |(value, _)| value);
        let seen = match (ruling, after_us) {
            (Ruling::Unknown, _) => "unknown".to_owned(),
            (_, Some(..1_000)) => format!("{value} immediately"),
            (_, Some(us)) => format!("{value} after {}", duration(us)),
            (_, None) => value.to_owned(),
        };
        let mut condition = self.condition;
        if condition.timing == HoldTime::Within(u64::MAX) {
            condition.timing = HoldTime::AtEnd;
        }
        Ruled { condition: condition.to_string(), ruling, seen, after_us }
    }
}
