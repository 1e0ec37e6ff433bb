//! Formats a table of signals for the manual.

use std::cmp::Reverse;
use std::fmt::Write as _;

use crate::model::signal::{CONSOLE, Corroboration, Form, Peers, Signal, SignalTable, When};
use crate::util::text::list_with_and;

const HEADER: &str = "| from | signal | condition | finding | resource |\n| --- | --- | --- | --- | --- |\n";

fn condition(signal: &Signal) -> String {
    let floor = signal.format(signal.floor);
    let mut text = match signal.form {
        Form::Level(_) => format!("level {floor}"),
        Form::Rate if signal.floor < 0.05 => "any increase".to_owned(),
        Form::Rate => format!("rate {floor}"),
        Form::Total => format!("total {floor}"),
        Form::Often => format!("{floor} of the last 3 reports"),
        Form::Shortfall => format!("{floor} below all peers"),
        Form::TimeToLimit => format!("full within {floor}"),
    };
    if let Some(share) = signal.timeout_share {
        let _ = write!(text, " and {:.0}% of the election timeout", share * 100.0);
    }
    if let Some(ratio) = signal.ratio {
        let _ = write!(text, ", {ratio} × peers");
    }
    text += match signal.source.peers {
        Peers::Own => "",
        Peers::Agreed(_) => ", on all its peers",
        Peers::Follower(_) => ", on its leader",
        Peers::Link(_) => ", on all its links",
    };
    text += match signal.when {
        When::Always => "",
        When::Restarted => ", after a start",
    };
    text += match signal.corroboration {
        Corroboration::Alone | Corroboration::Veto | Corroboration::Suspicion | Corroboration::Hint => "",
        Corroboration::WithDelay => ", if it is slow",
        Corroboration::Excluding(_) => ", by exclusion",
    };
    text
}

fn row(signal: &Signal) -> String {
    let kind = signal.fault.cause.kind();
    let finding = match signal.corroboration {
        Corroboration::Hint => "`why` watches longer".to_owned(),
        Corroboration::Veto => "only a doubt".to_owned(),
        Corroboration::Suspicion => "watch longer".to_owned(),
        _ if signal.fault.cause.is_note() => format!("note `{}`", kind.name()),
        _ => format!("`{}`", kind.name()),
    };
    let call = signal.source.call;
    let call = if call == CONSOLE { "console".to_owned() } else { format!("`{call}`") };
    let resource = kind.row().resource.map_or("", |resource| resource.name());
    format!("| {call} | {} | {} | {finding} | {resource} |\n", signal.source, condition(signal))
}

/// Returns a section of Markdown for each named table, with what cannot be checked. Rows that several
/// tables share come first, and are printed once.
#[must_use]
pub fn markdown(tables: &[(&str, &SignalTable)]) -> String {
    // Each section has the names of the tables that share its rows.
    let mut sections: Vec<(Vec<&str>, String)> = Vec::new();
    for (name, table) in tables {
        for line in table.signals().map(row) {
            let mut names = Vec::new();
            for (other_name, other) in tables {
                if other.signals().any(|signal| row(signal) == line) {
                    names.push(*other_name);
                }
            }
            if names[0] != *name {
                continue;
            }
            match sections.iter_mut().find(|(known, _)| *known == names) {
                Some((_, rows)) => *rows += &line,
                None => sections.push((names, line)),
            }
        }
    }
    sections.sort_by_key(|(names, _)| Reverse(names.len()));
    let mut text = String::new();
    for (names, rows) in sections {
        let _ = write!(text, "\n### {}\n\n{HEADER}{rows}", list_with_and(&names));
    }
    text += "\n### Not known from outside\n\n";
    for (name, table) in tables.iter().filter(|(_, table)| !table.blind_spots.is_empty()) {
        let _ = writeln!(text, "- {name}: {}.", table.blind_spots.join("; "));
    }
    text
}
