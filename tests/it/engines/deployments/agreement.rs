//! Checks that all outputs of one diagnosis tell the same story.

use raft_tui::model::{ClusterEventKind, RunState};
use serde_json::Value;

use super::table::Diagnosis;

fn findings(json: &str) -> Vec<Value> {
    let document: Value = serde_json::from_str(json).expect("the JSON should be valid");
    document["findings"].as_array().expect("there should be a list of findings").clone()
}

/// Removes what wrapping and the passing of time change.
fn essence(text: &str) -> String {
    text.replace(|c: char| c.is_whitespace() || c.is_ascii_digit() || "│.:-".contains(c), "")
}

fn text_of(finding: &Value) -> String {
    essence(finding["text"].as_str().expect("a finding should have a text"))
}

/// Fails unless every output puts the same finding first.
pub fn check_worst_finding(diagnosis: &Diagnosis) -> Result<(), String> {
    let Diagnosis { json, .. } = diagnosis;
    if json.why.is_empty() {
        // The session could not be opened, and all commands print that error.
        return if diagnosis.exit == 3 { Ok(()) } else { Err("there is no JSON".into()) };
    }
    let worst = findings(&json.why).first().cloned();
    if diagnosis.exit != 0 && worst.is_none() {
        return Err(format!("`check` exits with {}, but `why` has no finding", diagnosis.exit));
    }
    for (name, json, text) in [
        ("why", &json.why, &diagnosis.why),
        ("check", &json.check, &diagnosis.check),
        ("status", &json.status, &diagnosis.status),
        ("groups", &json.groups, &diagnosis.groups),
    ] {
        if json.is_empty() {
            continue;
        }
        let first = findings(json).first().cloned();
        let identity = |finding: &Option<Value>| finding.as_ref().map(|it| [it["kind"].clone(), it["members"].clone()]);
        if identity(&first) != identity(&worst) {
            return Err(format!("`{name}` begins with {first:?}, but `why` with {worst:?}"));
        }
        // Only a word for the severity may come before the finding, unless it is a note.
        let text = essence(text.trim_start_matches(|c: char| c.is_ascii_uppercase() && name != "why"));
        let is_placed = |first: &Value| {
            if first["severity"] == "note" { text.contains(&text_of(first)) } else { text.starts_with(&text_of(first)) }
        };
        if !first.as_ref().is_none_or(is_placed) {
            return Err(format!("the text of `{name}` does not begin with the finding of its JSON"));
        }
    }
    // Without a session, there is no dashboard and no event log.
    let Some(worst) = worst.filter(|_| !json.status.is_empty()) else { return Ok(()) };
    for screen in &diagnosis.screens {
        if !essence(screen).contains(&format!("cause{}", text_of(&worst))) {
            return Err(format!("the dashboard does not show {worst} in\n{screen}"));
        }
    }
    if is_in_event_log(&worst, &diagnosis.events) {
        Ok(())
    } else {
        Err(format!("no event in {:?} says {worst}", diagnosis.events))
    }
}

fn is_in_event_log(worst: &Value, events: &[ClusterEventKind]) -> bool {
    // The event log leaves out notes, and covers only the session's own group.
    if worst["severity"] == "note" || worst["severity"] == "unknown" || worst["groups"][0].is_string() {
        return true;
    }
    events.iter().any(|event| match event {
        // All the ways in which a member loses the leader are one incident.
        ClusterEventKind::Finding { kind, node: Some(node), .. }
            if ["silent", "link-down", "isolated"].contains(&&**kind) =>
        {
            let is_same = ["silent", "link-down", "isolated", "no-leader"].iter().any(|kind| worst["kind"] == *kind);
            is_same && worst["members"].as_array().is_some_and(|members| members.contains(&node.to_string().into()))
        }
        ClusterEventKind::Finding { kind, .. } => worst["kind"] == **kind,
        ClusterEventKind::RunState { node, run_state } => {
            *run_state != RunState::Running && worst["members"][0] == node.to_string()
        }
        _ => false,
    })
}

/// Fails if `check` names a member in two findings, or a finding has no step.
pub fn check_list(diagnosis: &Diagnosis) -> Result<(), String> {
    if diagnosis.json.check.is_empty() {
        return Ok(());
    }
    let mut named = Vec::new();
    for finding in findings(&diagnosis.json.check) {
        if finding["next_step"].as_str().is_none_or(str::is_empty) {
            return Err(format!("{finding} has no step"));
        }
        // A note adds something about a member that a finding has named.
        for member in finding["members"].as_array().into_iter().flatten().filter(|_| finding["severity"] != "note") {
            if named.contains(member) {
                return Err(format!("`check` names {member} twice: {}", diagnosis.check));
            }
            named.push(member.clone());
        }
    }
    Ok(())
}

/// Checks that the command which the dashboard copies is no last resort.
pub fn check_first_command(diagnosis: &Diagnosis) -> Result<(), String> {
    let Ok(answer) = serde_json::from_str::<Value>(&diagnosis.json.why) else { return Ok(()) };
    for finding in answer["findings"].as_array().into_iter().flatten() {
        if let Some(command) = finding["command"].as_str()
            && let Some((first, _)) = finding["next_step"].as_str().and_then(|step| step.split_once("Only if"))
            && !first.contains(command)
        {
            return Err(format!("`{command}` is a last resort in {finding}"));
        }
    }
    Ok(())
}
