//! Dialogs for unlocking changes (`arm`), for confirming dangerous operations, and for quitting
//! with active faults.
//!
//! The most damaging choice is never the default. The input field and the cancel hint stay visible
//! in any terminal that is large enough to show panes.

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::widgets::Widget;
use tui_input::Input;

use super::drills::{self, DrillRequest};
use super::{header, health, prompt};
use crate::diagnosis;
use crate::model::grammar::DEFAULT_ARM_DURATION;
use crate::model::impact::{self, Impact};
use crate::model::{Access, ClusterView, Hosting, Operation, SessionMode, Target, policy, values};
use crate::raft::NodeId;
use crate::tui::action::{self, Action, DialogAction};
use crate::tui::availability;
use crate::tui::effect::{ClipboardContent, Effect};
use crate::tui::elements::Tone;
use crate::tui::event::{Key, KeyCode};
use crate::tui::layout::{popup, split_rows};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{perform, send, toast};
use crate::tui::widgets::frame::{draw_popup, inset};
use crate::tui::widgets::text::{Span, span, width};
use crate::tui::widgets::writer::{LineWriter, draw_input};
use crate::tui::widgets::{TextView, labeled_lines};
use crate::util::text::safe;
use crate::util::time::RealTime;

/// How long a new dialog ignores keys. A key that arrives this soon was meant for the previous
/// screen.
const INPUT_GUARD: Duration = Duration::from_millis(200);

/// The longest reason or name that can be typed.
const MAX_INPUT_LEN: usize = 200;

/// The width of a dialog.
const WIDTH: u16 = 74;
/// The width of the label column.
const LABEL_WIDTH: usize = 9;

/// An open dialog.
#[derive(Clone, Debug)]
pub enum Dialog {
    /// Asks for the access level, reason and duration with which to unlock changes to the cluster.
    Arm(ArmForm),
    /// Offers a fixed set of choices.
    Pick(ChoiceDialog),
    /// Previews a fault that was triggered by a single key.
    Preview(Box<Preview>),
    /// Asks the user to confirm a dangerous operation by typing a name.
    Confirm(Box<Confirm>),
    /// Says why a drill cannot run. It takes all letters, so that an answer typed into it runs no keys.
    Refusal(Refusal),
}

/// Why the dashboard cannot run a drill.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub reason: String,
    /// The shell command that can run it.
    pub command: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    /// The access level: `Access::Operator` or `Access::Chaos`.
    Access,
    /// The reason, kept in the audit log.
    Reason,
    /// The time after which the session becomes read-only again.
    Time,
}

impl Field {
    /// All fields, in tab order.
    pub(crate) const ALL: [Self; 3] = [Self::Access, Self::Reason, Self::Time];
}

/// The form for `arm`, which unlocks changes to the cluster for a limited time.
#[derive(Clone, Debug)]
pub struct ArmForm {
    /// The requested access level.
    pub access: Access,
    pub field: Field,
    pub reason: Input,
    /// The duration, as typed.
    pub time: Input,
    /// The validation error, if any.
    pub error: Option<String>,
    /// What opened the form, unless it was the key for arming.
    pub(crate) then: Option<AfterArming>,
}

/// What the user asked for before the console was armed for it.
#[derive(Clone, Debug)]
pub(crate) enum AfterArming {
    /// A key, and the node that was selected.
    Key {
        action: Action,
        key: Key,
        node: NodeId,
    },
    Drill(DrillRequest),
}

impl Default for ArmForm {
    fn default() -> Self {
        Self {
            access: Access::Operator,
            field: Field::Access,
            reason: Input::default(),
            time: Input::new(String::from("15m")),
            error: None,
            then: None,
        }
    }
}

/// The question that a choice dialog asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Whether to make the session read-only again.
    Disarm,
    /// Whether to quit although faults are active.
    Quit,
}

/// An answer that can be chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// Return to read-only mode.
    Disarm,
    /// Heal all faults, then quit.
    Heal,
    /// Quit, and leave the faults to expire.
    Leave,
    /// Close the dialog without doing anything.
    Cancel,
}

impl Question {
    /// Returns the available choices. The first is the default.
    pub(crate) const fn choices(self) -> &'static [Choice] {
        match self {
            Self::Disarm => &[Choice::Disarm, Choice::Cancel],
            Self::Quit => &[Choice::Heal, Choice::Leave, Choice::Cancel],
        }
    }
}

impl Choice {
    /// Returns the label, whose first letter is the shortcut key.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Disarm => "disarm",
            Self::Heal => "heal all, then quit",
            Self::Leave => "leave them to expire",
            Self::Cancel => "cancel",
        }
    }
}

/// A dialog that offers a fixed set of choices.
#[derive(Clone, Debug)]
pub struct ChoiceDialog {
    pub question: Question,
    /// The index of the selected choice.
    pub chosen: usize,
    pub opened_at: RealTime,
}

/// A dialog for a fault that keeps both the leader and the quorum. Enter confirms the fault.
#[derive(Clone, Debug)]
pub struct Preview {
    /// The operation to send after confirmation.
    pub operation: Operation,
    /// The operation's impact, computed when the dialog opened.
    pub impact: Impact,
    /// The sanitized forecast for the operation.
    pub expected: String,
    pub opened_at: RealTime,
}

/// A dialog in which the user confirms a dangerous operation by typing a name.
#[derive(Clone, Debug)]
pub struct Confirm {
    /// The operation to send after confirmation.
    pub operation: Operation,
    /// The operation's impact, computed when the dialog opened.
    pub impact: Impact,
    /// The sanitized forecast for the operation.
    pub expected: String,
    pub typed: Input,
    /// The drill to start after confirmation, if the operation belongs to one.
    pub drill: Option<DrillRequest>,
    /// The error shown after a wrong name was typed.
    pub error: Option<String>,
    pub opened_at: RealTime,
}

/// Opens the dialog that unlocks changes to the cluster (`arm`). If they are already unlocked,
/// offers to lock them again.
pub(crate) fn open_arm(state: &mut State) {
    match state.view.session.mode {
        SessionMode::Owner => {
            toast(state, Tone::Info, String::from("this console started the cluster: there is no need to arm"));
        }
        SessionMode::Observe => match state.view.session.arm_error(Access::Operator) {
            Some(reason) => toast(state, Tone::Warn, reason),
            None => state.mode = InputMode::Dialog(Dialog::Arm(ArmForm::default())),
        },
        SessionMode::Armed { .. } => open_choice(state, Question::Disarm),
    }
}

/// Opens the arming form at the level that a request needs. A console that is armed for less offers its reason again.
pub(crate) fn open_arm_for(state: &mut State, access: Access, then: AfterArming) {
    let reason = match &state.view.session.mode {
        SessionMode::Armed { reason, .. } => Input::new(safe(reason)),
        SessionMode::Owner | SessionMode::Observe => Input::default(),
    };
    let form = ArmForm { access, field: Field::Reason, reason, then: Some(then), ..ArmForm::default() };
    state.mode = InputMode::Dialog(Dialog::Arm(form));
    state.toast = None;
}

/// Goes on with what opened the arming form, once the view shows that the console is armed for it.
pub(crate) fn continue_after_arming(state: &mut State) -> Vec<Effect> {
    let is_armed = match &state.requests.after_arming {
        None => false,
        Some(AfterArming::Key { action, .. }) => {
            action::binding(*action).is_some_and(|row| availability::check(state, row).is_yes())
        }
        Some(AfterArming::Drill(_)) => state.view.session.mode.allows(Access::Chaos),
    };
    if !is_armed {
        return Vec::new();
    }
    state.display.invalidate();
    match state.requests.after_arming.take() {
        Some(AfterArming::Key { action, key, node }) if state.view.node(node).is_some() => {
            state.panels.nodes.select(node);
            perform(state, action, key)
        }
        Some(AfterArming::Drill(request)) => drills::request(state, request),
        Some(AfterArming::Key { .. }) | None => Vec::new(),
    }
}

fn open_choice(state: &mut State, question: Question) {
    state.mode = InputMode::Dialog(Dialog::Pick(ChoiceDialog { question, chosen: 0, opened_at: state.clock.now() }));
    state.toast = None;
}

/// Returns whether `operation` may need confirmation. It may only if the cluster is attached and
/// the session is currently allowed to run the operation.
fn may_need_confirmation(view: &ClusterView, operation: &Operation) -> bool {
    view.session.hosting == Hosting::Attached && view.session.mode.allows(policy::required_for(operation).armed_for())
}

/// Opens a preview dialog if the cluster would keep both its leader and its quorum after the fault.
/// Returns whether the dialog opened.
pub(crate) fn preview(state: &mut State, operation: &Operation) -> bool {
    if !may_need_confirmation(&state.view, operation) {
        return false;
    }
    let operation = impact::resolve(&state.view, operation.clone());
    let Some(impact) = impact::estimate(&state.view, &operation).filter(Impact::is_mild) else { return false };
    let expected = safe(&diagnosis::describe_expected_effect(&state.view, &operation));
    let preview = Preview { operation, impact, expected, opened_at: state.clock.now() };
    state.mode = InputMode::Dialog(Dialog::Preview(Box::new(preview)));
    state.toast = None;
    true
}

/// Updates the open dialog's forecast from the latest cluster view.
pub(crate) fn refresh_forecast(state: &mut State) {
    let InputMode::Dialog(dialog) = &mut state.mode else { return };
    let (operation, expected) = match dialog {
        Dialog::Preview(preview) => (&preview.operation, &mut preview.expected),
        Dialog::Confirm(confirm) => (&confirm.operation, &mut confirm.expected),
        Dialog::Arm(_) | Dialog::Pick(_) | Dialog::Refusal(_) => return,
    };
    let now = safe(&diagnosis::describe_expected_effect(&state.view, operation));
    state.display.invalidate_if(now != *expected);
    *expected = now;
}

/// Asks for confirmation if the operation would lose the leader or the quorum. Returns whether a
/// dialog opened.
pub(crate) fn confirm(state: &mut State, operation: &Operation) -> bool {
    if !may_need_confirmation(&state.view, operation) {
        return false;
    }
    let operation = impact::resolve(&state.view, operation.clone());
    let Some(impact) = impact::estimate(&state.view, &operation).filter(|impact| !impact.is_mild()) else {
        return false;
    };
    open_confirm(state, operation, impact);
    true
}

/// Opens the dialog in which the user confirms `operation` by typing `impact.confirmation`.
pub(crate) fn open_confirm(state: &mut State, operation: Operation, impact: Impact) {
    let typed = Input::default();
    let drill = None;
    let error = None;
    let opened_at = state.clock.now();
    let expected = safe(&diagnosis::describe_expected_effect(&state.view, &operation));
    let confirm = Confirm { operation, impact, expected, typed, drill, error, opened_at };
    state.mode = InputMode::Dialog(Dialog::Confirm(Box::new(confirm)));
    state.toast = None;
}

/// Quits, or first asks what to do with this console's active faults on an attached cluster.
pub(crate) fn quit(state: &mut State) -> Vec<Effect> {
    if state.session.is_closed()
        || state.view.session.hosting != Hosting::Attached
        || injected_fault_count(&state.view) == 0
    {
        return vec![Effect::Quit];
    }
    open_choice(state, Question::Quit);
    Vec::new()
}

/// Counts the active faults that this console injected.
fn injected_fault_count(view: &ClusterView) -> usize {
    view.faults.iter().filter(|fault| fault.is_ours).count()
}

/// Returns whether a dialog opened so recently that keys should be ignored.
pub(crate) fn ignores_input(state: &State) -> bool {
    let opened = match &state.mode {
        InputMode::Dialog(Dialog::Pick(pick)) => pick.opened_at,
        InputMode::Dialog(Dialog::Preview(preview)) => preview.opened_at,
        InputMode::Dialog(Dialog::Confirm(confirm)) => confirm.opened_at,
        // The `Arm` dialog need not ignore early keys. A stray key cannot submit it, because the
        // user must type a reason and press Enter.
        InputMode::Dialog(Dialog::Arm(_) | Dialog::Refusal(_))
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
    state.clock.now() < opened + INPUT_GUARD
}

pub(crate) fn handle_action(state: &mut State, action: DialogAction, key: Key) -> Vec<Effect> {
    let InputMode::Dialog(dialog) = &mut state.mode else { return Vec::new() };
    match (dialog, action) {
        (_, DialogAction::Cancel) => {
            state.mode = InputMode::Browse;
            Vec::new()
        }
        (Dialog::Refusal(Refusal { command: Some(command), .. }), DialogAction::Accept) => {
            vec![Effect::Copy(ClipboardContent::Line(command.clone()))]
        }
        (Dialog::Arm(_), DialogAction::Accept) => accept_arm(state),
        (Dialog::Pick(pick), DialogAction::Accept) => {
            let chosen = pick.question.choices().get(pick.chosen).copied().unwrap_or(Choice::Cancel);
            choose(state, chosen)
        }
        (Dialog::Preview(preview), DialogAction::Accept) => {
            let operation = preview.operation.clone();
            let confirmed = preview.impact.clone();
            run_confirmed(state, operation, &confirmed, None)
        }
        (Dialog::Confirm(_), DialogAction::Accept) => accept_confirm(state),
        (Dialog::Arm(arm), action) => {
            move_focus(arm, action);
            Vec::new()
        }
        (Dialog::Pick(pick), action) => {
            move_choice(pick, action, key);
            Vec::new()
        }
        (Dialog::Refusal(_), _)
        | (
            Dialog::Preview(_) | Dialog::Confirm(_),
            DialogAction::NextField
            | DialogAction::PreviousField
            | DialogAction::Less
            | DialogAction::More
            | DialogAction::Pick,
        ) => Vec::new(),
    }
}

fn move_focus(arm: &mut ArmForm, action: DialogAction) {
    let here = Field::ALL.iter().position(|field| *field == arm.field).unwrap_or(0);
    let count = Field::ALL.len();
    match action {
        DialogAction::NextField => arm.field = Field::ALL[(here + 1) % count],
        DialogAction::PreviousField => arm.field = Field::ALL[(here + count - 1) % count],
        DialogAction::Less | DialogAction::More | DialogAction::Pick | DialogAction::Accept | DialogAction::Cancel => {}
    }
    arm.error = None;
}

/// Switches the form between `Access::Operator` and `Access::Chaos`, if the session may use the
/// other level.
fn toggle_access(arm: &mut ArmForm, view: &ClusterView) {
    let other = if arm.access == Access::Chaos { Access::Operator } else { Access::Chaos };
    if view.session.arm_error(other).is_none() {
        arm.access = other;
    }
}

fn move_choice(pick: &mut ChoiceDialog, action: DialogAction, key: Key) {
    let choices = pick.question.choices();
    let begins = |choice: &Choice| matches!(key.code, KeyCode::Char(c) if choice.label().starts_with(c));
    match action {
        DialogAction::Less | DialogAction::PreviousField => {
            pick.chosen = (pick.chosen + choices.len() - 1) % choices.len();
        }
        DialogAction::More | DialogAction::NextField => pick.chosen = (pick.chosen + 1) % choices.len(),
        DialogAction::Pick => pick.chosen = choices.iter().position(begins).unwrap_or(pick.chosen),
        DialogAction::Accept | DialogAction::Cancel => {}
    }
}

fn accept_arm(state: &mut State) -> Vec<Effect> {
    let InputMode::Dialog(Dialog::Arm(arm)) = &mut state.mode else { return Vec::new() };
    let reason = arm.reason.value().trim().to_owned();
    if reason.is_empty() {
        // Move to the empty reason field. Show no error if the user pressed Enter in the access
        // field, which comes before it.
        let was_prompted = arm.field != Field::Access;
        arm.field = Field::Reason;
        arm.error = was_prompted.then(|| String::from("enter a reason: every node keeps it in its audit log"));
        return Vec::new();
    }
    let time = arm.time.value().trim();
    let duration = match if time.is_empty() {
        Ok(DEFAULT_ARM_DURATION)
    } else {
        values::duration(time).map(Duration::from_micros)
    } {
        Ok(Duration::ZERO) => Err(String::from("the duration cannot be zero: try 15m")),
        Ok(duration) => Ok(duration),
        Err(error) => Err(safe(&error.to_string())),
    };
    match duration {
        Ok(duration) => {
            let access = arm.access;
            let then = arm.then.clone();
            if state.view.session.arm_error(access).is_some() {
                // The access level became unavailable while the dialog was open. The dialog shows
                // the reason.
                arm.field = Field::Access;
                arm.error = Some(String::from("no longer available: choose again, or press Esc"));
                return Vec::new();
            }
            state.mode = InputMode::Browse;
            state.requests.after_arming = then;
            send(state, Operation::Arm { access, duration, reason })
        }
        Err(error) => {
            arm.field = Field::Time;
            arm.error = Some(error);
            Vec::new()
        }
    }
}

fn choose(state: &mut State, chosen: Choice) -> Vec<Effect> {
    state.mode = InputMode::Browse;
    match chosen {
        Choice::Disarm => send(state, Operation::Disarm),
        Choice::Heal => {
            state.requests.quit_after_next();
            send(state, Operation::Heal)
        }
        Choice::Leave => vec![Effect::Quit],
        Choice::Cancel => Vec::new(),
    }
}

fn accept_confirm(state: &mut State) -> Vec<Effect> {
    let InputMode::Dialog(Dialog::Confirm(confirm)) = &mut state.mode else { return Vec::new() };
    let typed = confirm.typed.value().trim();
    if typed != confirm.impact.confirmation {
        confirm.error = Some(format!("type {} to confirm, or press Esc", confirm.impact.confirmation));
        return Vec::new();
    }
    let operation = confirm.operation.clone();
    let confirmed = confirm.impact.clone();
    let drill = confirm.drill.clone();
    run_confirmed(state, operation, &confirmed, drill)
}

/// Runs the confirmed operation, unless its impact has changed since the dialog opened.
fn run_confirmed(
    state: &mut State,
    operation: Operation,
    confirmed: &Impact,
    drill: Option<DrillRequest>,
) -> Vec<Effect> {
    state.mode = InputMode::Browse;
    if !state.view.session.mode.allows(policy::required_for(&operation).armed_for()) {
        toast(state, Tone::Warn, format!("{}: no longer armed, nothing was done", confirmed.line));
        return Vec::new();
    }
    let now = impact::estimate(&state.view, &operation);
    let names_cluster = drill.is_some() && confirmed.confirmation == safe(&state.view.name);
    let same = |now: &Impact| {
        (now.loses_leader, now.loses_quorum) == (confirmed.loses_leader, confirmed.loses_quorum)
            && (names_cluster || now.confirmation == confirmed.confirmation)
    };
    if !now.as_ref().map_or_else(|| names_cluster && confirmed.is_mild(), same) {
        let now = match now {
            Some(now) if !now.is_mild() => safe(&diagnosis::describe_expected_effect(&state.view, &operation)),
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
fn focused_input(dialog: &mut Dialog) -> Option<&mut Input> {
    match dialog {
        Dialog::Arm(arm) => match arm.field {
            Field::Access => None,
            Field::Reason => Some(&mut arm.reason),
            Field::Time => Some(&mut arm.time),
        },
        Dialog::Pick(_) | Dialog::Preview(_) | Dialog::Refusal(_) => None,
        Dialog::Confirm(confirm) => Some(&mut confirm.typed),
    }
}

/// Applies an editing key to the dialog's focused field.
pub(crate) fn edit(state: &mut State, key: Key) {
    let InputMode::Dialog(dialog) = &mut state.mode else { return };
    match dialog {
        Dialog::Arm(arm) => {
            arm.error = None;
            match (arm.field, key.code) {
                (Field::Access, KeyCode::Left | KeyCode::Right) => toggle_access(arm, &state.view),
                // The access field takes no text. If the user starts typing there, move to the
                // reason field.
                (Field::Access, KeyCode::Char(_)) => arm.field = Field::Reason,
                _ => {}
            }
        }
        Dialog::Confirm(confirm) => confirm.error = None,
        Dialog::Pick(_) | Dialog::Preview(_) | Dialog::Refusal(_) => {}
    }
    if let (Some(input), Some(request)) = (focused_input(dialog), prompt::edit_request(key))
        && (input.value().len() < MAX_INPUT_LEN || !matches!(request, tui_input::InputRequest::InsertChar(_)))
    {
        input.handle(request);
    }
}

/// Pastes text into the reason field as one line. Other fields reject pasted text.
pub(crate) fn paste(state: &mut State, text: &str) {
    let InputMode::Dialog(dialog) = &mut state.mode else { return };
    if let Dialog::Arm(arm) = dialog
        && arm.field != Field::Time
    {
        arm.field = Field::Reason;
        arm.reason = prompt::insert(&arm.reason, safe(text.trim()).as_str(), MAX_INPUT_LEN);
        return;
    }
    toast(state, Tone::Warn, String::from("pasting does not work here: type the answer"));
}

pub(crate) fn draw(state: &State, dialog: &Dialog, theme: &Theme, area: Rect, buf: &mut Buffer) {
    match dialog {
        Dialog::Arm(arm) => draw_arm(state, arm, theme, area, buf),
        Dialog::Pick(pick) => draw_choice(state, pick, theme, area, buf),
        Dialog::Preview(preview) => draw_preview(state, preview, theme, area, buf),
        Dialog::Confirm(confirm) => draw_confirm(state, confirm, theme, area, buf),
        Dialog::Refusal(refusal) => draw_refusal(state, refusal, theme, area, buf),
    }
}

/// Returns a one-line form of the dialog, for very small terminals.
pub(crate) fn one_line(dialog: &Dialog) -> String {
    match dialog {
        Dialog::Arm(_) => String::from("arm: enlarge, or Esc"),
        Dialog::Pick(pick) => match pick.question {
            Question::Disarm => String::from("disarm? Enter, Esc"),
            Question::Quit => String::from("active faults: Enter heals, Esc"),
        },
        Dialog::Preview(preview) => format!("{}? Enter, Esc", preview.impact.line),
        Dialog::Confirm(confirm) => format!("type {} or Esc", confirm.impact.confirmation),
        Dialog::Refusal(_) => String::from("drill not run: Esc"),
    }
}

/// Draws a dialog's frame and text. Reserves `kept` rows for input below the text, and returns
/// their area.
fn draw_body(
    state: &State,
    theme: &Theme,
    area: Rect,
    buf: &mut Buffer,
    title: &str,
    lines: &[Vec<Span>],
    kept: u16,
) -> Rect {
    let rows = u16::try_from(lines.len()).unwrap_or(u16::MAX).saturating_add(kept + 2);
    let popup_area = popup(state, area, WIDTH, rows);
    let inner = inset(draw_popup(state, theme, title, &[], popup_area, buf));
    // Truncate the text if necessary, so that the input rows always fit.
    let [text_area, input_area] = split_rows(inner, [Fill(1), Length(kept.min(inner.height))]);
    TextView::new(state, lines).render(text_area, buf);
    input_area
}

fn text_width(area: Rect) -> u16 {
    WIDTH.min(area.width).saturating_sub(4)
}

/// Appends a label and a value, wrapping the value as needed.
fn push_labeled(lines: &mut Vec<Vec<Span>>, theme: &Theme, available: u16, word: &str, value: &str, style: Style) {
    lines.extend(labeled_lines(theme, word, LABEL_WIDTH, value, style, available));
}

fn draw_arm(state: &State, arm: &ArmForm, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let text = theme.style(Slot::Text);
    let available = text_width(area);
    let mut lines = Vec::new();
    push_labeled(&mut lines, theme, available, "cluster", &safe(&state.view.name), theme.style(Slot::Title));
    let what = match arm.access {
        Access::Chaos => "submit commands and inject faults: crash, cut, delay",
        Access::Viewer | Access::Operator => "submit commands; no faults",
    };
    push_labeled(&mut lines, theme, available, "allows", what, text);
    let then = match &arm.then {
        Some(AfterArming::Key { action, .. }) => action::binding(*action).map(|row| row.help.to_owned()),
        Some(AfterArming::Drill(request)) => Some(format!("run the drill: {}", safe(&request.listed.drill.name))),
        None => None,
    };
    if let Some(then) = then {
        push_labeled(&mut lines, theme, available, "then", &then, text);
    }
    let no_drill = state.view.session.arm_error(Access::Chaos);
    if let Some(reason) = &no_drill {
        push_labeled(&mut lines, theme, available, "no drill", reason, theme.style(Slot::Muted));
    }
    let below = draw_body(state, theme, area, buf, "Arm", &lines, 5);
    let chosen = |access| arm.access == access;
    let option = |word: &'static str, chosen: bool, can: bool| {
        let text = if chosen { format!("({word})") } else { format!(" {word} ") };
        let slot = if chosen {
            Slot::Key
        } else if can {
            Slot::Text
        } else {
            Slot::Placeholder
        };
        let style = theme.style(slot);
        [span(text, style), span("  ", style)]
    };
    let field = |writer: &mut LineWriter<'_>, field: Field, word: &str| {
        let here = arm.field == field;
        let (mark, style) = if here { ("> ", Slot::Key) } else { ("  ", Slot::Muted) };
        writer.write(mark, theme.style(style)).write(&format!("{word:<LABEL_WIDTH$}"), theme.style(style));
        here
    };
    let mut writer = LineWriter::new(buf, below, 0, state);
    field(&mut writer, Field::Access, "for");
    let can_drill = no_drill.is_none();
    writer.spans(&option(Access::Operator.arming_name(), chosen(Access::Operator), true));
    writer.spans(&option(Access::Chaos.arming_name(), chosen(Access::Chaos), can_drill));
    for (row, which, word, input, hint) in [
        (1, Field::Reason, "reason", &arm.reason, "recorded in every node's audit log"),
        (2, Field::Time, "duration", &arm.time, "15m"),
    ] {
        let mut writer = LineWriter::new(buf, below, row, state);
        if field(&mut writer, which, word) {
            draw_input(&mut writer, input, theme);
        } else {
            writer.write(input.value(), theme.style(Slot::Input));
        }
        if input.value().is_empty() {
            writer.skip(1).write(hint, theme.style(Slot::Placeholder));
        }
    }
    if let Some(error) = &arm.error {
        LineWriter::new(buf, below, 3, state).write(error, theme.style(Slot::Error));
    }
    let keys = match (can_drill, state.display.is_ascii()) {
        (true, false) => "← → choose  Tab next  Enter arms  Esc cancels",
        (true, true) => "left right choose  Tab next  Enter arms  Esc cancels",
        (false, _) => "Tab next  Enter arms  Esc cancels",
    };
    LineWriter::new(buf, below, 4, state).write(keys, theme.style(Slot::Muted));
}

fn draw_choice(state: &State, pick: &ChoiceDialog, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let text = theme.style(Slot::Text);
    let available = text_width(area);
    let mut lines = Vec::new();
    let name = safe(&state.view.name);
    let title = match pick.question {
        Question::Disarm => {
            push_labeled(&mut lines, theme, available, "cluster", &name, theme.style(Slot::Title));
            push_labeled(&mut lines, theme, available, "armed", &header::mode_label(state), text);
            push_labeled(
                &mut lines,
                theme,
                available,
                "then",
                "this console becomes read-only; its faults are healed",
                text,
            );
            "Disarm"
        }
        Question::Quit => {
            push_labeled(
                &mut lines,
                theme,
                available,
                "cluster",
                &format!("{name}: it keeps running without this console"),
                text,
            );
            let count = injected_fault_count(&state.view);
            let word = if count == 1 { "fault" } else { "faults" };
            let what = format!("{count} active {word} from this console");
            push_labeled(&mut lines, theme, available, "faults", &what, theme.style(Slot::Warn));
            for fault in state.view.faults.iter().take(4) {
                push_labeled(&mut lines, theme, available, "", &health::describe_fault(state, fault), text);
            }
            "Quit"
        }
    };
    let below = draw_body(state, theme, area, buf, title, &lines, 3);
    let mut writer = LineWriter::new(buf, below, 1, state);
    for (at, choice) in pick.question.choices().iter().enumerate() {
        let here = at == pick.chosen;
        let text = if here { format!("({})", choice.label()) } else { format!(" {} ", choice.label()) };
        writer.write(&text, theme.style(if here { Slot::Key } else { Slot::Text })).skip(1);
    }
    let keys = match pick.question {
        Question::Disarm => "Enter confirms  Esc cancels",
        Question::Quit => "Enter confirms  Esc cancels  Ctrl-C quits immediately",
    };
    LineWriter::new(buf, below, 2, state).write(keys, theme.style(Slot::Muted));
}

fn draw_refusal(state: &State, refusal: &Refusal, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let mut lines = Vec::new();
    push_labeled(&mut lines, theme, text_width(area), "because", &safe(&refusal.reason), theme.style(Slot::Warn));
    let mut keys = "Esc closes";
    if let Some(command) = &refusal.command {
        push_labeled(&mut lines, theme, text_width(area), "run", &safe(command), theme.style(Slot::Key));
        keys = "Enter copies the command  Esc closes";
    }
    let below = draw_body(state, theme, area, buf, "The drill was not started", &lines, 2);
    LineWriter::new(buf, below, 1, state).write(keys, theme.style(Slot::Muted));
}

fn draw_preview(state: &State, preview: &Preview, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let mut lines =
        impact_lines(state, &preview.impact, &preview.expected, "", theme.style(Slot::Warn), theme, text_width(area));
    push_stop_answer(&mut lines, state, &preview.operation, theme, text_width(area));
    let below = draw_body(state, theme, area, buf, "Fault", &lines, 2);
    let mut writer = LineWriter::new(buf, below, 1, state);
    writer.write("Enter: do it", theme.style(Slot::Key)).write("  Esc: cancel", theme.style(Slot::Muted));
}

/// Returns the lines that describe an operation, its target, its duration and its forecast.
fn impact_lines(
    state: &State,
    impact: &Impact,
    expected: &str,
    takes: &str,
    style: Style,
    theme: &Theme,
    available: u16,
) -> Vec<Vec<Span>> {
    let text = theme.style(Slot::Text);
    let mut lines = Vec::new();
    push_labeled(&mut lines, theme, available, "do", format!("{}   {takes}", impact.line).trim_end(), style);
    push_labeled(&mut lines, theme, available, "on", &format!("{}; {}", impact.target, impact.count), text);
    let cluster = format!("{}   {}", safe(&state.view.name), header::mode_label(state));
    push_labeled(&mut lines, theme, available, "cluster", &cluster, theme.style(Slot::Title));
    push_labeled(&mut lines, theme, available, "lasts", impact.duration, text);
    push_labeled(&mut lines, theme, available, "expect", expected, text);
    lines
}

/// Adds the answer that the details of a member give, if the operation crashes that member.
fn push_stop_answer(lines: &mut Vec<Vec<Span>>, state: &State, operation: &Operation, theme: &Theme, available: u16) {
    if let Operation::Crash(Target::Node(member)) | Operation::CrashFor { target: Target::Node(member), .. } = operation
    {
        let answer = diagnosis::describe_stop(&state.view, state.session.groups(), *member);
        push_labeled(lines, theme, available, "may stop", &answer, theme.style(Slot::Text));
    }
}

fn draw_confirm(state: &State, confirm: &Confirm, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let impact = &confirm.impact;
    let takes = match (impact.loses_leader, impact.loses_quorum) {
        (true, true) => "loses the leader and the QUORUM",
        (false, true) => "loses the QUORUM",
        (true, false) => "loses the leader",
        (false, false) if matches!(confirm.operation, Operation::Members(_)) => "changes the members",
        (false, false) => "a drill in PRODUCTION",
    };
    let mut lines =
        impact_lines(state, impact, &confirm.expected, takes, theme.style(Slot::Bad), theme, text_width(area));
    push_stop_answer(&mut lines, state, &confirm.operation, theme, text_width(area));
    let below = draw_body(state, theme, area, buf, "Confirm", &lines, 3);
    let mut writer = LineWriter::new(buf, below, 1, state);
    let label = format!("type {} to do it: ", impact.confirmation);
    if width(&label) + 8 < below.width {
        writer.write(&label, theme.style(Slot::Key));
    } else {
        writer.write("type its name: ", theme.style(Slot::Key));
    }
    draw_input(&mut writer, &confirm.typed, theme);
    let mut writer = LineWriter::new(buf, below, 2, state);
    match &confirm.error {
        Some(error) => writer.write(error, theme.style(Slot::Error)),
        None => writer.write("Esc cancels", theme.style(Slot::Muted)),
    };
}
