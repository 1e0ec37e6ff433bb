//! The Why page, which explains stalled writes or a lagging node and offers a fix.

use super::page::labeled;
use super::{health, log};
use crate::diagnosis::{self, paper_rules};
use crate::model::{ClusterView, ElectionRules, Operation, Target, Topic, policy};
use crate::tui::action::BrowseAction;
use crate::tui::advice::for_dashboard;
use crate::tui::command;
use crate::tui::elements::{Detail, Pane};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::Span;
use crate::util::text::safe;

/// The state of the Why page.
#[derive(Clone, Debug, Default)]
pub struct DiagnosisPanel {
    /// If the user opened the Why page from another page, the subject of that other page.
    topic: Option<Topic>,
}

impl DiagnosisPanel {
    pub(crate) fn set_topic(&mut self, topic: Option<Topic>) {
        self.topic = topic;
    }
}

pub(crate) fn open(state: &mut State) {
    state.panels.diagnosis.set_topic(None);
    state.mode = InputMode::Detail { of: Detail::Why, scroll: 0 };
}

/// Returns the two topics of the Why page. The first is always `Topic::Writes`. The second is the
/// node, entry or page that the user was viewing.
pub(crate) fn topics(state: &State) -> [Topic; 2] {
    let node = Topic::Node(Target::Node(state.panels.nodes.selected()));
    let entry = log::marked_entry(state).filter(|_| state.layout.focus() == Pane::Log).map(Topic::Entry);
    [Topic::Writes, state.panels.diagnosis.topic.or(entry).unwrap_or(node)]
}

/// Returns the first suggested fix that the session may run, preferring the fix for writes.
pub(crate) fn remedy(state: &State) -> Option<Operation> {
    let view = &state.view;
    let cluster = diagnosis::diagnose(view, None);
    let selected = cluster.clone().about(view, topics(state)[1]);
    let mut fixes = [cluster.fix(), selected.fix()].into_iter().flatten();
    fixes.find(|fix| policy::required_for(fix).is_met(&view.session)).cloned()
}

/// Says what the production rules would have prevented, now or at the latest election.
fn lesson_of_paper_rules(view: &ClusterView) -> Option<String> {
    if view.rules != Some(ElectionRules::Paper) {
        return None;
    }
    if let Some(leader) = paper_rules::irreplaceable_leader(view) {
        return Some(format!(
            "no election comes, because the heartbeats of {leader} still arrive. With CheckQuorum, it would step down"
        ));
    }
    let former = view.history.leaders.iter().rfind(|led| Some(led.term) != view.leader().and_then(|it| it.term))?;
    let reason = paper_rules::disruption(&view.history, former.term)?;
    Some(format!("{}. With pre-vote, a node that is cut off does not raise its term", reason.brief()))
}

/// Returns the diagnosis of writes and of the selection, and the fix that Enter applies.
pub(crate) fn lines(state: &State, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let topics = topics(state);
    let view = diagnosis::as_running(&state.view);
    let cluster = diagnosis::diagnose(&view, health::surveyed_groups(state));
    let selected = cluster.clone().about(&view, topics[1]);
    let verdict =
        if diagnosis::is_electing(&view) { "wait for an election".to_owned() } else { cluster.verdict.to_string() };
    let slot = if cluster.reason.is_healthy() { Slot::Text } else { Slot::Warn };
    let mut lines = labeled("writes", &verdict, slot, theme, columns);
    if state.view.stopped {
        lines.extend(labeled("paused", "nothing happens until the clock is resumed", Slot::Text, theme, columns));
    }
    for (position, finding) in cluster.findings.iter().enumerate() {
        let (label, text) = if finding.kind.is_about_writes() && finding.groups.is_empty() {
            ("because", cluster.reason.to_string())
        } else {
            (if position == 0 { "but" } else { "also" }, finding.to_string())
        };
        lines.extend(labeled(label, &safe(&text), health::slot_of(finding), theme, columns));
        for (at, line) in finding.evidence.iter().enumerate() {
            lines.extend(labeled(if at == 0 { "evidence" } else { "" }, &safe(line), Slot::Muted, theme, columns));
        }
        if finding.remedy.is_none() {
            let step = for_dashboard(state, &finding.next_step.message());
            lines.extend(labeled("next", &safe(&step), Slot::Text, theme, columns));
        }
    }
    if let Some(lesson) = lesson_of_paper_rules(&view) {
        let text = format!("{lesson}. `{}` switches to the production rules", state.keymap.key_of(BrowseAction::Rules));
        lines.extend(labeled("rules", &text, Slot::Text, theme, columns));
    }
    let problems = selected.reason.problems();
    let is_listed = !problems.is_empty() && problems.iter().all(|one| cluster.reason.problems().contains(one));
    if selected.reason != cluster.reason && !is_listed {
        let about = match topics[1] {
            Topic::Entry(_) => "entry".to_owned(),
            Topic::Node(_) => "selected".to_owned(),
            topic => topic.to_string(),
        };
        let slot = if selected.reason.is_healthy() { Slot::Text } else { Slot::Warn };
        lines.extend(labeled(&about, &safe(&selected.reason.to_string()), slot, theme, columns));
        if cluster.findings.is_empty()
            && let Some(next) = selected.step(&view)
        {
            lines.extend(labeled("next", &safe(&for_dashboard(state, &next.message())), Slot::Text, theme, columns));
        }
    }
    for (at, line) in diagnosis::unmeasured(&view, &[]).iter().enumerate() {
        lines.extend(labeled(if at == 0 { "unknown" } else { "" }, &safe(line), Slot::Muted, theme, columns));
    }
    if let Some(remedy) = remedy(state) {
        lines.push(Vec::new());
        lines.extend(labeled("Enter", &command::line(state.session.grammar(), &remedy), Slot::Key, theme, columns));
    }
    lines
}
