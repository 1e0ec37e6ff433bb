//! The Links page, a matrix with a row per sender and a column per receiver.
//!
//! Cells show probe results, except where a fault cuts the link. Unmeasured links are marked as such.

use crate::model::topology::Topology;
use crate::model::topology::links::{MeasuredLink, Reachability};
use crate::model::values::print_size;
use crate::model::{ClusterView, Feature, LinkRule, ProbeLoss, Topic};
use crate::raft::NodeId;
use crate::tui::layout;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::text::{Span, padded, span, truncate, width, wrap};
use crate::util::units::{age, duration};

/// The minimum and maximum width of a cell with text. Narrower cells show only a symbol.
const CELL_WIDTH: (u16, u16) = (9, 14);

/// Returns a blocked link, preferring a link to or from the selected node.
pub(crate) fn blocked_link(state: &State) -> Option<Topic> {
    let ids = || state.view.nodes.iter().map(|node| node.id);
    let is_bad = |(from, to): &(NodeId, NodeId)| {
        from != to && Topology::of(&state.view).measured_link(*from, *to).reachability.is_blocked()
    };
    let mut bad: Vec<_> = ids().flat_map(|from| ids().map(move |to| (from, to))).filter(is_bad).collect();
    bad.sort_by_key(|(from, to)| ![from, to].contains(&&state.panels.nodes.selected()));
    bad.first().map(|(from, to)| Topic::Link { from: *from, to: *to })
}

/// Returns a short description of a link fault.
pub(crate) fn describe_rule(rule: LinkRule) -> String {
    match rule {
        LinkRule::Cut { kind: None } => String::from("cut"),
        LinkRule::Cut { kind: Some(kind) } => format!("no {kind}"),
        LinkRule::Delay { delay_us, .. } => format!("+{}", duration(delay_us)),
        LinkRule::Loss { per_million } => format!("{}% lost", per_million / 10_000),
        LinkRule::Duplicate { per_million } => format!("{}% twice", per_million / 10_000),
        LinkRule::Reorder { per_million } => format!("{}% reordered", per_million / 10_000),
        LinkRule::Corrupt { per_million } => format!("{}% corrupt", per_million / 10_000),
        LinkRule::Bandwidth { bytes_per_second } => format!("{}/s", print_size(bytes_per_second)),
    }
}

/// Describes the link between `node` and `peer` in both directions, as in `30ms, no loss`.
pub(crate) fn describe_peer(view: &ClusterView, node: NodeId, peer: NodeId) -> String {
    let [outbound, inbound] = [(node, peer), (peer, node)].map(|(from, to)| Topology::of(view).measured_link(from, to));
    let [sent, received] = [outbound, inbound].map(|link| match link.reachability {
        Reachability::Unknown => String::from("not measured"),
        Reachability::Cut => String::from("cut"),
        Reachability::Closed { .. } => String::from("blocked"),
        Reachability::Open { lost: ProbeLoss { lost: 0, .. } } => String::from("no loss"),
        Reachability::Open { lost } => format!("{}% loss", percent(lost)),
    });
    let state = if sent == received { sent } else { format!("{sent} outbound, {received} inbound") };
    outbound.round_trip.map_or_default(|time| format!("{}, ", duration(time))) + &state
}

fn percent(lost: ProbeLoss) -> u32 {
    u32::from(lost.lost) * 100 / u32::from(lost.total.max(1))
}

/// One link, ready to be drawn.
struct LinkCell<'a> {
    context: &'a DrawContext<'a>,
    from: NodeId,
    to: NodeId,
    link: MeasuredLink,
    /// The measured reachability in the opposite direction.
    back: Reachability,
}

impl<'a> LinkCell<'a> {
    fn new(context: &'a DrawContext<'a>, from: NodeId, to: NodeId) -> Self {
        let link = Topology::of(context.view).measured_link(from, to);
        Self { context, from, to, link, back: Topology::of(context.view).measured_link(to, from).reachability }
    }

    /// Returns whether the link is blocked while the opposite direction works.
    fn is_one_way(&self) -> bool {
        self.link.reachability.is_blocked() && matches!(self.back, Reachability::Open { .. })
    }

    fn has_rule(&self) -> bool {
        self.context.view.rules_on(self.from, self.to).next().is_some()
    }

    fn slot(&self) -> Slot {
        match self.link.reachability {
            Reachability::Unknown => Slot::Unknown,
            Reachability::Closed { .. } if self.link.is_broken => Slot::Bad,
            Reachability::Cut | Reachability::Closed { .. } => Slot::Warn,
            Reachability::Open { lost } if lost.lost > 0 || self.has_rule() => Slot::Warn,
            Reachability::Open { .. } => Slot::Ok,
        }
    }

    /// Returns the symbol for the link's state.
    fn symbol(&self) -> &'static str {
        let glyphs = self.context.glyphs;
        match self.link.reachability {
            Reachability::Unknown => glyphs.unreachable,
            Reachability::Cut | Reachability::Closed { .. } if self.is_one_way() => glyphs.to,
            Reachability::Cut | Reachability::Closed { .. } => glyphs.bad,
            Reachability::Open { lost } if lost.lost > 0 => "%",
            Reachability::Open { .. } if self.has_rule() => "~",
            Reachability::Open { .. } => glyphs.good,
        }
    }

    fn word(&self) -> String {
        let round_trip = self.link.round_trip.map_or_else(|| String::from("open"), duration);
        match self.link.reachability {
            Reachability::Cut => String::from("cut"),
            Reachability::Unknown => String::new(),
            Reachability::Closed { .. } if self.is_one_way() => String::from("one way"),
            Reachability::Closed { .. } => String::from("blocked"),
            Reachability::Open { lost: ProbeLoss { lost: 0, .. } } => round_trip,
            Reachability::Open { lost } => format!("{round_trip} -{}%", percent(lost)),
        }
    }

    /// Describes the link's measurements and injected faults. Returns `None` for a normal link.
    fn description(&self) -> Option<String> {
        let Self { context, from, to, link, .. } = self;
        let rules: Vec<_> = context.view.rules_on(*from, *to).map(describe_rule).collect();
        let injected = if rules.is_empty() { String::from("no fault") } else { format!("fault: {}", rules.join(", ")) };
        let back = if self.is_one_way() { format!(", but {to} reaches {from}") } else { String::new() };
        let found = match link.reachability {
            Reachability::Cut => return Some(format!("{from}{}{to}  cut by a fault{back}", context.glyphs.to)),
            Reachability::Closed { lasted } => format!("no traffic for {}{back}", age(lasted)),
            Reachability::Open { lost } if lost.lost > 0 => format!("{} of {} probes lost", lost.lost, lost.total),
            Reachability::Open { .. } => String::from("open"),
            Reachability::Unknown => String::from("not measured"),
        };
        let is_normal =
            matches!(link.reachability, Reachability::Open { lost: ProbeLoss { lost: 0, .. } } | Reachability::Unknown)
                && rules.is_empty();
        let injected = if context.view.lacks(Feature::Probes) { String::new() } else { format!("; {injected}") };
        (!is_normal).then(|| format!("{from}{}{to}  {found}{injected}", context.glyphs.to))
    }
}

/// Returns the link matrix, followed by a line for each abnormal link.
pub(crate) fn lines(state: &State, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let context = DrawContext::new(state, theme);
    let muted = theme.style(Slot::Muted);
    let heading = theme.style(Slot::Heading);
    let ids: Vec<NodeId> = state.view.nodes.iter().map(|node| node.id).collect();
    let name = layout::name_width(state) + 2;
    let each = columns.saturating_sub(name) / u16::try_from(ids.len()).unwrap_or(u16::MAX).max(1);
    let has_words = each >= CELL_WIDTH.0;
    let cell = if has_words { each.min(CELL_WIDTH.1) } else { each.clamp(2, layout::name_width(state) + 1) };
    let is_polled = state.view.lacks(Feature::Probes);
    let method = if is_polled { "based on bytes received" } else { "probes measure round trip and loss" };
    let mut lines = vec![vec![span(format!("rows send, columns receive; {method}"), muted)]];
    let mut head = vec![span(padded("", name), heading)];
    // If a name does not fit, keep only its last characters.
    let short = |id: &NodeId| {
        let name: Vec<char> = id.to_string().chars().skip(1).collect();
        name[name.len().saturating_sub(usize::from(cell - 1))..].iter().collect::<String>()
    };
    let name_of = |id: &NodeId| if width(&id.to_string()) < cell { id.to_string() } else { short(id) };
    head.extend(ids.iter().map(|id| span(padded(&name_of(id), cell), heading)));
    lines.push(head);
    let mut notes = Vec::new();
    for from in &ids {
        let mut row = vec![span(padded(&from.to_string(), name), heading)];
        for to in &ids {
            if from == to {
                row.push(span(padded(context.glyphs.unknown, cell), muted));
                continue;
            }
            let link = LinkCell::new(&context, *from, *to);
            let text = if has_words { format!("{} {}", link.symbol(), link.word()) } else { link.symbol().to_owned() };
            let text = truncate(&text, cell - 1, context.glyphs).into_owned();
            row.push(span(padded(&text, cell), theme.style(link.slot())));
            notes.extend(link.description().map(|text| (text, link.slot())));
        }
        lines.push(row);
    }
    lines.push(Vec::new());
    if is_polled {
        let is_counted = state.view.nodes.iter().any(|node| !node.vitals.traffic.is_empty());
        let idle = "followers send each other no messages, so the links between them are not measured";
        lines.push(vec![span(if is_counted { idle } else { "these members do not report their traffic" }, muted)]);
    } else if notes.is_empty() {
        let is_measured = state.view.nodes.iter().any(|node| !node.environment.links.is_empty());
        let healthy_text = "no link has a fault or recent probe loss";
        lines.push(vec![span(if is_measured { healthy_text } else { "no node has reported any probes yet" }, muted)]);
    }
    for (text, slot) in notes {
        lines.extend(wrap(&text, columns).into_iter().map(|part| vec![span(part, theme.style(slot))]));
    }
    let glyphs = context.glyphs;
    let legend = format!(
        "{} open  % lossy  ~ has a fault  {} blocked one way  {} blocked  {} not measured",
        glyphs.good, glyphs.to, glyphs.bad, glyphs.unreachable
    );
    lines.push(Vec::new());
    lines.extend(wrap(&legend, columns).into_iter().map(|part| vec![span(part, muted)]));
    lines
}
