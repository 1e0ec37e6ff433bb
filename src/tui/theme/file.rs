//! Parses theme files, which are TOML with `[meta]`, `[palette]`, `[slots]`, `[term_cycle]` and
//! `[glyphs]`.
//!
//! Errors give the file, line and column, and suggest a correction where possible.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use ratatui::style::{Color, Modifier};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::{MODIFIERS, Slot};
use crate::util::settings::describe_no_break_space;

/// An error in a theme file, with its location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ThemeFileError {
    pub file: String,
    /// The one-based line number.
    pub line: usize,
    /// The one-based column number.
    pub column: usize,
    /// The error message, including any suggested correction.
    pub message: String,
}

impl fmt::Display for ThemeFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{} {}", self.file, self.line, self.column, self.message)
    }
}

/// A color with its fallbacks for 256-color and 16-color terminals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Paint {
    /// The color as written. `Reset` means the terminal's default.
    pub color: Color,
    pub c256: Option<u8>,
    pub ansi: Option<Color>,
}

/// The style that a theme file gives a slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotStyle {
    pub fg: Option<Paint>,
    pub bg: Option<Paint>,
    /// Text attributes, such as bold.
    pub modifiers: Modifier,
    /// The text attributes to use on monochrome terminals.
    pub mono: Option<Modifier>,
    /// Whether the slot specifies a 16-color fallback.
    pub has_ansi: bool,
}

/// A parsed theme file, before inheritance is resolved.
#[derive(Clone, Debug, Default)]
pub struct ThemeFile {
    /// The path of the file.
    pub source: String,
    pub name: String,
    /// The name of the parent theme.
    pub inherits: Option<String>,
    /// Whether the theme is light or dark, if specified.
    pub variant: Option<String>,
    /// The named colors, including overrides from child themes.
    pub palette: BTreeMap<String, Color>,
    /// The color names declared in this file's `[palette]`.
    pub declared: Vec<String>,
    /// The declared color names that this file never uses.
    pub unreferenced: Vec<String>,
    /// The styles, by slot name.
    pub slots: BTreeMap<String, SlotStyle>,
    pub terms: Vec<Paint>,
    /// Whether the theme requests ASCII glyphs.
    pub ascii: Option<bool>,
    /// Warnings about ignored settings, such as unknown slots, with their locations.
    pub warnings: Vec<String>,
}

const ANSI: [(&str, Color); 16] = [
    ("black", Color::Black),
    ("red", Color::Red),
    ("green", Color::Green),
    ("yellow", Color::Yellow),
    ("blue", Color::Blue),
    ("magenta", Color::Magenta),
    ("cyan", Color::Cyan),
    ("white", Color::Gray),
    ("bright-black", Color::DarkGray),
    ("bright-red", Color::LightRed),
    ("bright-green", Color::LightGreen),
    ("bright-yellow", Color::LightYellow),
    ("bright-blue", Color::LightBlue),
    ("bright-magenta", Color::LightMagenta),
    ("bright-cyan", Color::LightCyan),
    ("bright-white", Color::White),
];

/// Returns a `, did you mean …` suffix if one of `names` is similar to `word`.
pub(crate) fn did_you_mean<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> String {
    let near = names.map(|name| (distance(word, name), name)).min();
    match near {
        Some((far, name)) if far <= 2 || far * 3 <= word.len() => format!(", did you mean \"{name}\""),
        _ => String::new(),
    }
}

/// Returns the Levenshtein distance between two words.
fn distance(one: &str, other: &str) -> usize {
    let other: Vec<char> = other.chars().collect();
    let mut row: Vec<usize> = (0..=other.len()).collect();
    for (at, letter) in one.chars().enumerate() {
        let mut corner = row[0];
        row[0] = at + 1;
        for (index, wanted) in other.iter().enumerate() {
            let best = (corner + usize::from(letter != *wanted)).min(row[index] + 1).min(row[index + 1] + 1);
            corner = row[index + 1];
            row[index + 1] = best;
        }
    }
    row[other.len()]
}

struct Reader<'a> {
    file: &'a str,
    text: &'a str,
    palette: BTreeMap<String, Color>,
    /// The palette colors that a child theme overrides.
    overrides: &'a BTreeMap<String, Color>,
}

type Value<'a> = Spanned<DeValue<'a>>;

impl Reader<'_> {
    fn position(&self, at: usize) -> (usize, usize) {
        let before = self.text.get(..at).unwrap_or(self.text);
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or("").chars().count() + 1;
        (line, column)
    }

    fn error(&self, span: Range<usize>, message: impl Into<String>) -> ThemeFileError {
        let (line, column) = self.position(span.start);
        ThemeFileError { file: self.file.to_owned(), line, column, message: message.into() }
    }

    fn string<'v>(&self, value: &'v Value<'_>) -> Result<&'v str, ThemeFileError> {
        value.get_ref().as_str().ok_or_else(|| self.error(value.span(), "expected a quoted string"))
    }

    fn table<'v, 'd>(&self, value: &'v Value<'d>) -> Result<&'v DeTable<'d>, ThemeFileError> {
        value.get_ref().as_table().ok_or_else(|| self.error(value.span(), "expected a table"))
    }

    fn ansi(&self, value: &Value<'_>) -> Result<Color, ThemeFileError> {
        let word = self.string(value)?;
        if word == "none" {
            return Ok(Color::Reset);
        }
        ANSI.iter().find(|(name, _)| *name == word).map(|(_, color)| *color).ok_or_else(|| {
            let hint = did_you_mean(word, ANSI.iter().map(|(name, _)| *name));
            self.error(value.span(), format!("unknown terminal color \"{word}\"{hint}"))
        })
    }

    fn color(&self, value: &Value<'_>) -> Result<Color, ThemeFileError> {
        let word = self.string(value)?;
        if let Some(hex) = word.strip_prefix('#') {
            return parse_hex(hex).ok_or_else(|| {
                self.error(value.span(), format!("\"{word}\" is not a valid color: write #rgb or #rrggbb"))
            });
        }
        if word == "none" {
            return Ok(Color::Reset);
        }
        if let Some(color) = self.palette.get(word) {
            return Ok(*color);
        }
        if let Some((_, color)) = ANSI.iter().find(|(name, _)| *name == word) {
            return Ok(*color);
        }
        let names = self.palette.keys().map(String::as_str).chain(ANSI.iter().map(|(name, _)| *name));
        let hint = did_you_mean(word, names);
        Err(self.error(value.span(), format!("unknown color \"{word}\"{hint}")))
    }

    fn modifiers(&self, value: &Value<'_>) -> Result<Modifier, ThemeFileError> {
        let Some(array) = value.get_ref().as_array() else {
            return Err(self.error(value.span(), "expected a list such as [\"bold\"]"));
        };
        let mut modifiers = Modifier::empty();
        for item in array {
            let word = self.string(item)?;
            let Some((_, modifier)) = MODIFIERS.iter().find(|(name, _)| *name == word) else {
                let hint = did_you_mean(word, MODIFIERS.iter().map(|(name, _)| *name));
                return Err(self.error(item.span(), format!("unknown modifier \"{word}\"{hint}")));
            };
            modifiers |= *modifier;
        }
        Ok(modifiers)
    }

    fn c256(&self, value: &Value<'_>) -> Result<u8, ThemeFileError> {
        let number = value.get_ref().as_integer().and_then(|number| number.as_str().parse::<u8>().ok());
        number.ok_or_else(|| self.error(value.span(), "c256 must be a number from 0 to 255"))
    }

    fn slot(&self, value: &Value<'_>) -> Result<SlotStyle, ThemeFileError> {
        if value.get_ref().as_str().is_some() {
            let paint = Paint { color: self.color(value)?, c256: None, ansi: None };
            return Ok(SlotStyle { fg: Some(paint), ..SlotStyle::default() });
        }
        let mut style = SlotStyle::default();
        let mut is_overridden = false;
        let (mut fg, mut bg) = (None, None);
        let mut ansi = None;
        let mut ansi_bg = None;
        let mut c256 = None;
        for (key, value) in self.table(value)? {
            let span = key.span();
            match key.get_ref().as_ref() {
                "fg" => {
                    fg = Some(self.color(value)?);
                    is_overridden = value.get_ref().as_str().is_some_and(|name| self.overrides.contains_key(name));
                }
                "bg" => bg = Some(self.color(value)?),
                "mod" => style.modifiers = self.modifiers(value)?,
                "mono" => style.mono = Some(self.modifiers(value)?),
                "ansi" => ansi = Some(self.ansi(value)?),
                "ansi_bg" => ansi_bg = Some(self.ansi(value)?),
                "c256" => c256 = Some(self.c256(value)?),
                other => {
                    let keys = ["fg", "bg", "mod", "mono", "ansi", "ansi_bg", "c256"];
                    let hint = did_you_mean(other, keys.into_iter());
                    return Err(self.error(span, format!("unknown key \"{other}\"{hint}")));
                }
            }
        }
        style.has_ansi = ansi.is_some();
        // If a child theme overrides the color, drop the 256-color fallback. It was chosen to match
        // the original color.
        c256.take_if(|_| is_overridden);
        style.fg = fg.or(ansi).map(|color| Paint { color, c256, ansi });
        style.bg = bg.or(ansi_bg).map(|color| Paint { color, c256: None, ansi: ansi_bg });
        Ok(style)
    }
}

fn parse_hex(hex: &str) -> Option<Color> {
    // In the short form, each digit stands for two.
    let digits = if hex.len() == 3 { hex.chars().flat_map(|digit| [digit; 2]).collect() } else { hex.to_owned() };
    let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok()?;
    let [red, green, blue] = bytes.try_into().ok()?;
    Some(Color::Rgb(red, green, blue))
}

impl ThemeFile {
    pub fn parse(source: &str, text: &str) -> Result<Self, ThemeFileError> {
        Self::parse_with_overrides(source, text, &BTreeMap::new())
    }

    /// Parses a parent theme, replacing its palette colors with those in `overrides`.
    pub(crate) fn parse_with_overrides(
        source: &str,
        text: &str,
        overrides: &BTreeMap<String, Color>,
    ) -> Result<Self, ThemeFileError> {
        let mut reader = Reader { file: source, text, palette: BTreeMap::new(), overrides };
        let table = DeTable::parse(text).map_err(|error| {
            let message = describe_no_break_space(text, &error).unwrap_or_else(|| error.message());
            reader.error(error.span().unwrap_or(0..0), message)
        })?;
        let table = table.get_ref();
        let mut theme = Self { source: source.to_owned(), name: source.to_owned(), ..Self::default() };
        if let Some(palette) = table.get("palette") {
            for (name, value) in reader.table(palette)? {
                let color = reader.color(value)?;
                reader.palette.insert(name.get_ref().to_string(), color);
            }
        }
        theme.declared = reader.palette.keys().cloned().collect();
        let is_unreferenced =
            |name: &&String| !['"', '\''].iter().any(|quote| text.contains(&format!("{quote}{name}{quote}")));
        theme.unreferenced = theme.declared.iter().filter(is_unreferenced).cloned().collect();
        reader.palette.extend(overrides.iter().map(|(name, color)| (name.clone(), *color)));
        theme.palette.clone_from(&reader.palette);
        for (key, value) in table {
            match key.get_ref().as_ref() {
                "palette" => {}
                "meta" => theme.read_meta(&reader, value)?,
                "slots" => {
                    for (name, value) in reader.table(value)? {
                        let known = current_name(name.get_ref());
                        let known = known.as_str();
                        if !Slot::ALL.iter().any(|slot| is_prefix(known, slot.name())) {
                            let hint = did_you_mean(known, Slot::ALL.iter().map(|slot| slot.name()));
                            let warning = reader.error(name.span(), format!("unknown slot \"{known}\"{hint}"));
                            theme.warnings.push(warning.to_string());
                        }
                        theme.slots.insert(known.to_owned(), reader.slot(value)?);
                    }
                }
                "term_cycle" => {
                    let colors = reader.table(value)?.get("colors");
                    let Some(colors) = colors.and_then(|colors| colors.get_ref().as_array()) else {
                        return Err(reader.error(value.span(), "term_cycle needs colors = [ … ]"));
                    };
                    for color in colors {
                        let style = reader.slot(color)?;
                        theme.terms.extend(style.fg);
                    }
                }
                "glyphs" => {
                    if let Some(set) = reader.table(value)?.get("set") {
                        theme.ascii = match reader.string(set)? {
                            "auto" => None,
                            "unicode" => Some(false),
                            "ascii" => Some(true),
                            other => {
                                let hint = did_you_mean(other, ["auto", "unicode", "ascii"].into_iter());
                                return Err(reader.error(set.span(), format!("unknown glyph set \"{other}\"{hint}")));
                            }
                        };
                    }
                }
                other => {
                    let known = ["meta", "palette", "slots", "term_cycle", "glyphs"];
                    let hint = did_you_mean(other, known.into_iter());
                    return Err(reader.error(key.span(), format!("unknown table [{other}]{hint}")));
                }
            }
        }
        Ok(theme)
    }

    fn read_meta(&mut self, reader: &Reader<'_>, value: &Value<'_>) -> Result<(), ThemeFileError> {
        for (key, value) in reader.table(value)? {
            match key.get_ref().as_ref() {
                "name" => reader.string(value)?.clone_into(&mut self.name),
                "inherits" => self.inherits = Some(reader.string(value)?.to_owned()),
                "variant" => self.variant = Some(reader.string(value)?.to_owned()),
                "version" if value.get_ref().as_integer().is_some_and(|number| number.as_str() == "1") => {}
                "version" => {
                    return Err(reader.error(value.span(), "only theme version 1 is supported: write version = 1"));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns the style for a slot name, or for the name's longest dotted prefix that has one.
    #[must_use]
    pub fn slot(&self, name: &str) -> Option<&SlotStyle> {
        let mut name = name;
        loop {
            if let Some(style) = self.slots.get(name) {
                return Some(style);
            }
            name = name.rsplit_once('.')?.0;
        }
    }
}

fn is_prefix(short: &str, name: &str) -> bool {
    name.strip_prefix(short).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Maps the slot names of release 0.1.0 to their current names.
fn current_name(name: &str) -> String {
    match name {
        "life" => String::from("node"),
        "mode.lab" => String::from("hosting.in-process"),
        "mode.processes" => String::from("hosting.processes"),
        "mode.live" => String::from("hosting.attached"),
        _ => name.strip_prefix("life.").map_or_else(|| name.to_owned(), |state| format!("node.{state}")),
    }
}

/// Returns a warning for each unused palette color of the first theme in `chain`. A color counts as
/// used if the theme refers to it or a parent theme declares it.
pub(super) fn unused_colors(chain: &[ThemeFile]) -> Vec<String> {
    let [theme, parents @ ..] = chain else { return Vec::new() };
    let known = || parents.iter().flat_map(|parent| &parent.declared).map(String::as_str);
    let unused = theme.unreferenced.iter().filter(|name| !parents.is_empty() && !known().any(|known| known == *name));
    let warning = |name: &String| {
        format!(
            "{}: nothing uses the palette color \"{}\"{}",
            theme.source,
            name.escape_debug(),
            did_you_mean(name, known())
        )
    };
    unused.map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_color_has_three_or_six_digits_in_either_case() {
        assert_eq!(parse_hex("0aF"), Some(Color::Rgb(0x00, 0xaa, 0xff)));
        assert_eq!(parse_hex("12aBc0"), Some(Color::Rgb(0x12, 0xab, 0xc0)));
        for hex in ["", "12", "1234", "12345", "12345678", "12g", "+1+2+3", "é1"] {
            assert_eq!(parse_hex(hex), None, "{hex}");
        }
    }
}
