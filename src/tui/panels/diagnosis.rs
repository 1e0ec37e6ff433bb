//! The Why page, which explains stalled writes or a lagging node and offers a fix.

use super::log;
use super::page::labeled;
use crate::insight::{self, Reason};
use crate::model::{Operation, Target, Topic, grammar, policy};
use crate::tui::elements::{Detail, Pane};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::{Span, sanitize};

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
    let session = &state.view.session;
    let remedies = topics(state).into_iter().filter_map(|topic| insight::diagnose_topic(&state.view, topic).remedy);
    remedies.into_iter().find(|remedy| policy::required_for(remedy).is_met(session))
}

/// Returns the diagnosis of writes and of the selection, and the fix that Enter applies.
pub(crate) fn lines(state: &State, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let topics = topics(state);
    let view = insight::as_running(&state.view);
    let answers = topics.map(|topic| insight::diagnose_topic(&view, topic));
    let [writes, node] = answers.clone().map(|answer| answer.reason);
    let slot = |reason: &Reason| if reason.is_healthy() { Slot::Text } else { Slot::Warn };
    let verdict = if insight::is_electing(&view) {
        "wait for an election".to_owned()
    } else {
        insight::verdict(&view).to_string()
    };
    let mut lines = labeled("writes", &verdict, slot(&writes), theme, columns);
    let (word, cause) =
        if writes.is_healthy() { ("but", writes.problems_text()) } else { ("because", writes.to_string()) };
    if !cause.is_empty() {
        lines.extend(labeled(word, &sanitize(&cause), Slot::Text, theme, columns));
    }
    if state.view.stopped {
        lines.extend(labeled("paused", "nothing happens until the clock is resumed", Slot::Text, theme, columns));
    }
    let subject_text = node.to_string();
    let is_listed = !node.problems().is_empty() && node.problems().iter().all(|one| writes.problems().contains(one));
    if node != writes && !is_listed && !cause.contains(&subject_text) {
        let about = match topics[1] {
            Topic::Entry(_) => "entry".to_owned(),
            Topic::Node(_) => "selected".to_owned(),
            topic => topic.to_string(),
        };
        lines.extend(labeled(&about, &sanitize(&subject_text), slot(&node), theme, columns));
    }
    for (at, line) in answers[0].evidence.iter().enumerate() {
        lines.extend(labeled(if at == 0 { "evidence" } else { "" }, &sanitize(line), Slot::Muted, theme, columns));
    }
    if let Some(next) = answers.iter().find_map(|answer| answer.next_step.as_ref()) {
        lines.extend(labeled("next", &sanitize(&next.to_string()), Slot::Text, theme, columns));
    }
    if let Some(remedy) = remedy(state) {
        lines.push(Vec::new());
        lines.extend(labeled("Enter", &sanitize(&grammar::print(&remedy)), Slot::Key, theme, columns));
    }
    lines
}
