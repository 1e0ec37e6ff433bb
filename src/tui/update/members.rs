//! The editor of the members.

use super::{ask_written, prompt, toast};
use crate::model::{Hosting, MemberOperation, MemberPlan, Operation};
use crate::tui::action::MembersAction as Act;
use crate::tui::clean::clean;
use crate::tui::command;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::event::{Code, Key};
use crate::tui::members::{MemberStatus, MembersDraft};
use crate::tui::state::{InputMode, PromptKind, State};

/// Opens the editor at the selected node.
pub(super) fn open(state: &mut State) {
    let rows = MembersDraft::default().rows(&state.view);
    let cursor = rows.iter().position(|row| row.node == state.selected).unwrap_or(0);
    state.mode = InputMode::Members(MembersDraft { cursor, ..MembersDraft::default() });
}

pub(super) fn act(state: &mut State, action: Act, key: Key) -> Vec<Effect> {
    let InputMode::Members(draft) = &mut state.mode else { return Vec::new() };
    let rows = draft.rows(&state.view);
    let last = rows.len().saturating_sub(1);
    draft.cursor = draft.cursor.min(last);
    draft.complaint = None;
    let picked = rows.get(draft.cursor).copied();
    match (action, picked) {
        (Act::Up, _) => draft.cursor = draft.cursor.saturating_sub(1),
        (Act::Down, _) => draft.cursor = if draft.cursor == last { 0 } else { draft.cursor + 1 },
        (Act::Digit, _) => {
            let digit = if let Code::Char(c) = key.code { c.to_digit(10) } else { None };
            match rows.iter().position(|row| Some(row.node.0) == digit.map(u64::from)) {
                Some(place) => draft.cursor = place,
                None => toast(state, Tone::Warn, format!("there is no n{key}")),
            }
        }
        (Act::Voter, Some(row)) => draft.wish(row, MemberStatus::Voter),
        (Act::Learner, Some(row)) => draft.wish(row, MemberStatus::Learner),
        (Act::Remove, Some(row)) => draft.wish(row, MemberStatus::Out),
        (Act::Add, _) => {
            let new = draft.add(&state.view);
            draft.cursor = draft.rows(&state.view).iter().position(|row| row.node == new).unwrap_or(0);
        }
        (Act::Replace, Some(row)) => {
            draft.wish(row, MemberStatus::Out);
            draft.add(&state.view);
        }
        (Act::Clear, _) => draft.wishes.clear(),
        (Act::Cancel, _) => state.mode = InputMode::Browse,
        (Act::Write, _) => {
            let line = draft.operation(&state.view).ok().flatten();
            write(state, line.as_ref());
        }
        (Act::Apply, _) => return apply(state),
        (Act::Voter | Act::Learner | Act::Remove | Act::Replace, None) => {}
    }
    Vec::new()
}

/// Opens the command prompt with the command that is equivalent to the draft.
fn write(state: &mut State, operation: Option<&MemberOperation>) {
    let line = match operation {
        Some(operation) => command::line(state.grammar, &Operation::Members(operation.clone())) + " ",
        None => "member ".to_owned(),
    };
    prompt::open_with(state, PromptKind::Command, line);
}

fn apply(state: &mut State) -> Vec<Effect> {
    let InputMode::Members(draft) = &mut state.mode else { return Vec::new() };
    let operation = match draft.operation(&state.view) {
        Ok(Some(operation)) => operation,
        Ok(None) => {
            draft.complaint = Some("nothing would change: a adds a node, x removes one, r replaces one".to_owned());
            return Vec::new();
        }
        Err(why) => {
            draft.complaint = Some(why);
            return Vec::new();
        }
    };
    if let Err(refused) = MemberPlan::of(&state.view, &operation) {
        draft.complaint = Some(clean(&refused.why));
        return Vec::new();
    }
    let is_new = matches!(operation, MemberOperation::Add { .. } | MemberOperation::Replace { .. });
    if is_new && state.view.session.hosting == Hosting::Attached {
        write(state, Some(&operation));
        toast(state, Tone::Info, "add the new node's peer address: HOST:PORT".to_owned());
        return Vec::new();
    }
    state.mode = InputMode::Browse;
    ask_written(state, Operation::Members(operation))
}
