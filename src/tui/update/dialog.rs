//! What the console asks before something is done.

use tui_input::Input;

use super::{Effect, drills, prompt, send, toast};
use crate::insight;
use crate::model::grammar::ARM_US;
use crate::model::impact::{self, Impact};
use crate::model::{Access, ClusterView, Hosting, Operation, SessionMode, policy, values};
use crate::tui::action::DialogAction as Act;
use crate::tui::clean::clean;
use crate::tui::dialog::{Arm, Choice, Confirm, Dialog, Field, Pick, Preview, Question, SWALLOW_MS};
use crate::tui::drills::DrillWish;
use crate::tui::elements::Tone;
use crate::tui::event::{Code, Key};
use crate::tui::state::{InputMode, State};

/// The longest reason or name that can be typed.
const LONGEST: usize = 200;

/// Opens the dialog for arming, or for disarming if the session is already armed.
pub(super) fn arm(state: &mut State) {
    match state.view.session.mode {
        SessionMode::Own => {
            toast(state, Tone::Info, String::from("this console started the cluster: there is no need to arm"));
        }
        SessionMode::Observe => match state.view.session.unarmable(Access::Operator) {
            Some(why) => toast(state, Tone::Warn, why),
            None => state.mode = InputMode::Dialog(Dialog::Arm(Arm::default())),
        },
        SessionMode::Armed { .. } => pick(state, Question::Disarm),
    }
}

fn pick(state: &mut State, question: Question) {
    state.mode = InputMode::Dialog(Dialog::Pick(Pick { question, chosen: 0, opened_ms: state.now_ms }));
    state.toast = None;
}

/// Returns whether `operation` may need confirmation. That applies only to attached clusters that
/// would accept the operation.
fn asks(view: &ClusterView, operation: &Operation) -> bool {
    view.session.hosting == Hosting::Attached && view.session.mode.allows(policy::of(operation).armed_for())
}

/// Opens a preview if the fault keeps both the leader and the quorum. Returns whether a dialog
/// opened.
pub(super) fn preview(state: &mut State, operation: &Operation) -> bool {
    if !asks(&state.view, operation) {
        return false;
    }
    let operation = impact::resolve(&state.view, operation.clone());
    let Some(impact) = impact::of(&state.view, &operation).filter(Impact::is_mild) else { return false };
    let expected = clean(&insight::expected(&state.view, &operation));
    let preview = Preview { operation, impact, expected, opened_ms: state.now_ms };
    state.mode = InputMode::Dialog(Dialog::Preview(Box::new(preview)));
    state.toast = None;
    true
}

/// Updates the open dialog's forecast from the latest cluster view.
pub(super) fn expect_again(state: &mut State) {
    let InputMode::Dialog(dialog) = &mut state.mode else { return };
    let (operation, expected) = match dialog {
        Dialog::Preview(preview) => (&preview.operation, &mut preview.expected),
        Dialog::Confirm(confirm) => (&confirm.operation, &mut confirm.expected),
        Dialog::Arm(_) | Dialog::Pick(_) => return,
    };
    let now = clean(&insight::expected(&state.view, operation));
    state.dirty |= now != *expected;
    *expected = now;
}

/// Asks for confirmation if the operation would lose the leader or the quorum. Returns whether a
/// dialog opened.
pub(super) fn confirm(state: &mut State, operation: &Operation) -> bool {
    if !asks(&state.view, operation) {
        return false;
    }
    let operation = impact::resolve(&state.view, operation.clone());
    let Some(impact) = impact::of(&state.view, &operation).filter(|impact| !impact.is_mild()) else { return false };
    ask(state, operation, impact);
    true
}

/// Opens the dialog in which the user types `impact.wants`.
pub(super) fn ask(state: &mut State, operation: Operation, impact: Impact) {
    let (typed, drill, error, opened_ms) = (Input::default(), None, None, state.now_ms);
    let expected = clean(&insight::expected(&state.view, &operation));
    let confirm = Confirm { operation, impact, expected, typed, drill, error, opened_ms };
    state.mode = InputMode::Dialog(Dialog::Confirm(Box::new(confirm)));
    state.toast = None;
}

/// Quits, or first asks what to do with this console's active faults on an attached cluster.
pub(super) fn quit(state: &mut State) -> Vec<Effect> {
    if state.gone || state.view.session.hosting != Hosting::Attached || own_faults(&state.view) == 0 {
        return vec![Effect::Quit];
    }
    pick(state, Question::Quit);
    Vec::new()
}

/// Counts the active faults that this console injected.
#[must_use]
pub fn own_faults(view: &ClusterView) -> usize {
    view.faults.iter().filter(|fault| fault.own).count()
}

/// Returns whether a dialog opened so recently that keys should be ignored.
pub(super) fn swallows(state: &State) -> bool {
    let opened = match &state.mode {
        InputMode::Dialog(Dialog::Pick(pick)) => pick.opened_ms,
        InputMode::Dialog(Dialog::Preview(preview)) => preview.opened_ms,
        InputMode::Dialog(Dialog::Confirm(confirm)) => confirm.opened_ms,
        // A stray key cannot submit the arm dialog, which needs a reason and Enter.
        InputMode::Dialog(Dialog::Arm(_))
        | InputMode::Browse
        | InputMode::Prompt(_)
        | InputMode::Partition(_)
        | InputMode::Members(_)
        | InputMode::Timeline(_)
        | InputMode::Drills(_)
        | InputMode::Help(_)
        | InputMode::Groups(_)
        | InputMode::Detail { .. } => return false,
    };
    state.now_ms < opened + SWALLOW_MS
}

pub(super) fn act(state: &mut State, action: Act, key: Key) -> Vec<Effect> {
    let InputMode::Dialog(dialog) = &mut state.mode else { return Vec::new() };
    match (dialog, action) {
        (_, Act::Cancel) => {
            state.mode = InputMode::Browse;
            Vec::new()
        }
        (Dialog::Arm(_), Act::Accept) => accept_arm(state),
        (Dialog::Pick(pick), Act::Accept) => {
            let chosen = pick.question.choices().get(pick.chosen).copied().unwrap_or(Choice::Cancel);
            choose(state, chosen)
        }
        (Dialog::Preview(preview), Act::Accept) => {
            let (operation, decided) = (preview.operation.clone(), preview.impact.clone());
            decide(state, operation, &decided, None)
        }
        (Dialog::Confirm(_), Act::Accept) => accept_confirm(state),
        (Dialog::Arm(arm), action) => {
            move_in(arm, action);
            Vec::new()
        }
        (Dialog::Pick(pick), action) => {
            change_pick(pick, action, key);
            Vec::new()
        }
        (
            Dialog::Preview(_) | Dialog::Confirm(_),
            Act::NextField | Act::PreviousField | Act::Less | Act::More | Act::Pick,
        ) => Vec::new(),
    }
}

fn move_in(arm: &mut Arm, action: Act) {
    let here = Field::ALL.iter().position(|field| *field == arm.field).unwrap_or(0);
    let count = Field::ALL.len();
    match action {
        Act::NextField => arm.field = Field::ALL[(here + 1) % count],
        Act::PreviousField => arm.field = Field::ALL[(here + count - 1) % count],
        Act::Less | Act::More | Act::Pick | Act::Accept | Act::Cancel => {}
    }
    arm.error = None;
}

/// Toggles between operate and drill access, if the other level is available.
fn turn(arm: &mut Arm, view: &ClusterView) {
    let other = if arm.access == Access::Chaos { Access::Operator } else { Access::Chaos };
    if view.session.unarmable(other).is_none() {
        arm.access = other;
    }
}

fn change_pick(pick: &mut Pick, action: Act, key: Key) {
    let choices = pick.question.choices();
    let begins = |choice: &Choice| matches!(key.code, Code::Char(c) if choice.label().starts_with(c));
    match action {
        Act::Less | Act::PreviousField => pick.chosen = (pick.chosen + choices.len() - 1) % choices.len(),
        Act::More | Act::NextField => pick.chosen = (pick.chosen + 1) % choices.len(),
        Act::Pick => pick.chosen = choices.iter().position(begins).unwrap_or(pick.chosen),
        Act::Accept | Act::Cancel => {}
    }
}

fn accept_arm(state: &mut State) -> Vec<Effect> {
    let InputMode::Dialog(Dialog::Arm(arm)) = &mut state.mode else { return Vec::new() };
    let reason = arm.reason.value().trim().to_owned();
    if reason.is_empty() {
        // Enter in the first field moves on to the reason without showing an error.
        let asked = arm.field != Field::What;
        arm.field = Field::Reason;
        arm.error = asked.then(|| String::from("enter a reason: every node keeps it in its audit log"));
        return Vec::new();
    }
    let time = arm.time.value().trim();
    let duration_us = match if time.is_empty() { Ok(ARM_US) } else { values::duration(time) } {
        Ok(0) => Err(String::from("the duration cannot be zero: try 15m")),
        Ok(us) => Ok(us),
        Err(wrong) => Err(clean(&wrong.to_string())),
    };
    match duration_us {
        Ok(duration_us) => {
            let access = arm.access;
            if state.view.session.unarmable(access).is_some() {
                // The access level became unavailable while the dialog was open. The dialog shows
                // the reason.
                arm.field = Field::What;
                arm.error = Some(String::from("no longer available: choose again, or press Esc"));
                return Vec::new();
            }
            state.mode = InputMode::Browse;
            send(state, Operation::Arm { access, duration_us, reason })
        }
        Err(wrong) => {
            arm.field = Field::Time;
            arm.error = Some(wrong);
            Vec::new()
        }
    }
}

fn choose(state: &mut State, chosen: Choice) -> Vec<Effect> {
    state.mode = InputMode::Browse;
    match chosen {
        Choice::Disarm => send(state, Operation::Disarm),
        Choice::Heal => {
            state.leaving = Some(state.next_id);
            send(state, Operation::Heal)
        }
        Choice::Leave => vec![Effect::Quit],
        Choice::Cancel => Vec::new(),
    }
}

fn accept_confirm(state: &mut State) -> Vec<Effect> {
    let InputMode::Dialog(Dialog::Confirm(confirm)) = &mut state.mode else { return Vec::new() };
    let typed = confirm.typed.value().trim();
    if typed.is_empty() {
        state.mode = InputMode::Browse;
        toast(state, Tone::Info, String::from("nothing was done"));
        return Vec::new();
    }
    if typed != confirm.impact.wants {
        confirm.error = Some(format!("type {} to confirm, or press Esc", confirm.impact.wants));
        return Vec::new();
    }
    let (operation, decided, drill) = (confirm.operation.clone(), confirm.impact.clone(), confirm.drill);
    decide(state, operation, &decided, drill)
}

/// Runs the confirmed operation, unless its impact has changed since the dialog opened.
fn decide(state: &mut State, operation: Operation, decided: &Impact, drill: Option<DrillWish>) -> Vec<Effect> {
    state.mode = InputMode::Browse;
    if !state.view.session.mode.allows(policy::of(&operation).armed_for()) {
        toast(state, Tone::Warn, format!("{}: no longer armed, nothing was done", decided.line));
        return Vec::new();
    }
    let now = impact::of(&state.view, &operation);
    let names_cluster = drill.is_some() && state.attachment.is_production;
    let same = |now: &Impact| {
        (now.leader, now.quorum) == (decided.leader, decided.quorum) && (names_cluster || now.wants == decided.wants)
    };
    if !now.as_ref().is_some_and(same) {
        let now = match now {
            Some(now) if !now.is_mild() => clean(&insight::expected(&state.view, &operation)),
            Some(_) | None => String::from("leader and quorum are now safe"),
        };
        toast(state, Tone::Warn, format!("the cluster has changed, nothing was done: {now}"));
        return Vec::new();
    }
    match drill {
        Some(drill) => drills::start(state, drill),
        None => send(state, operation),
    }
}

/// Returns the dialog's focused text field, if any.
fn line(dialog: &mut Dialog) -> Option<&mut Input> {
    match dialog {
        Dialog::Arm(arm) => match arm.field {
            Field::What => None,
            Field::Reason => Some(&mut arm.reason),
            Field::Time => Some(&mut arm.time),
        },
        Dialog::Pick(_) | Dialog::Preview(_) => None,
        Dialog::Confirm(confirm) => Some(&mut confirm.typed),
    }
}

/// Applies an editing key to the dialog's focused field.
pub(super) fn edit(state: &mut State, key: Key) {
    let InputMode::Dialog(dialog) = &mut state.mode else { return };
    match dialog {
        Dialog::Arm(arm) => {
            arm.error = None;
            match (arm.field, key.code) {
                (Field::What, Code::Left | Code::Right) => turn(arm, &state.view),
                // Text typed in the access field is meant for the reason field.
                (Field::What, Code::Char(_)) => arm.field = Field::Reason,
                _ => {}
            }
        }
        Dialog::Confirm(confirm) => confirm.error = None,
        Dialog::Pick(_) | Dialog::Preview(_) => {}
    }
    if let (Some(input), Some(request)) = (line(dialog), prompt::request(key))
        && (input.value().len() < LONGEST || !matches!(request, tui_input::InputRequest::InsertChar(_)))
    {
        input.handle(request);
    }
}

/// Pastes text into the reason field as one line. Other fields reject pasted text.
pub(super) fn paste(state: &mut State, text: &str) {
    let InputMode::Dialog(dialog) = &mut state.mode else { return };
    if let Dialog::Arm(arm) = dialog
        && arm.field != Field::Time
    {
        arm.field = Field::Reason;
        arm.reason = prompt::insert(&arm.reason, clean(text.trim()).as_str(), LONGEST);
        return;
    }
    toast(state, Tone::Warn, String::from("pasting does not work here: type the answer"));
}
