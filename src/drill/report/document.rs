//! A document tree that renders as plain text, Markdown or HTML.
//!
//! The Markdown and HTML renderers escape text from clusters and files, so that it cannot change
//! the structure of a report.

use std::fmt::Display;

use super::verdict::DrillVerdict;
use crate::drill::verify::watch::ConditionStatus;
use crate::util::text::{escape_markup, safe};
use crate::util::time::ClusterTime;

/// A piece of inline content.
#[derive(Clone)]
pub(crate) enum Span {
    /// Trusted text from raft-tui itself, which is never escaped.
    Literal(String),
    /// Untrusted text, which is escaped in Markdown and HTML.
    Plain(String),
    /// Untrusted text in which the HTML renderer shows backtick-quoted parts as code.
    Prose(String),
    Code(String),
    Strong(Vec<Self>),
    Muted(Vec<Self>),
    Verdict(DrillVerdict),
    /// A time in our own words. In HTML it leads to that moment of the replay.
    Moment {
        text: String,
        at: ClusterTime,
    },
}

/// Builds a `Vec<Span>` from spans and string literals.
macro_rules! spans {
    ($($span:expr),* $(,)?) => { vec![$($crate::drill::report::document::Span::from($span)),*] };
}
pub(crate) use spans;

impl From<&'static str> for Span {
    fn from(text: &'static str) -> Self {
        literal(text)
    }
}

pub(crate) fn literal(value: impl Display) -> Span {
    Span::Literal(value.to_string())
}

pub(crate) fn plain(text: &str) -> Span {
    Span::Plain(text.to_owned())
}

pub(super) fn prose(text: &str) -> Span {
    Span::Prose(text.to_owned())
}

pub(super) fn code(text: &str) -> Span {
    Span::Code(text.to_owned())
}

impl Span {
    fn to_text(&self) -> String {
        match self {
            Self::Literal(text)
            | Self::Plain(text)
            | Self::Prose(text)
            | Self::Code(text)
            | Self::Moment { text, .. } => text.clone(),
            Self::Strong(spans) | Self::Muted(spans) => inline_text(spans),
            Self::Verdict(verdict) => verdict.to_string(),
        }
    }

    fn to_markdown(&self) -> String {
        match self {
            Self::Literal(text) | Self::Moment { text, .. } => text.clone(),
            Self::Plain(text) | Self::Prose(text) => escape_markdown(text),
            Self::Code(text) => markdown_code(&safe(text)),
            Self::Strong(spans) => format!("**{}**", inline_markdown(spans)),
            Self::Muted(spans) => inline_markdown(spans),
            Self::Verdict(verdict) => verdict.to_string(),
        }
    }

    /// Only in a table does a bar in code need a backslash.
    fn to_markdown_cell(&self) -> String {
        match self {
            Self::Code(_) => self.to_markdown().replace('|', "\\|"),
            Self::Strong(spans) => format!("**{}**", join(spans, "", Self::to_markdown_cell)),
            Self::Muted(spans) => join(spans, "", Self::to_markdown_cell),
            _ => self.to_markdown(),
        }
    }

    pub(super) fn to_html(&self) -> String {
        match self {
            Self::Literal(text) => text.clone(),
            Self::Moment { text, at } => format!("<a href=\"#us={}\">{text}</a>", at.as_micros()),
            Self::Plain(text) => escape_html(text),
            Self::Prose(text) => prose_to_html(text),
            Self::Code(text) => format!("<code>{}</code>", escape_html(text)),
            Self::Strong(spans) => format!("<strong>{}</strong>", inline_html(spans)),
            Self::Muted(spans) => format!("<span class=\"quiet\">{}</span>", inline_html(spans)),
            Self::Verdict(verdict) => format!("<span class=\"verdict {}\">{verdict}</span>", verdict.name()),
        }
    }
}

pub(crate) struct ListItem {
    /// The label that precedes the item in plain text.
    label: Option<&'static str>,
    /// The status that is shown as an icon in HTML.
    status: Option<ConditionStatus>,
    content: Vec<Span>,
}

impl ListItem {
    pub(crate) const fn new(content: Vec<Span>) -> Self {
        Self { label: None, status: None, content }
    }

    pub(super) const fn checked(status: ConditionStatus, content: Vec<Span>) -> Self {
        Self { label: Some(status.label()), status: Some(status), content }
    }

    pub(super) fn labeled(label: &'static str, text: &str) -> Self {
        Self { label: Some(label), status: None, content: vec![plain(text)] }
    }

    fn to_text(&self) -> String {
        self.label.map_or_default(|label| format!("{label:<8} ")) + &inline_text(&self.content)
    }

    fn to_markdown(&self) -> String {
        format!("- {}\n", inline_markdown(&self.content))
    }

    fn to_html(&self) -> String {
        let content = inline_html(&self.content);
        let Some(status) = self.status else { return format!("<li><span class=\"mark\"></span>{content}</li>\n") };
        let (class, icon, label) = match status {
            ConditionStatus::Held => ("yes", "✓", "held"),
            ConditionStatus::Failed => ("no", "✗", "failed"),
            ConditionStatus::Unknown => ("unknown", "?", "unknown"),
        };
        format!("<li><span class=\"mark {class}\" role=\"img\" aria-label=\"{label}\">{icon}</span>{content}</li>\n")
    }
}

enum Block {
    Heading {
        level: usize,
        title: Vec<Span>,
    },
    Paragraph {
        class: Option<&'static str>,
        content: Vec<Span>,
    },
    List(Vec<ListItem>),
    Table {
        header: Vec<&'static str>,
        /// Whether HTML shows the header too.
        is_titled: bool,
        rows: Vec<Vec<Span>>,
    },
    Section {
        title: Vec<Span>,
        body: Document,
    },
    /// The lines of a file, shown as they are.
    Listing(Vec<String>),
    Html(String),
}

impl Block {
    fn to_lines(&self) -> Vec<String> {
        match self {
            Self::Heading { title: content, .. } | Self::Paragraph { content, .. } => vec![inline_text(content)],
            Self::List(items) => items.iter().map(ListItem::to_text).collect(),
            Self::Table { rows, .. } => rows.iter().map(|row| join(row, "  ", Span::to_text)).collect(),
            Self::Section { title, body } => {
                let indented = body.to_lines().into_iter().map(|line| format!("  {line}"));
                std::iter::once(inline_text(title)).chain(indented).collect()
            }
            Self::Listing(lines) => lines.clone(),
            Self::Html(_) => Vec::new(),
        }
    }

    fn to_markdown(&self) -> String {
        match self {
            Self::Heading { level, title } => format!("{} {}\n", "#".repeat(*level), inline_markdown(title)),
            Self::Paragraph { content, .. } => inline_markdown(content) + "\n",
            Self::List(items) => items.iter().map(ListItem::to_markdown).collect(),
            Self::Table { header, rows, .. } => {
                let titles =
                    join(header, "|", |title| if title.is_empty() { " ".into() } else { format!(" {title} ") });
                let rows = join(rows, "", |row| format!("| {} |\n", join(row, " | ", Span::to_markdown_cell)));
                format!("|{titles}|\n|{}\n{rows}", " --- |".repeat(header.len()))
            }
            Self::Section { title, body } => format!("### {}\n\n{}", inline_markdown(title), body.to_markdown()),
            Self::Listing(lines) => join(lines, "", |line| format!("    {line}").trim_end().to_owned() + "\n"),
            Self::Html(_) => String::new(),
        }
    }

    fn to_html(&self) -> String {
        match self {
            Self::Heading { level, title } => format!("<h{level}>{}</h{level}>\n", inline_html(title)),
            Self::Paragraph { class, content } => {
                let class = class.map_or_default(|class| format!(" class=\"{class}\""));
                format!("<p{class}>{}</p>\n", inline_html(content))
            }
            Self::List(items) => format!("<ul class=\"facts\">\n{}</ul>\n", join(items, "", ListItem::to_html)),
            Self::Table { header, rows, is_titled } => {
                let rows =
                    join(rows, "", |row| format!("<tr><td>{}</td></tr>\n", join(row, "</td><td>", Span::to_html)));
                let titles = join(header, "", |title| format!("<th scope=\"col\">{title}</th>"));
                let head = if *is_titled { format!("<thead><tr>{titles}</tr></thead>\n") } else { String::new() };
                format!("<table>\n{head}{rows}</table>\n")
            }
            Self::Section { title, body } => {
                format!("<section class=\"step\">\n<h3>{}</h3>\n{}</section>\n", inline_html(title), body.to_html())
            }
            Self::Listing(lines) => format!("<pre>{}</pre>\n", join(lines, "\n", |line| escape_html(line))),
            Self::Html(markup) => markup.clone(),
        }
    }
}

/// A sequence of headings, paragraphs, lists, tables and sections.
#[derive(Default)]
pub(crate) struct Document {
    blocks: Vec<Block>,
}

impl Document {
    pub(super) fn from_list(items: impl IntoIterator<Item = ListItem>) -> Self {
        Self { blocks: vec![Block::List(items.into_iter().collect())] }
    }

    pub(crate) fn heading(&mut self, level: usize, title: Vec<Span>) {
        self.blocks.push(Block::Heading { level, title });
    }

    pub(crate) fn paragraph(&mut self, content: Vec<Span>) {
        self.blocks.push(Block::Paragraph { class: None, content });
    }

    /// Adds a paragraph that has the given CSS class in HTML.
    pub(super) fn styled(&mut self, class: &'static str, content: Vec<Span>) {
        self.blocks.push(Block::Paragraph { class: Some(class), content });
    }

    pub(crate) fn list(&mut self, items: impl IntoIterator<Item = ListItem>) {
        self.blocks.push(Block::List(items.into_iter().collect()));
    }

    /// Adds a table with one span per cell. Only Markdown shows the header.
    pub(crate) fn table(&mut self, header: &[&'static str], rows: impl Iterator<Item = Vec<Span>>) {
        self.blocks.push(Block::Table { header: header.to_vec(), is_titled: false, rows: rows.collect() });
    }

    /// Like [`Self::table`], but HTML shows the header too.
    pub(crate) fn titled_table(&mut self, header: &[&'static str], rows: impl Iterator<Item = Vec<Span>>) {
        self.blocks.push(Block::Table { header: header.to_vec(), is_titled: true, rows: rows.collect() });
    }

    /// Adds a titled section, whose body is indented in plain text.
    pub(super) fn section(&mut self, title: Vec<Span>, body: Self) {
        self.blocks.push(Block::Section { title, body });
    }

    pub(super) fn listing(&mut self, text: &str) {
        self.blocks.push(Block::Listing(text.lines().map(|line| safe(&line.replace('\t', "    "))).collect()));
    }

    /// Adds trusted markup, such as a chart, that appears only in HTML.
    pub(super) fn html(&mut self, markup: impl Into<String>) {
        self.blocks.push(Block::Html(markup.into()));
    }

    /// Renders the document as lines of plain text.
    pub(super) fn to_lines(&self) -> Vec<String> {
        self.blocks.iter().flat_map(Block::to_lines).collect()
    }

    pub(crate) fn to_markdown(&self) -> String {
        join(&self.blocks, "\n", Block::to_markdown)
    }

    pub(crate) fn to_html(&self) -> String {
        self.blocks.iter().map(Block::to_html).collect()
    }
}

fn join<T>(items: &[T], separator: &str, render: impl Fn(&T) -> String) -> String {
    items.iter().map(render).collect::<Vec<_>>().join(separator)
}

fn inline_text(spans: &[Span]) -> String {
    spans.iter().map(Span::to_text).collect()
}

/// Code has no escapes, so its fence is longer than any run of backticks in it.
fn markdown_code(text: &str) -> String {
    let longest = text.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest + 1);
    if longest == 0 { format!("`{text}`") } else { format!("{fence} {text} {fence}") }
}

fn inline_markdown(spans: &[Span]) -> String {
    spans.iter().map(Span::to_markdown).collect()
}

fn inline_html(spans: &[Span]) -> String {
    spans.iter().map(Span::to_html).collect()
}

fn escape_markdown(text: &str) -> String {
    let mut escaped = String::new();
    for c in safe(text).chars() {
        if matches!(c, '\\' | '`' | '*' | '_' | '[' | ']' | '<' | '>' | '#' | '|' | '&' | '~' | '$') {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

pub(super) fn escape_html(text: &str) -> String {
    escape_markup(&safe(text))
}

/// Escapes `text` and wraps backtick-quoted parts in `<code>`, unless the backticks are unbalanced.
fn prose_to_html(text: &str) -> String {
    let text = escape_html(text);
    let parts: Vec<_> = text.split('`').collect();
    if parts.len().is_multiple_of(2) {
        return text;
    }
    let render = |(index, part): (usize, &&str)| {
        if index.is_multiple_of(2) { (*part).to_owned() } else { format!("<code>{part}</code>") }
    };
    parts.iter().enumerate().map(render).collect()
}

#[cfg(test)]
mod tests {
    use super::code;

    #[test]
    fn a_command_in_markdown_is_unchanged() {
        assert_eq!(code(r"run 'it'\''s|b'").to_markdown(), r"`run 'it'\''s|b'`");
        assert_eq!(code("run 'a`b'").to_markdown(), "`` run 'a`b' ``");
        assert_eq!(code("a|b").to_markdown_cell(), r"`a\|b`");
    }
}
