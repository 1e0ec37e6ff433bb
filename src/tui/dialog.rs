//! Dialogs for arming, for confirming dangerous operations, and for quitting with active faults.
//!
//! The most damaging choice is never the default. The input field and the cancel hint stay visible
//! at every size that shows panes.

use tui_input::Input;

use super::drills::DrillWish;
use crate::model::impact::Impact;
use crate::model::{Access, Operation};

/// How long a new dialog ignores keys, in milliseconds. Earlier keys were meant for the previous
/// screen.
pub const SWALLOW_MS: u64 = 200;

/// An open dialog.
#[derive(Clone, Debug)]
pub enum Dialog {
    /// Asks for the access level, reason and duration for arming the session.
    Arm(Arm),
    /// Offers a fixed set of choices.
    Pick(Pick),
    /// Previews a fault that was triggered by a single key.
    Preview(Box<Preview>),
    /// Asks the user to confirm a dangerous operation by typing a name.
    Confirm(Box<Confirm>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    /// The access level: operate or drill.
    What,
    /// The reason, kept in the audit log.
    Reason,
    /// The time after which the session is disarmed.
    Time,
}

impl Field {
    /// All fields, in tab order.
    pub const ALL: [Self; 3] = [Self::What, Self::Reason, Self::Time];
}

/// The form for arming the session.
#[derive(Clone, Debug)]
pub struct Arm {
    /// The requested access level.
    pub access: Access,
    pub field: Field,
    pub reason: Input,
    /// The duration, as typed.
    pub time: Input,
    /// The validation error, if any.
    pub error: Option<String>,
}

impl Default for Arm {
    fn default() -> Self {
        Self {
            access: Access::Operator,
            field: Field::What,
            reason: Input::default(),
            time: Input::new(String::from("15m")),
            error: None,
        }
    }
}

/// The question that a choice dialog asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Whether to disarm the session.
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
    #[must_use]
    pub const fn choices(self) -> &'static [Choice] {
        match self {
            Self::Disarm => &[Choice::Disarm, Choice::Cancel],
            Self::Quit => &[Choice::Heal, Choice::Leave, Choice::Cancel],
        }
    }
}

impl Choice {
    /// Returns the label, whose first letter is the shortcut key.
    #[must_use]
    pub const fn label(self) -> &'static str {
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
pub struct Pick {
    pub question: Question,
    /// The index of the selected choice.
    pub chosen: usize,
    /// When the dialog opened, in milliseconds of real time.
    pub opened_ms: u64,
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
    /// When the dialog opened, in milliseconds of real time.
    pub opened_ms: u64,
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
    pub drill: Option<DrillWish>,
    /// The error shown after a wrong name was typed.
    pub error: Option<String>,
    /// When the dialog opened, in milliseconds of real time.
    pub opened_ms: u64,
}
