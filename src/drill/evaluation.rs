//! Evaluates the conditions of a drill against one look at the cluster, and prints them with their values.

use std::fmt;

use super::condition::{ConditionError, DrillCondition, Figure, FigureOf, FigureUnit, HoldTime, Operand, Whom, wrong};
use super::figures::{Look, Value};
use crate::model::ClusterView;
use crate::util::units::exact_duration;

impl fmt::Display for DrillCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", FigureOf { figure: self.figure, whom: self.whom }, self.comparison.text())?;
        match self.operand {
            Operand::Number(number) => f.write_str(&Value::Number(number).text(self.figure.unit()))?,
            Operand::All => f.write_str("all")?,
            Operand::Majority => f.write_str("majority")?,
            Operand::TermBefore(0) => f.write_str("term0")?,
            Operand::TermBefore(more) => write!(f, "term0 + {more}")?,
            Operand::Word(word) => f.write_str(word)?,
            Operand::Node(whom) => write!(f, "{whom}")?,
        }
        match self.timing {
            HoldTime::AtEnd => Ok(()),
            HoldTime::Within(us) => write!(f, " within {}", exact_duration(us)),
            HoldTime::For(us) => write!(f, " for {}", exact_duration(us)),
            HoldTime::Always => f.write_str(" always"),
        }
    }
}

impl DrillCondition {
    /// Whether it needs to know a step: its fault, or what was before it.
    #[must_use]
    pub fn needs_step(&self) -> bool {
        let of_fault = self.whom == Some(Whom::Target) || self.operand == Operand::Node(Whom::Target);
        let since = matches!(self.operand, Operand::TermBefore(_)) || self.figure == Figure::TargetWrites;
        of_fault || since
    }

    /// The highest value that its metric can have in a cluster of this size, if there is one.
    pub(super) fn maximum(&self, nodes: u64) -> Option<u64> {
        match (self.figure, self.figure.unit()) {
            (Figure::Leaders, _) => Some(1),
            (_, FigureUnit::Nodes) => Some(nodes),
            _ => None,
        }
    }

    /// Why it can never hold in this cluster.
    pub fn check(&self, view: &ClusterView) -> Result<(), ConditionError> {
        let has = |whom: Option<Whom>| match whom {
            Some(Whom::Node(node)) if view.node(node).is_none() => {
                let nodes: Vec<_> = view.nodes.iter().map(|node| node.id.to_string()).collect();
                Err(wrong(&self.to_string(), &format!("refers to {node}, but the nodes are {}", nodes.join(" "))))
            }
            _ => Ok(()),
        };
        has(self.whom)?;
        has(if let Operand::Node(whom) = self.operand { Some(whom) } else { None })?;
        let Some(most) = self.maximum(view.nodes.len() as u64) else { return Ok(()) };
        let number = match self.operand {
            Operand::Number(number) => number,
            Operand::All => view.nodes.len() as u64,
            Operand::Majority => view.quorum() as u64,
            _ => return Ok(()),
        };
        if (0..=most).any(|value| self.comparison.holds(value.cmp(&number))) {
            return Ok(());
        }
        Err(wrong(&self.to_string(), &format!("can never be true: the range in this cluster is 0 to {most}")))
    }

    /// Whether it is true now, and the value that decided it; `None` where that is not known.
    #[must_use]
    pub fn judge(&self, look: &Look<'_>) -> Option<(bool, Value)> {
        let value = look.value(self.figure, self.whom)?;
        let with = match self.operand {
            Operand::Number(number) => Value::Number(number),
            Operand::All => Value::Number(look.view.nodes.len() as u64),
            Operand::Majority => Value::Number(look.view.quorum() as u64),
            Operand::TermBefore(more) => Value::Number(look.step.term_before?.0.saturating_add(more)),
            Operand::Word(word) => Value::Word(word),
            Operand::Node(whom) => Value::Number(look.node(whom)?.0),
        };
        Some((self.comparison.holds(value.cmp(&with)), value))
    }
}

impl super::Drill {
    /// Every condition of the drill.
    pub(super) fn conditions(&self) -> impl Iterator<Item = &DrillCondition> {
        let of_steps = self.steps.iter().flat_map(|step| {
            let start = if let super::file::Start::When(condition) = &step.start { Some(condition) } else { None };
            start.into_iter().chain(&step.expect).chain(&step.after)
        });
        self.steady_state.iter().chain(&self.abort_if).chain(of_steps)
    }
}
