//! Renders a recording as a self-contained, interactive HTML page.

use super::story::ReplayData;
use crate::drill::report::html::STYLE;
use crate::util::text::{escape_markup, safe};

const PAGE: &str = include_str!("page.html");
const REPLAY_STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");

/// Renders the page, escaping all text from the cluster.
pub(crate) fn page(story: &ReplayData) -> Result<String, serde_json::Error> {
    // Escape `<` so that the data cannot close its script element.
    let data = serde_json::to_string(story)?.replace('<', "\\u003c");
    let name = escape_markup(&safe(&story.name));
    let parts = [
        ("NAME", name.as_str()),
        ("POSTMORTEM", &story.postmortem),
        ("STYLE", STYLE),
        ("OWN_STYLE", REPLAY_STYLE),
        ("STORY", &data),
        ("SCRIPT", SCRIPT),
    ];
    // Substitute in a single pass, so that placeholders in the inserted text are not expanded.
    let mut page = String::new();
    let mut rest = PAGE;
    while let Some((before, after)) = rest.split_once("{{") {
        let (placeholder, tail) = after.split_once("}}").unwrap_or((after, ""));
        page += before;
        page += parts.iter().find(|(name, _)| *name == placeholder).map_or("", |(_, text)| text);
        rest = tail;
    }
    Ok(page + rest)
}
