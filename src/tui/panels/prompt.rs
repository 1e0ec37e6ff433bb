//! The prompt on the last line, with history, Tab completion and a forecast for the typed command.

use std::borrow::Cow;

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};
use tui_input::{Input, InputRequest};

use super::search::FilteredList;
use super::tabs::{self, Tab};
use crate::model::topology::Topology;

use crate::model::grammar::{Grammar, GrammarError};
use crate::model::{ClusterView, NodeView, Operation};
use crate::raft::MessageKind;
use crate::tui::action::PromptAction;
use crate::tui::effect::Effect;
use crate::tui::elements::{Pane, Tone};
use crate::tui::event::{Key, KeyCode};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{request_typed, toast};
use crate::tui::widgets::frame::clear;
use crate::tui::widgets::text::{tone_style, width};
use crate::tui::widgets::writer::{LineWriter, draw_input};
use crate::tui::{command, replay};
use crate::util::text::{is_safe, safe};

/// The maximum number of lines in each prompt history.
const MAX_HISTORY: usize = 200;

/// The load rate used when the prompt is left empty, in commands per second.
const DEFAULT_LOAD_RATE: &str = "20";

/// The maximum line length, which fits an escaped value of 64 KiB.
const MAX_LINE_LEN: usize = 200_000;
/// Pasting more than this many bytes shows a warning.
const LONG_PASTE: usize = 1024;

/// The purpose of a prompt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromptKind {
    /// A command for the state machine.
    Submit,
    /// A key to read.
    Read,
    /// A load rate in commands per second.
    Load,
    Command,
    /// A filter for the focused pane.
    Filter,
}

impl PromptKind {
    /// All prompt kinds. Each has its own history.
    pub(crate) const ALL: [Self; 5] = [Self::Submit, Self::Read, Self::Load, Self::Command, Self::Filter];

    /// Returns the label shown before the input.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Submit => "submit",
            Self::Read => "read",
            Self::Load => "load, writes per second",
            Self::Command => ":",
            Self::Filter => "filter",
        }
    }

    /// Returns example input, shown while the line is empty.
    pub(crate) fn placeholder(self, grammar: Grammar) -> Cow<'static, str> {
        match self {
            Self::Submit => grammar.commands().command_examples().join(" | ").into(),
            Self::Read => grammar.commands().query_examples().first().copied().unwrap_or_default().into(),
            Self::Load => DEFAULT_LOAD_RATE.into(),
            Self::Command => "crash leader | partition 1,2/3,4,5 | delay n3>n5 80ms | loss n2 20% | heal".into(),
            Self::Filter => "words: n3 votes | follower down".into(),
        }
    }

    /// Each kind of prompt has its own input history. Returns the index of the history for this
    /// kind.
    pub(crate) const fn slot(self) -> usize {
        match self {
            Self::Submit => 0,
            Self::Read => 1,
            Self::Load => 2,
            Self::Command => 3,
            Self::Filter => 4,
        }
    }
}

/// The state of the open prompt.
#[derive(Clone, Debug)]
pub struct Prompt {
    pub kind: PromptKind,
    pub input: Input,
    /// The recalled history entry, counted from the newest, or `None` for newly typed text.
    pub recalled: Option<usize>,
    /// The typed text, saved while the user browses the history.
    pub draft: String,
    /// Why the line could not be run.
    pub error: Option<String>,
    /// An invisible character that was typed and dropped. While this is set, the line cannot be
    /// submitted.
    pub hidden: Option<char>,
    /// The current Tab completions. Any other key clears them.
    pub completions: Option<Completions>,
}

/// The previously submitted lines of each [`PromptKind`], oldest first.
#[derive(Clone, Debug, Default)]
pub struct PromptHistory {
    lines: [Vec<String>; PromptKind::ALL.len()],
}

/// The completions that Tab cycles through.
#[derive(Clone, Debug)]
pub struct Completions {
    pub words: Vec<String>,
    /// The index of the completion currently inserted in the line.
    pub selected: usize,
}

pub(crate) fn open(state: &mut State, kind: PromptKind) {
    open_with(state, kind, String::new());
}

/// Opens the prompt for a write. If a leader is cut off from the majority, prefills the prompt with
/// `via NODE`, or else the write would be sent again to the next leader. Once the majority has its
/// own leader, that one gets the write unless the old one is selected.
pub(crate) fn open_submit(state: &mut State) {
    let view = &state.view;
    let is_cut_off = |node: &&NodeView| {
        node.is_leader() && !view.members.is_majority(|it| Topology::of(view).are_connected(node.id, it))
    };
    let target = state.selected_node().filter(is_cut_off).or_else(|| view.leader().filter(is_cut_off));
    open_with(state, PromptKind::Submit, target.map_or_default(|node| format!("via {} ", node.id)));
}

/// Opens a prompt that is prefilled with `line`.
pub(crate) fn open_with(state: &mut State, kind: PromptKind, line: String) {
    // Clear the toast, which would hide the forecast for the prefilled command.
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

pub(crate) fn handle_action(state: &mut State, action: PromptAction) -> Vec<Effect> {
    let InputMode::Prompt(prompt) = &mut state.mode else { return Vec::new() };
    let offered = prompt.completions.take();
    match action {
        PromptAction::Complete | PromptAction::CompleteBack => {
            complete(state, offered, action == PromptAction::Complete);
            Vec::new()
        }
        PromptAction::Cancel => {
            if prompt.kind == PromptKind::Filter {
                focused_filter(state).clear();
            }
            state.mode = InputMode::Browse;
            Vec::new()
        }
        PromptAction::Older => {
            recall(prompt, &state.panels.prompt.lines[prompt.kind.slot()], true);
            apply_filter(state);
            Vec::new()
        }
        PromptAction::Newer => {
            recall(prompt, &state.panels.prompt.lines[prompt.kind.slot()], false);
            apply_filter(state);
            Vec::new()
        }
        PromptAction::Accept => accept(state),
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
        None => (candidates(state.session.grammar(), &state.view, &command_line(prompt.kind, &typed)), None),
    };
    let Some(last) = words.len().checked_sub(1) else { return };
    let selected = if forward {
        before.map_or(0, |before| (before + 1) % words.len())
    } else {
        before.and_then(|before| before.checked_sub(1)).unwrap_or(last)
    };
    let space = if last == 0 && rest.is_empty() { " " } else { "" };
    let completed = [split_last_word(&typed).0, &words[selected], space].concat();
    prompt.input = insert(&Input::new(rest).with_cursor(0), &completed, MAX_LINE_LEN);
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
pub(crate) fn command_line(kind: PromptKind, line: &str) -> String {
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
            push_history(&mut state.panels.prompt.lines[kind.slot()], line);
        }
        return Vec::new();
    }
    if line.is_empty() && kind == PromptKind::Load {
        DEFAULT_LOAD_RATE.clone_into(&mut line);
    }
    if line.is_empty() {
        state.mode = InputMode::Browse;
        return Vec::new();
    }
    if kind == PromptKind::Command && (line == "?" || line.eq_ignore_ascii_case("help")) {
        state.mode = InputMode::Help(FilteredList::default());
        return Vec::new();
    }
    if let (PromptKind::Command, ("ctx" | "context", name)) = (kind, crate::model::values::split_first_word(&line)) {
        let chosen = state.session.attachment().context(name, &state.view);
        prompt.error = chosen.as_ref().err().map(|reason| safe(reason));
        return chosen.map(Effect::SwitchContext).into_iter().collect();
    }
    if let Some(tab) = Tab::named(&line).filter(|_| kind == PromptKind::Command) {
        return tabs::open(state, tab);
    }
    if let (PromptKind::Command, ("theme", name)) = (kind, crate::model::values::split_first_word(&line)) {
        state.mode = InputMode::Browse;
        return vec![if name.is_empty() { Effect::NextTheme } else { Effect::Theme(name.to_owned()) }];
    }
    if let (PromptKind::Command, ("drill" | "drills", name)) = (kind, crate::model::values::split_first_word(&line)) {
        let name = name.to_owned();
        push_history(&mut state.panels.prompt.lines[kind.slot()], line);
        state.mode = InputMode::Browse;
        return if state.replay.is_some() { replay::refuse(state) } else { vec![Effect::OpenDrills(name)] };
    }
    if let Some(hidden) = prompt.hidden {
        prompt.error = Some(format!("{}; clear the line with Ctrl-U and type it again", invisible_char_error(hidden)));
        return Vec::new();
    }
    match parse(state.session.grammar(), &state.view, kind, &line) {
        Err(error) => {
            prompt.error = Some(safe(&error.message));
            Vec::new()
        }
        Ok(operation) => {
            push_history(&mut state.panels.prompt.lines[kind.slot()], line);
            state.mode = InputMode::Browse;
            request_typed(state, operation)
        }
    }
}

/// Parses a line. The prompt for writes also takes a query, which changes nothing.
fn parse(grammar: Grammar, view: &ClusterView, kind: PromptKind, line: &str) -> Result<Operation, GrammarError> {
    if kind == PromptKind::Command {
        return grammar.parse_typed(line, view);
    }
    let parsed = grammar.parse(&view.with_node_numbers(&command_line(kind, line)));
    // Without one of these keywords, any single word would be read as a key.
    let is_query = line.split_whitespace().any(|word| ["get", "list"].contains(&word.to_lowercase().as_str()));
    if parsed.is_err() && kind == PromptKind::Submit && grammar.is_key_value() && is_query {
        return parse(grammar, view, PromptKind::Read, line).or(parsed);
    }
    parsed
}

fn push_history(history: &mut Vec<String>, line: String) {
    history.retain(|earlier| *earlier != line);
    history.push(line);
    if history.len() > MAX_HISTORY {
        history.remove(0);
    }
}

/// Opens a prompt to edit the focused pane's filter.
pub(crate) fn open_filter(state: &mut State) {
    let filter = focused_filter(state).clone();
    open_with(state, PromptKind::Filter, filter);
}

/// Returns the filter of the focused pane.
const fn focused_filter(state: &mut State) -> &mut String {
    match state.layout.focus() {
        Pane::Nodes | Pane::Log | Pane::Charts => state.panels.nodes.filter_mut(),
        Pane::Events => state.panels.events.filter_mut(),
    }
}

/// Applies the text of an open filter prompt to the focused pane.
fn apply_filter(state: &mut State) {
    if let InputMode::Prompt(Prompt { kind: PromptKind::Filter, input, .. }) = &state.mode {
        let typed = input.value().trim().to_owned();
        *focused_filter(state) = typed;
        state.events.cursor = None;
    }
}

/// Submits the last command again.
pub(crate) fn resubmit(state: &mut State) -> Vec<Effect> {
    let last = state.panels.prompt.lines[PromptKind::Submit.slot()].last();
    match last.map(|line| parse(state.session.grammar(), &state.view, PromptKind::Submit, line)) {
        Some(Ok(operation)) => request_typed(state, operation),
        Some(Err(error)) => {
            toast(state, Tone::Warn, safe(&error.message));
            Vec::new()
        }
        None => {
            open(state, PromptKind::Submit);
            Vec::new()
        }
    }
}

/// Applies an editing key to the prompt.
pub(crate) fn edit(state: &mut State, key: Key) {
    let InputMode::Prompt(prompt) = &mut state.mode else { return };
    prompt.completions = None;
    if let KeyCode::Char(c) = key.code
        && !key.ctrl
        && !key.alt
        && !is_safe(c.encode_utf8(&mut [0; 4]))
    {
        prompt.hidden = Some(c);
        prompt.error = Some(invisible_char_error(c));
        return;
    }
    if let Some(request) = edit_request(key)
        && (prompt.input.value().len() < MAX_LINE_LEN || !matches!(request, InputRequest::InsertChar(_)))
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
fn invisible_char_error(hidden: char) -> String {
    let code = u32::from(hidden);
    format!("U+{code:04X} is invisible: write it as \"\\u{{{code:x}}}\", in quotes")
}

/// Maps a key to a text editing command.
pub(crate) fn edit_request(key: Key) -> Option<InputRequest> {
    Some(match key.code {
        KeyCode::Char('a') if key.ctrl => InputRequest::GoToStart,
        KeyCode::Char('e') if key.ctrl => InputRequest::GoToEnd,
        KeyCode::Char('u') if key.ctrl => InputRequest::DeleteFromStart,
        KeyCode::Char('k') if key.ctrl => InputRequest::DeleteTillEnd,
        KeyCode::Char('w') if key.ctrl => InputRequest::DeletePrevWord,
        KeyCode::Char('b') if key.alt => InputRequest::GoToPrevWord,
        KeyCode::Char('f') if key.alt => InputRequest::GoToNextWord,
        KeyCode::Char('d') if key.alt => InputRequest::DeleteNextWord,
        KeyCode::Char('h') if key.ctrl => InputRequest::DeletePrevChar,
        KeyCode::Char(c) if !key.ctrl && !key.alt && is_safe(c.encode_utf8(&mut [0; 4])) => InputRequest::InsertChar(c),
        KeyCode::Backspace => InputRequest::DeletePrevChar,
        KeyCode::Delete => InputRequest::DeleteNextChar,
        KeyCode::Left if key.ctrl || key.alt => InputRequest::GoToPrevWord,
        KeyCode::Right if key.ctrl || key.alt => InputRequest::GoToNextWord,
        KeyCode::Left => InputRequest::GoToPrevChar,
        KeyCode::Right => InputRequest::GoToNextChar,
        KeyCode::Home => InputRequest::GoToStart,
        KeyCode::End => InputRequest::GoToEnd,
        _ => return None,
    })
}

/// Returns `input` with `text` inserted at the cursor, truncating `text` to respect the length
/// limit.
pub(crate) fn insert(input: &Input, text: &str, max_len: usize) -> Input {
    let available = max_len.saturating_sub(input.value().len());
    let (mut value, rest) = split_at_cursor(input);
    value.extend(text.chars().take(available));
    let cursor = value.chars().count();
    Input::new(value + &rest).with_cursor(cursor)
}

/// Pastes text into the prompt as one line. Text with invisible characters is rejected. Silently
/// removing them could make the command read or write a different key in the store.
pub(crate) fn paste(state: &mut State, text: &str) {
    let InputMode::Prompt(prompt) = &mut state.mode else { return };
    prompt.completions = None;
    let trimmed = text.trim_end_matches(['\r', '\n']);
    let lines = trimmed.lines().count();
    let line = trimmed.lines().collect::<Vec<_>>().join(" ").replace('\t', " ");
    if let Some(hidden) = line.chars().find(|c| !is_safe(c.encode_utf8(&mut [0; 4]))) {
        prompt.error = Some(format!("not pasted: {}", invisible_char_error(hidden)));
        return;
    }
    prompt.input = insert(&prompt.input, &line, MAX_LINE_LEN);
    prompt.error = None;
    apply_filter(state);
    if lines > 1 || trimmed.len() > LONG_PASTE {
        let size = trimmed.len();
        toast(state, Tone::Warn, format!("pasted {lines} lines, {size} bytes, as one line: check it first"));
    }
}

/// Splits a line before its last word. The word is empty if the line ends in a space.
fn split_last_word(line: &str) -> (&str, &str) {
    line.split_at(line.rfind(' ').map_or(0, |space| space + 1))
}

/// Returns the completions for the last word of `line`, in help order. They come from the grammar's
/// usage lines, so new operations need no code here.
pub(crate) fn candidates(grammar: Grammar, view: &ClusterView, line: &str) -> Vec<String> {
    let line = line.to_lowercase();
    let (before, begun) = split_last_word(&line);
    let typed: Vec<&str> = before.split_whitespace().collect();
    let mut found = Vec::new();
    for form in grammar.help().flat_map(|(usage, _)| expand_usage(usage)) {
        let fits = form.iter().zip(&typed).all(|(part, word)| part.split('|').any(|one| one == *word || is_value(one)));
        let next = form.get(typed.len()).filter(|_| fits).into_iter().flat_map(|part| part.split('|'));
        for word in next.flat_map(|part| words_for(grammar, view, part, begun)) {
            if word.to_lowercase().starts_with(begun) && !found.contains(&word) {
                found.push(word);
            }
        }
    }
    found
}

/// Returns every form of a usage line as a list of words. Each `[optional]` part is included in
/// some forms and omitted in the others.
fn expand_usage(usage: &str) -> Vec<Vec<&str>> {
    let mut forms = vec![Vec::new()];
    for (at, piece) in usage.split(['[', ']']).enumerate() {
        let without = if at % 2 == 1 { forms.clone() } else { Vec::new() };
        for form in &mut forms {
            form.extend(piece.split_whitespace());
        }
        forms.splice(..0, without);
    }
    forms
}

/// Returns whether a word of a usage line stands for a value, such as `TIME`.
fn is_value(part: &str) -> bool {
    part.contains(|c: char| c.is_ascii_uppercase() || c == '…')
}

/// Returns the completions for `part`, which is one word of a usage line. `begun` is what the user
/// has typed of it. Numbers and free text have no completions.
fn words_for(grammar: Grammar, view: &ClusterView, part: &str, begun: &str) -> Vec<String> {
    let nodes = view.nodes.iter().map(|node| node.id.to_string());
    match (part, begun.split_once('>')) {
        ("LINK" | "LINKS", Some((from, _))) => {
            nodes.filter(|to| to != from.trim_end_matches('<')).map(|to| format!("{from}>{to}")).collect()
        }
        ("LINKS", None) => nodes.chain([String::from("all")]).collect(),
        ("NODE", _) => nodes.collect(),
        ("type=MESSAGE", _) => MessageKind::ALL.iter().map(|kind| format!("type={kind}")).collect(),
        ("COMMAND", _) => {
            let examples = grammar.commands().command_examples().iter();
            examples.filter_map(|example| example.split(' ').next()).map(str::to_owned).collect()
        }
        _ if is_value(part) => Vec::new(),
        _ => vec![part.to_owned()],
    }
}

/// Draws the prompt in `area`, and its completions, error or forecast in the rows above.
pub(crate) fn draw(state: &State, prompt: &Prompt, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let above = Rect { y: area.y.saturating_sub(1), ..area };
    draw_prompt_line(state, prompt, theme, area, buf);
    if let Some(completions) = &prompt.completions {
        draw_completions(state, completions, theme, Rect { y: above.y.saturating_sub(1), ..area }, buf);
        clear(theme, above, buf);
    }
    let message = prompt.error.as_deref().map(|error| (error, theme.style(Slot::Error)));
    let toast = state.toast.as_ref().map(|toast| (toast.text.as_str(), tone_style(theme, toast.tone)));
    let typed = Some(prompt).filter(|prompt| prompt.kind == PromptKind::Command);
    let usage = typed.and_then(|prompt| command::usage(state.session.grammar(), prompt.input.value()));
    let forecast = typed.and_then(|prompt| {
        command::forecast(state.session.grammar(), state.session.capabilities(), &state.view, prompt.input.value())
    });
    if let Some((text, style)) = message.or(toast) {
        clear(theme, above, buf);
        LineWriter::new(buf, above, 0, state).skip(1).write(text, style);
    } else if let Some(forecast) = forecast {
        clear(theme, above, buf);
        let slot = if forecast.is_ok() { Slot::Text } else { Slot::Bad };
        let text = forecast.unwrap_or_else(|reason| reason);
        LineWriter::new(buf, above, 0, state).skip(1).write(&text, theme.style(slot));
    } else if let Some((syntax, what)) = usage {
        clear(theme, above, buf);
        let mut writer = LineWriter::new(buf, above, 0, state);
        writer.skip(1).write(syntax, theme.style(Slot::Key)).skip(2).write(&what, theme.style(Slot::Muted));
    }
}

/// Draws as many completions as fit, including the selected one.
fn draw_completions(state: &State, completions: &Completions, theme: &Theme, row: Rect, buf: &mut Buffer) {
    let Completions { words, selected } = completions;
    let columns =
        |first: usize| words[first..=*selected].iter().map(|word| usize::from(width(word)) + 2).sum::<usize>();
    let first = (0..*selected).find(|first| columns(*first) < usize::from(row.width)).unwrap_or(*selected);
    clear(theme, row, buf);
    let mut writer = LineWriter::new(buf, row, 0, state);
    for (at, word) in words.iter().enumerate().skip(first) {
        writer.write(&format!(" {word} "), theme.style(if at == *selected { Slot::Cursor } else { Slot::Text }));
    }
}

fn full_label(kind: PromptKind) -> String {
    match kind.label() {
        ":" => String::from(":"),
        label => format!("{label}> "),
    }
}

/// Returns where the next character of an open prompt appears. Input methods compose their text there.
pub(crate) fn cursor(state: &State) -> Option<Position> {
    let InputMode::Prompt(prompt) = &state.mode else { return None };
    let row = state.areas().hints;
    let start = 1 + width(&full_label(prompt.kind));
    let available = row.width.checked_sub(start + 2)?.max(1);
    let offset = prompt.input.visual_cursor().saturating_sub(prompt.input.visual_scroll(available.into()));
    Some(Position::new(start + offset as u16, row.y))
}

fn draw_prompt_line(state: &State, prompt: &Prompt, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let label = full_label(prompt.kind);
    let mut writer = LineWriter::new(buf, area, 0, state);
    writer.skip(1).write(&label, theme.style(Slot::Key));
    draw_input(&mut writer, &prompt.input, theme);
    if prompt.input.value().is_empty() {
        writer.skip(1).write(&prompt.kind.placeholder(state.session.grammar()), theme.style(Slot::Placeholder));
    }
    let hint =
        if prompt.kind == PromptKind::Command { "Tab complete  Enter go  Esc cancel" } else { "Enter go  Esc cancel" };
    if writer.remaining() > width(hint) + 2 {
        let column = area.right().saturating_sub(width(hint) + 1);
        writer.advance_to(column).write(hint, theme.style(Slot::Muted));
    }
}
