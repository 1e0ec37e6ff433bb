//! The prompt on the last line, with history, Tab completion and a forecast for the typed command.

use tui_input::{Input, InputRequest};

use super::{ask_written, toast};
use crate::model::NodeView;
use crate::tui::action::{BrowseAction, PromptAction as Act};
use crate::tui::clean::clean;
use crate::tui::completion::{self, Completions};
use crate::tui::effect::Effect;
use crate::tui::elements::{Pane, Tone};
use crate::tui::event::{Code, Key};
use crate::tui::state::{HISTORY_KEPT, Help, InputMode, LOAD_RATE, Prompt, PromptKind, State};
use crate::util::text::is_safe;

/// The maximum line length, which fits an escaped value of 64 KiB.
const LONGEST: usize = 200_000;
/// Pasting more than this many bytes shows a warning.
const LONG_PASTE: usize = 1024;

pub(super) fn open(state: &mut State, kind: PromptKind) {
    open_with(state, kind, String::new());
}

/// Opens the prompt for a write. If the selected node is a leader without a majority, the write is
/// addressed to that node. Otherwise the client would switch to the majority's leader.
pub(super) fn open_submit(state: &mut State) {
    let view = &state.view;
    let is_cut_off =
        |node: &&NodeView| node.is_leader() && !view.members.is_majority(|it| view.are_connected(node.id, it));
    let via = state.selected_node().filter(is_cut_off).map(|node| format!("via {} ", node.id));
    open_with(state, PromptKind::Submit, via.unwrap_or_default());
}

/// Opens a prompt that is prefilled with `line`.
pub(super) fn open_with(state: &mut State, kind: PromptKind, line: String) {
    // An earlier message would hide the forecast of the line.
    state.toast = None;
    let input = Input::new(line);
    state.mode = InputMode::Prompt(Prompt {
        kind,
        input,
        recalled: None,
        draft: String::new(),
        error: None,
        hidden: None,
        completions: None,
    });
}

pub(super) fn act(state: &mut State, action: Act) -> Vec<Effect> {
    let InputMode::Prompt(prompt) = &mut state.mode else { return Vec::new() };
    let offered = prompt.completions.take();
    match action {
        Act::Complete | Act::CompleteBack => {
            complete(state, offered, action == Act::Complete);
            Vec::new()
        }
        Act::Cancel => {
            if prompt.kind == PromptKind::Filter {
                filter_of(state).clear();
            }
            state.mode = InputMode::Browse;
            Vec::new()
        }
        Act::Older => {
            recall(prompt, &state.history[prompt.kind.slot()], true);
            apply_filter(state);
            Vec::new()
        }
        Act::Newer => {
            recall(prompt, &state.history[prompt.kind.slot()], false);
            apply_filter(state);
            Vec::new()
        }
        Act::Accept => accept(state),
    }
}

/// Completes the word before the cursor, cycling through `offered` if completion is already in
/// progress.
fn complete(state: &mut State, offered: Option<Completions>, forward: bool) {
    let InputMode::Prompt(prompt) = &mut state.mode else { return };
    if !matches!(prompt.kind, PromptKind::Command | PromptKind::Submit | PromptKind::Read) {
        return;
    }
    let (typed, rest) = split_at_cursor(&prompt.input);
    let (words, before) = match offered {
        Some(Completions { words, selected }) => (words, Some(selected)),
        None => (completion::candidates(state.grammar, &state.view, &whole(prompt.kind, &typed)), None),
    };
    let Some(last) = words.len().checked_sub(1) else { return };
    let selected = if forward {
        before.map_or(0, |before| (before + 1) % words.len())
    } else {
        before.and_then(|before| before.checked_sub(1)).unwrap_or(last)
    };
    let space = if last == 0 && rest.is_empty() { " " } else { "" };
    let completed = [completion::split_last_word(&typed).0, &words[selected], space].concat();
    prompt.input = insert(&Input::new(rest).with_cursor(0), &completed, LONGEST);
    prompt.error = None;
    prompt.completions = (last > 0).then_some(Completions { words, selected });
}

fn split_at_cursor(input: &Input) -> (String, String) {
    let chars = || input.value().chars();
    (chars().take(input.cursor()).collect(), chars().skip(input.cursor()).collect())
}

fn recall(prompt: &mut Prompt, history: &[String], older: bool) {
    let next = match (prompt.recalled, older) {
        (None, true) => {
            prompt.input.value().clone_into(&mut prompt.draft);
            Some(0)
        }
        (Some(at), true) => Some(at + 1),
        (Some(0) | None, false) => None,
        (Some(at), false) => Some(at - 1),
    };
    let shown = match next {
        None => Some(prompt.draft.clone()),
        Some(at) => history.len().checked_sub(at + 1).map(|place| history[place].clone()),
    };
    if let Some(line) = shown
        && (next.is_some() || prompt.recalled.is_some())
    {
        prompt.recalled = next;
        prompt.input = Input::new(line);
        prompt.error = None;
    }
}

/// Expands a prompt's input to a full command line.
pub(super) fn whole(kind: PromptKind, line: &str) -> String {
    match kind {
        PromptKind::Submit => format!("submit {line}"),
        PromptKind::Read => format!("read {line}"),
        PromptKind::Load if line.contains("/s") => format!("load {line}"),
        PromptKind::Load => format!("load {line}/s"),
        PromptKind::Command | PromptKind::Filter => line.to_owned(),
    }
}

fn accept(state: &mut State) -> Vec<Effect> {
    let InputMode::Prompt(prompt) = &mut state.mode else { return Vec::new() };
    let kind = prompt.kind;
    let mut line = prompt.input.value().trim().to_owned();
    if kind == PromptKind::Filter {
        // The filter was already applied during typing.
        state.mode = InputMode::Browse;
        if !line.is_empty() {
            remember(&mut state.history[kind.slot()], line);
        }
        return Vec::new();
    }
    if line.is_empty() && kind == PromptKind::Load {
        LOAD_RATE.clone_into(&mut line);
    }
    if line.is_empty() {
        state.mode = InputMode::Browse;
        return Vec::new();
    }
    if kind == PromptKind::Command && (line == "?" || line.eq_ignore_ascii_case("help")) {
        state.mode = InputMode::Help(Help::default());
        return Vec::new();
    }
    if let (PromptKind::Command, ("ctx" | "context", name)) = (kind, crate::model::values::split_first_word(&line)) {
        let chosen = state.attachment.context(name, &state.view);
        prompt.error = chosen.as_ref().err().map(|why| clean(why));
        return chosen.map(Effect::SwitchContext).into_iter().collect();
    }
    if let Some(hidden) = prompt.hidden {
        prompt.error = Some(format!("{}; clear the line with Ctrl-U and type it again", cannot_be_seen(hidden)));
        return Vec::new();
    }
    match state.grammar.parse(&state.view.with_node_numbers(&whole(kind, &line))) {
        Err(error) => {
            let is_read = kind == PromptKind::Submit
                && line.contains(' ')
                && state.grammar.parse(&whole(PromptKind::Read, &line)).is_ok();
            prompt.error = Some(if is_read {
                format!("this is a read: press Esc, then {}", state.keymap.key_of(BrowseAction::Read))
            } else {
                clean(&error.sentence)
            });
            Vec::new()
        }
        Ok(operation) => {
            remember(&mut state.history[kind.slot()], line);
            state.mode = InputMode::Browse;
            ask_written(state, operation)
        }
    }
}

fn remember(history: &mut Vec<String>, line: String) {
    history.retain(|earlier| *earlier != line);
    history.push(line);
    if history.len() > HISTORY_KEPT {
        history.remove(0);
    }
}

/// Opens a prompt to edit the focused pane's filter.
pub(super) fn open_filter(state: &mut State) {
    let filter = filter_of(state).clone();
    open_with(state, PromptKind::Filter, filter);
}

/// Returns the filter of the focused pane.
const fn filter_of(state: &mut State) -> &mut String {
    match state.focus {
        Pane::Nodes | Pane::Log => &mut state.filters.nodes,
        Pane::Events => &mut state.filters.events,
    }
}

/// Applies the text of an open filter prompt to the focused pane.
fn apply_filter(state: &mut State) {
    if let InputMode::Prompt(Prompt { kind: PromptKind::Filter, input, .. }) = &state.mode {
        let typed = input.value().trim().to_owned();
        *filter_of(state) = typed;
        state.events.at = None;
    }
}

/// Submits the last command again.
pub(super) fn again(state: &mut State) -> Vec<Effect> {
    let last = state.history[PromptKind::Submit.slot()].last();
    match last.map(|line| state.grammar.parse(&whole(PromptKind::Submit, line))) {
        Some(Ok(operation)) => ask_written(state, operation),
        Some(Err(error)) => {
            toast(state, Tone::Warn, clean(&error.sentence));
            Vec::new()
        }
        None => {
            open(state, PromptKind::Submit);
            Vec::new()
        }
    }
}

/// Applies an editing key to the prompt.
pub(super) fn edit(state: &mut State, key: Key) {
    let InputMode::Prompt(prompt) = &mut state.mode else { return };
    prompt.completions = None;
    if let Code::Char(c) = key.code
        && !key.ctrl
        && !key.alt
        && !is_safe(c.encode_utf8(&mut [0; 4]))
    {
        prompt.hidden = Some(c);
        prompt.error = Some(cannot_be_seen(c));
        return;
    }
    if let Some(request) = request(key)
        && (prompt.input.value().len() < LONGEST || !matches!(request, InputRequest::InsertChar(_)))
    {
        prompt.input.handle(request);
        prompt.error = None;
        if prompt.input.value().is_empty() {
            prompt.hidden = None;
        }
    }
    apply_filter(state);
}

/// Returns the error for an invisible character, which is rejected because the user cannot review
/// it.
fn cannot_be_seen(hidden: char) -> String {
    let code = u32::from(hidden);
    format!("U+{code:04X} is invisible: write it as \"\\u{{{code:x}}}\", in quotes")
}

/// Maps a key to a text editing command.
pub(super) fn request(key: Key) -> Option<InputRequest> {
    Some(match key.code {
        Code::Char('a') if key.ctrl => InputRequest::GoToStart,
        Code::Char('e') if key.ctrl => InputRequest::GoToEnd,
        Code::Char('u') if key.ctrl => InputRequest::DeleteFromStart,
        Code::Char('k') if key.ctrl => InputRequest::DeleteTillEnd,
        Code::Char('w') if key.ctrl => InputRequest::DeletePrevWord,
        Code::Char('h') if key.ctrl => InputRequest::DeletePrevChar,
        Code::Char(c) if !key.ctrl && !key.alt && is_safe(c.encode_utf8(&mut [0; 4])) => InputRequest::InsertChar(c),
        Code::Backspace => InputRequest::DeletePrevChar,
        Code::Delete => InputRequest::DeleteNextChar,
        Code::Left if key.ctrl || key.alt => InputRequest::GoToPrevWord,
        Code::Right if key.ctrl || key.alt => InputRequest::GoToNextWord,
        Code::Left => InputRequest::GoToPrevChar,
        Code::Right => InputRequest::GoToNextChar,
        Code::Home => InputRequest::GoToStart,
        Code::End => InputRequest::GoToEnd,
        Code::Char(_)
        | Code::Enter
        | Code::Esc
        | Code::Tab
        | Code::BackTab
        | Code::Up
        | Code::Down
        | Code::PageUp
        | Code::PageDown
        | Code::F(_)
        | Code::Other => return None,
    })
}

/// Returns `input` with `text` inserted at the cursor, truncating `text` to respect the length
/// limit.
pub(super) fn insert(input: &Input, text: &str, longest: usize) -> Input {
    let room = longest.saturating_sub(input.value().len());
    let (mut value, rest) = split_at_cursor(input);
    value.extend(text.chars().take(room));
    let cursor = value.chars().count();
    Input::new(value + &rest).with_cursor(cursor)
}

/// Pastes text into the prompt as one line. Text with invisible characters is rejected, because
/// silently rewriting it could address a different key.
pub(super) fn paste(state: &mut State, text: &str) {
    let InputMode::Prompt(prompt) = &mut state.mode else { return };
    prompt.completions = None;
    let trimmed = text.trim_end_matches(['\r', '\n']);
    let lines = trimmed.lines().count();
    let line = trimmed.lines().collect::<Vec<_>>().join(" ").replace('\t', " ");
    if let Some(hidden) = line.chars().find(|c| !is_safe(c.encode_utf8(&mut [0; 4]))) {
        prompt.error = Some(format!("not pasted: {}", cannot_be_seen(hidden)));
        return;
    }
    prompt.input = insert(&prompt.input, &line, LONGEST);
    prompt.error = None;
    apply_filter(state);
    if lines > 1 || trimmed.len() > LONG_PASTE {
        let size = trimmed.len();
        toast(state, Tone::Warn, format!("pasted {lines} lines, {size} bytes, as one line: check it first"));
    }
}
