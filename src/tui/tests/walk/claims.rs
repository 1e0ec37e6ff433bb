//! Reads what the screen says, and compares it with the nodes' state.

use std::collections::BTreeSet;

use ratatui::layout::Rect;

use super::explanations;
use super::truth::{Promise, Truth};
use crate::model::{ClusterView, NodeView, RunState};
use crate::raft::{Index, NodeId, Role, Term};
use crate::support::screen::Screen;
use crate::tui::panels::diagram::{self, placement};
use crate::tui::panels::{log, nodes};

pub(super) type Verdict = Result<(), String>;

pub(super) fn require(holds: bool, claim: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(format!("false: {}", claim())) }
}

/// Returns the parts of `text` that stand where `pattern` has `_`, if the rest is equal.
pub(super) fn parts<'a, const N: usize>(text: &'a str, pattern: &str) -> Option<[&'a str; N]> {
    let mut literals = pattern.split('_');
    let mut rest = text.strip_prefix(literals.next()?)?;
    let mut found = Vec::new();
    for literal in literals {
        let (part, after) = if literal.is_empty() { (rest, "") } else { rest.split_once(literal)? };
        found.push(part);
        rest = after;
    }
    found.try_into().ok().filter(|_| rest.is_empty())
}

pub(super) fn number(text: &str) -> u64 {
    text.trim_start_matches('n').parse().unwrap_or_else(|_| panic!("`{text}` should be a number or a node"))
}

fn named<'a>(view: &'a ClusterView, name: &str) -> &'a NodeView {
    view.node(NodeId(number(name))).unwrap_or_else(|| panic!("{name} should exist"))
}

pub(super) fn leads(node: &NodeView) -> bool {
    node.is_running() && node.status().is_some_and(|status| status.role == Role::Leader)
}

/// Returns the text of one row of `area`. The screen is in ASCII.
fn row<'a>(lines: &[&'a str], area: Rect, y: u16) -> &'a str {
    let line = lines[usize::from(area.y + y)];
    line.get(usize::from(area.x)..usize::from(area.right()).min(line.len())).unwrap_or_default()
}

/// Checks the header, the caption, the cards, the table and the logs.
pub(super) fn check_screen(screen: &Screen, truth: &mut Truth) -> Verdict {
    let text = screen.text();
    let lines: Vec<_> = text.lines().collect();
    let state = &screen.state;
    let areas = state.areas();
    check_header(&state.view, lines[0])?;
    explanations::check_why(screen, truth)?;
    explanations::check_timeline(&state.view, truth)?;
    if let Some(caption) = diagram::caption(&state.view) {
        check_caption(&state.view, &caption, truth).map_err(|wrong| format!("{wrong}\nin: {caption}"))?;
    }
    require(areas.is_joined && !areas.diagram.is_empty(), || "the diagram, table and log are shown".into())?;
    let order = state.panels.diagram.ring_order().order(&state.view);
    let cards = placement::place_nodes(placement::node_area(areas.inner(areas.diagram)), order.len());
    for (node, card) in order.into_iter().zip(cards.all()) {
        let words: Vec<_> = (0..card.height).map(|y| row(&lines, *card, y)).collect();
        check_card(node, &words.join(" "), truth)?;
    }
    let indexes: Vec<_> = (0..areas.inner(areas.log).width).map(|x| log::index_at(state, &areas, x)).collect();
    for (y, node) in (1..).zip(nodes::sorted_nodes(state)) {
        if let RunState::Halted { reason, .. } = &node.run_state {
            // A leader that removes itself stops before the others know that it has left.
            require(reason.contains("was removed from its cluster"), || "no node halts".into())?;
            continue;
        }
        check_table_row(&state.view, node, row(&lines, areas.inner(areas.nodes), y))?;
        let columns: Vec<_> = indexes.iter().copied().zip(row(&lines, areas.inner(areas.log), y).chars()).collect();
        for column in columns.chunk_by(|one, next| one.0 == next.0) {
            let cell: String = column.iter().skip(1).map(|(_, c)| c).collect();
            if let Some(index) = column[0].0 {
                check_cell(&state.view, node, Index(index), cell.trim_end(), truth)?;
            }
        }
    }
    Ok(())
}

fn check_header(view: &ClusterView, header: &str) -> Verdict {
    let members: Vec<_> = view.nodes.iter().filter(|node| view.members.is_member(node.id)).collect();
    let running: Vec<_> = members.iter().filter(|node| node.is_running()).map(|node| node.id).collect();
    let leaders: Vec<_> = view.nodes.iter().filter(|node| leads(node)).collect();
    let mut has_count = false;
    for item in header.split("  ").map(str::trim) {
        if let Some([up, all]) = parts(item, "_ of _ up") {
            has_count = true;
            let is_right = [number(up), number(all)] == [running.len() as u64, members.len() as u64];
            require(is_right && largest_side(view, &running) == running.len(), || item.to_owned())?;
        } else if let Some([count, all]) = parts(item, "_ of _ connected") {
            has_count = true;
            // Without a wall, the nodes that the leader does not hear from are left out.
            let side = largest_side(view, &running) as u64;
            let has_silent = side == running.len() as u64 && !view.links.is_empty() && number(count) < side;
            let is_right = (number(count) == side || has_silent) && number(all) == members.len() as u64;
            require(is_right, || item.to_owned())?;
        } else if let Some([_, name, term]) = parts(item, "_ _ leads term _") {
            let node = named(view, name);
            require(leaders.len() == 1 && leads(node) && node.term == Some(Term(number(term))), || item.to_owned())?;
        } else if let Some([count, _]) = parts(item, "_ LEADERS_") {
            require(leaders.len() as u64 == number(count), || item.to_owned())?;
        } else if ["no leader", "electing a leader"].contains(&item) {
            require(leaders.is_empty(), || item.to_owned())?;
        } else if item == "writes wait" {
            require(!explanations::is_stuck_with_its_leader(view), || item.to_owned())?;
        } else if item.starts_with("writes work") {
            require(leaders.iter().any(|leader| reaches_majority(view, leader)), || item.to_owned())?;
        }
    }
    require(has_count || members.is_empty(), || "the header counts the members".into())
}

/// Returns the size of the largest set of `nodes` that are connected, directly or through others.
fn largest_side(view: &ClusterView, nodes: &[NodeId]) -> usize {
    let mut largest = 0;
    for start in nodes {
        let mut side = vec![*start];
        while let Some(next) = nodes
            .iter()
            .find(|node| !side.contains(node) && side.iter().any(|other| !view.is_parted_by_rule(**node, *other)))
        {
            side.push(*next);
        }
        largest = largest.max(side.len());
    }
    largest
}

/// Returns whether a majority is running and connected to `leader`.
pub(super) fn reaches_majority(view: &ClusterView, leader: &NodeView) -> bool {
    view.members
        .is_majority(|id| !view.is_parted_by_rule(leader.id, id) && view.node(id).is_some_and(NodeView::is_running))
}

/// Returns the index and term of the last entry with a value in a node's log.
fn find_write(node: &NodeView, value: &str, is_wanted: impl Fn(Index, Term) -> bool) -> Option<(Index, Term)> {
    let mut entries = node.tail.iter().filter(|entry| entry.content.value() == Some(value));
    let entry = entries.find(|entry| is_wanted(entry.position.index, entry.position.term))?;
    Some((entry.position.index, entry.position.term))
}

fn holders_of(view: &ClusterView, value: &str) -> String {
    let holders = view.nodes.iter().filter(|node| find_write(node, value, |_, _| true).is_some());
    holders.map(|node| node.id.to_string()).collect::<Vec<_>>().join(" ")
}

fn check_caption(view: &ClusterView, caption: &str, truth: &mut Truth) -> Verdict {
    let holds = |is_true: bool| require(is_true, || "the caption".into());
    let is_committed = |index: Index, term: Term| truth.committed.get(&index) == Some(&term);
    if caption.starts_with("There is no leader.") {
        holds(!view.nodes.iter().any(leads))
    } else if let Some([value, holders, leader]) =
        parts(caption, "_ is only on _, and was never committed. _ will replace it.")
    {
        let first = named(view, holders.split(' ').next().unwrap_or_default());
        let is_stored = view.nodes.iter().any(|node| find_write(node, value, is_committed).is_some());
        let (index, term) = find_write(first, value, |_, _| true).ok_or("the holder lacks the value")?;
        truth.promises.insert(Promise::Lost(index, term));
        holds(holders_of(view, value) == holders && !is_stored && leads(named(view, leader)))
    } else if let Some([value, index, holders, again]) =
        parts(caption, "_ is entry _ on _. Entry _ has the same command, from a later term.")
    {
        let has_it_at = |node: &NodeView, at: &str| find_write(node, value, |index, _| index.0 == number(at)).is_some();
        let is_resent = view.nodes.iter().any(|node| has_it_at(node, again));
        holds(is_resent && holders.split(' ').all(|name| has_it_at(named(view, name), index)))
    } else if let Some([value, holders, leader]) =
        parts(caption, "_ is only on _, and is not committed. _ leads without it.")
    {
        let is_stored = view.nodes.iter().any(|node| find_write(node, value, is_committed).is_some());
        holds(holders_of(view, value) == holders && !is_stored && leads(named(view, leader)))
    } else if let Some([old]) = parts(caption, "_ still acts as leader, but a newer term has begun without it.") {
        let old = named(view, old);
        holds(leads(old) && view.nodes.iter().any(|node| node.term > old.term))
    } else if let Some([old, new]) = parts(caption, "_ still acts as leader, but only _ has a majority and can commit.")
    {
        let (old, new) = (named(view, old), named(view, new));
        holds(leads(old) && leads(new) && old.term < new.term && reaches_majority(view, new))
    } else if let Some([leader, _]) =
        parts(caption, "_ cannot reach a majority (_), so it accepts writes but cannot commit them.")
    {
        holds(leads(named(view, leader)) && !reaches_majority(view, named(view, leader)))
    } else if let Some([leader, _]) = parts(caption, "The entries marked with ! are not committed. _ _ replace them.") {
        holds(leads(named(view, leader)))
    } else if let Some([leader, index, _, have]) =
        parts(caption, "_ sends entry _. It is committed when _ have it on disk: _ so far.")
    {
        let (leader, index) = (named(view, leader), Index(number(index)));
        let has_it = |node: &&NodeView| {
            node.term_at(index) == leader.term_at(index) || node.first_index.is_some_and(|first| first > index)
        };
        holds(
            leads(leader)
                && leader.commit < Some(index)
                && number(have) <= view.nodes.iter().filter(has_it).count() as u64,
        )
    } else if let Some([leader]) = parts(caption, "_ leads. Its heartbeats reset the followers' election timeouts.") {
        holds(leads(named(view, leader)) && reaches_majority(view, named(view, leader)))
    } else if let Some([leader, follower]) =
        parts(caption, "_ no longer has the entries that _ lacks, so it sends its snapshot.")
    {
        let leader = named(view, leader);
        let matched = leader.follower(named(view, follower).id).and_then(|peer| peer.match_index);
        holds(leads(leader) && matched.map(Index::next) < leader.first_index)
    } else if let Some([node, old]) =
        parts(caption, "_ came back with a higher term, so _ stepped down. Pre-vote prevents this.")
    {
        let mut causes = truth.step_downs.iter().filter(|((id, _), _)| id.0 == number(old));
        holds(!view.nodes.iter().any(leads) && causes.any(|(_, by)| by.0 == number(node)))
    } else if let Some([node]) = parts(caption, "_ is cut off and cannot win. Each of its elections raises its term.") {
        holds(!reaches_majority(view, named(view, node)))
    } else {
        Err("the walk does not know this caption".into())
    }
}

fn check_card(node: &NodeView, card: &str, truth: &mut Truth) -> Verdict {
    let Some(status) = node.status() else { return Ok(()) };
    let word_after = |label: &str| card.split_once(label).and_then(|(_, rest)| rest.split(' ').next());
    require(word_after(" term ").map(number) == node.term.map(|term| term.0), || format!("the term in `{card}`"))?;
    require(card.contains("LEADER") == leads(node), || format!("the role in `{card}`"))?;
    if let Some(value) = word_after("city = ") {
        truth.promises.insert(Promise::City(status.applied, Some(value.to_owned())));
    } else if card.contains("city not set") || card.contains("no keys yet") {
        truth.promises.insert(Promise::City(status.applied, None));
    }
    Ok(())
}

/// A follower's report may be a little newer than its leader's. The table then shows the leader's index.
fn check_table_row(view: &ClusterView, node: &NodeView, row: &str) -> Verdict {
    let Some(status) = node.status() else { return Ok(()) };
    let words: Vec<_> = row.split_whitespace().collect();
    let [.., term, length, commit, applied, _sent, _received] = words[..] else {
        return Err(format!("too short: {row}"));
    };
    let leader = node.leader.and_then(|id| view.node(id)?.status()).unwrap_or(status);
    let is_right = |shown: &str, own: Index, cap: Index| [own, own.min(cap)].contains(&Index(number(shown)));
    let holds = Some(Term(number(term))) == node.term
        && status.first_index.0 + number(length) == status.last.index.0 + 1
        && is_right(commit, status.commit, leader.commit)
        && is_right(applied, status.applied, leader.commit);
    require(holds, || format!("the row `{row}`"))
}

fn check_cell(view: &ClusterView, node: &NodeView, index: Index, cell: &str, truth: &mut Truth) -> Verdict {
    let claim = || format!("`{cell}` as entry {index} of {}", node.id);
    let Some(status) = node.status() else { return Ok(()) };
    if index < status.first_index {
        return require(!cell.trim().starts_with('.'), claim);
    }
    let Some(term) = node.term_at(index) else { return require(cell.trim() == ".", claim) };
    if cell == "*" || cell == "!" {
        let has_rival =
            view.nodes.iter().any(|other| leads(other) && other.term_at(index).is_some_and(|rival| rival != term));
        return require(truth.command(index, term).is_none() && (cell == "*" || has_rival), claim);
    }
    let Some(marked) = cell.strip_prefix(&format!("t{term}")) else {
        let leader = node.leader.and_then(|id| view.node(id)?.last);
        let is_newer_than_leader = cell.trim() == "." && leader.is_some_and(|last| last.index < index);
        let has_no_content = node.content_at(index).is_none() && cell.contains(&term.to_string());
        return require(is_newer_than_leader || has_no_content, claim);
    };
    let label = marked.trim_matches(['[', ']', '(', ')', '!', ' ']);
    let is_right_label = match truth.command(index, term).map(|text| text.split(' ').collect::<Vec<_>>()).as_deref() {
        Some(["SET", _, value]) => label == *value,
        Some(_) => label.starts_with('?'),
        None => label.starts_with('*'),
    };
    let rivals: BTreeSet<_> =
        view.nodes.iter().filter(|node| leads(node)).filter_map(|node| node.term_at(index)).collect();
    let is_right_mark = match marked.chars().next() {
        Some('[') => index <= status.applied,
        Some('(') => index <= status.commit,
        Some('!') => index > status.commit && rivals.iter().any(|rival| *rival != term),
        _ => index > status.commit || node.leader.and_then(|id| view.node(id)?.commit) < Some(index),
    };
    require(is_right_label && is_right_mark, claim)
}

/// Checks the events, and what the screen said about the future, against the whole walk.
pub(super) fn check_past(screen: &Screen, truth: &Truth) -> Verdict {
    for promise in &truth.promises {
        let holds = match promise {
            Promise::Lost(index, term) => truth.committed.get(index) != Some(term),
            Promise::City(applied, city) => {
                !truth.knows_log_up_to(*applied) || truth.city_at(*applied) == city.as_deref()
            }
        };
        require(holds, || format!("{promise:?}"))?;
    }
    let mut told = BTreeSet::new();
    for event in screen.state.events.lines.iter().filter_map(|line| line.milestone.as_deref()) {
        let claim = || format!("the event `{event}`");
        if let Some([term, _]) = parts(event, "nobody wins term _: _") {
            let term = Term(number(term));
            told.insert(term);
            require(!truth.leaders.contains_key(&term), claim)?;
        } else if let Some([name, term, _]) = parts(event, "_ leads term _: _") {
            let term = Term(number(term));
            told.insert(term);
            require(truth.leaders.get(&term) == Some(&NodeId(number(name))), claim)?;
        } else if let Some([_, command, index]) = parts(event, "_ discards _: its entry _ was never committed") {
            let index = Index(number(index));
            let lost =
                |term: &Term| truth.command(index, *term) == Some(command) && truth.committed.get(&index) != Some(term);
            require(command == "an entry" || !command.contains("city") || truth.leaders.keys().any(lost), claim)?;
        } else if let Some([_, command, _, index]) = parts(event, "_ discards _: the _ command is now entry _") {
            let has_it =
                |term: &Term| truth.command(Index(number(index)), *term).is_some_and(|it| command.starts_with(it));
            require(!command.contains("city") || truth.leaders.keys().any(has_it), claim)?;
        }
    }
    // A node that never learned of its removal campaigns in terms that the cluster has yet to reach.
    let last_won = truth.leaders.keys().next_back();
    for (term, candidate) in truth.candidates.iter().filter(|(term, _)| !truth.undecidable.contains(term)) {
        if Some(term) > last_won && !screen.state.view.members.is_member(*candidate) {
            continue;
        }
        require(told.contains(term), || format!("an event tells the result of {candidate}'s election in term {term}"))?;
    }
    Ok(())
}
