//! What was seen over time, for the report: who led, and figures that a step asks for.
//!
//! Kept true: it has a fixed size at most, however long a drill takes.
//! Not here: what clients saw, which their ledger has (`ledger.rs`).

use crate::drill::condition::{Figure, FigureOf};
use crate::drill::figures::{Look, Value, followed_leader, highest_term};
use crate::drill::report::{Baseline, FigureRange, LeaderChange};
use crate::raft::{NodeId, Term};

/// The most changes of leader and term that are kept.
const CHANGES_MAX: usize = 500;

#[derive(Debug, Default)]
pub(super) struct Recorder {
    pub(super) leaders: Vec<LeaderChange>,
    last: Option<(Option<NodeId>, Option<Term>)>,
    figures: Vec<(FigureOf, Option<[Value; 3]>)>,
}

impl Recorder {
    /// Takes one look.
    pub(super) fn look(&mut self, look: &Look<'_>) {
        let now = (followed_leader(look.view).map(|leader| leader.id), highest_term(look.view));
        if self.last != Some(now) && self.leaders.len() < CHANGES_MAX {
            self.last = Some(now);
            let (leader, term) = (now.0.map(|node| node.to_string()), now.1.map(|term| term.0));
            self.leaders.push(LeaderChange { at_us: look.at_us, leader, term });
        }
        for (of, range) in &mut self.figures {
            let Some(value) = look.value(of.figure, of.whom) else { continue };
            let [lowest, highest, _] = range.unwrap_or([value; 3]);
            *range = Some([lowest.min(value), highest.max(value), value]);
        }
    }

    /// Begins with these figures anew; where there are none, with those that the baseline has.
    pub(super) fn follow(&mut self, figures: &[FigureOf]) {
        let usual = [Figure::Writes, Figure::P99].map(|figure| FigureOf { figure, whom: None });
        let figures = if figures.is_empty() { &usual } else { figures };
        self.figures = figures.iter().map(|figure| (*figure, None)).collect();
    }

    /// What they were since then, and before the first fault where that was measured.
    pub(super) fn ranges(&mut self, before: Option<&Baseline>) -> Vec<FigureRange> {
        let usual = |figure: Figure| {
            let us = match figure {
                Figure::Writes => before.map(|before| before.writes_per_second),
                Figure::P50 => before.and_then(|before| before.p50_us),
                Figure::P99 => before.and_then(|before| before.p99_us),
                _ => None,
            };
            us.map_or_else(String::new, |us| format!("; {} before", Value::Number(us).shown(figure.unit())))
        };
        let range = |(of, range): (FigureOf, Option<[Value; 3]>)| {
            let unit = of.figure.unit();
            let text = range.map_or_else(
                || "unknown".to_owned(),
                |[lowest, highest, last]| {
                    let [lowest, highest, last] = [lowest, highest, last].map(|value| value.shown(unit));
                    if lowest == highest { last } else { format!("{lowest} to {highest}, {last} at the end") }
                },
            );
            let [lowest, highest, last] = range.map_or([None; 3], |range| range.map(Some));
            FigureRange { figure: of.to_string(), lowest, highest, last, text: text + &usual(of.figure) }
        };
        std::mem::take(&mut self.figures).into_iter().map(range).collect()
    }
}
