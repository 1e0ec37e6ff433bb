//! Determines which member wrote each line, and checks that all members belong to one cluster.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;

use serde::Serializer;

use super::complaints::Topic;
use super::event::{Event, Id, Kind, Library, SECOND};
use super::groups::Group;
use super::histories::{self, Reset};
use super::several_clusters;
use super::store::Strings;

/// The longest time between two lines that one step of a server writes.
const ADJACENT: i64 = 5_000;

const ETCD_ID_LENGTH: usize = 16;

const PIPED_WRITER: &str = "the server";
pub(super) const UNKNOWN_WRITER: &str = "an unnamed server";
/// A part without a name is called by its place, which follows this.
pub(super) const UNNAMED_PART: &str = "the server at line ";

/// The parts of the files that hold several logs. Each counts as a file with this name.
pub(super) type Parts = BTreeMap<Id, String>;

pub(super) fn name_or_null<S: Serializer>(name: &str, serializer: S) -> Result<S::Ok, S::Error> {
    if name == UNKNOWN_WRITER { serializer.serialize_none() } else { serializer.serialize_str(name) }
}

pub(super) struct Cluster {
    /// `None` if the logs have only complaints.
    pub raft: Option<Library>,
    /// All lines. The writer of each is a member if that is known, and otherwise its log.
    pub groups: Vec<Group>,
    pub resets: Vec<Reset>,
    /// The members whose clocks may be off, and were not corrected.
    pub doubtful_clocks: BTreeSet<Id>,
    /// Sorted by time.
    pub events: Vec<Event>,
    pub strings: Strings,
    /// The members whose logs were read.
    pub logged: BTreeSet<Id>,
    /// The other logs with complaints, such as those of other programs in a support bundle.
    pub outsiders: BTreeSet<Id>,
    /// The members that appear in another member's log.
    pub mentioned: BTreeSet<Id>,
    /// etcd's election timeout: the longest in the logs, or else the default.
    pub election_timeout: i64,
    names: BTreeMap<Id, String>,
    /// The other IDs and addresses of members.
    pub aliases: BTreeMap<Id, Id>,
}

impl Cluster {
    pub(super) fn new(
        raft: Option<Library>,
        mut events: Vec<Event>,
        mut groups: Vec<Group>,
        mut strings: Strings,
        parts: &Parts,
        warnings: &mut Vec<String>,
    ) -> io::Result<Self> {
        events.sort_by_key(|event| (event.file, event.label, event.line));
        let mut owners: BTreeMap<String, BTreeSet<Id>> = BTreeMap::new();
        for stream in events.chunk_by_mut(same_stream) {
            if stream.windows(2).map(|pair| (pair[1].at() - pair[0].at()).signum()).sum::<i64>() < 0 {
                stream.reverse();
            }
        }
        let is_hashicorp = raft == Some(Library::Hashicorp);
        drop_bootstrap(&mut events);
        drop_cut_ids(&mut events, &strings, warnings);
        let mut aliases: BTreeMap<Id, Id> = if is_hashicorp {
            whole_logs(&events, &strings, parts).iter().flat_map(|log| moved_addresses(log)).collect()
        } else {
            events.chunk_by(same_stream).flat_map(histories::renamed_members).collect()
        };
        let ids = events.iter_mut().flat_map(|it| [&mut it.fact.member, &mut it.fact.peer, &mut it.fact.former]);
        for id in ids.chain(groups.iter_mut().map(|group| &mut group.place.member)).flatten() {
            *id = *aliases.get(id).unwrap_or(id);
        }
        for place in groups.iter().map(|group| group.place) {
            owners.entry(source(place.label.unwrap_or(place.file), &strings, parts)).or_default().extend(place.member);
        }
        for stream in events.chunk_by_mut(same_stream) {
            attribute(stream);
            owners
                .entry(source(stream[0].label.unwrap_or(stream[0].file), &strings, parts))
                .or_default()
                .extend(stream.iter().filter_map(|event| event.fact.member));
        }
        for stream in
            events.chunk_by_mut(same_stream).filter(|stream| stream.iter().all(|event| event.fact.member.is_none()))
        {
            let source = source(stream[0].label.unwrap_or(stream[0].file), &strings, parts);
            let members = owners.entry(source.clone()).or_default();
            if members.is_empty()
                && stream.iter().any(|event| !matches!(event.fact.kind, Kind::Banner | Kind::Fatal | Kind::Shutdown))
            {
                members.insert(strings.intern(&source));
            }
            for event in stream {
                event.fact.member = members.first().copied().filter(|_| members.len() == 1);
            }
        }
        if events.iter().any(|event| {
            event.fact.member.is_none() && !matches!(event.fact.kind, Kind::Banner | Kind::PeerGone | Kind::PeerFailed)
        }) {
            warnings.push(
                "some lines do not say which member wrote them; pass one file per member, or keep the prefixes".into(),
            );
        }
        events.sort_by_key(Event::at);
        let mut seen = HashSet::new();
        events.retain(|event| seen.insert((event.at(), event.fact)));
        if is_hashicorp {
            add_terms(&mut events);
            correct_vote_terms(&mut events);
            aliases.extend(resolve_addresses(&mut events, &strings));
        }
        let mut logged: BTreeSet<Id> = events.iter().filter_map(|event| event.fact.member).collect();
        logged.extend(groups.iter().filter_map(|group| group.place.member));
        attribute_groups(&mut groups, &events, &mut owners, &mut strings, parts);
        let outsiders = separate_outsiders(&mut logged, &groups, &events, strings.find(UNKNOWN_WRITER));
        let mut mentioned: BTreeSet<Id> = events.iter().filter_map(Event::mentioned).collect();
        let reached = groups.iter().filter(|it| it.topic == Topic::Reached).filter_map(|it| it.peer.as_deref());
        for id in reached.filter(|peer| raft == Some(Library::Etcd) && peer.len() == ETCD_ID_LENGTH) {
            let id = strings.intern(id);
            mentioned.insert(*aliases.get(&id).unwrap_or(&id));
        }
        let resets = histories::separate(&mut events);
        let labels = events.iter().filter_map(|it| it.label).chain(groups.iter().filter_map(|it| it.place.label));
        let labels = labels.map(|label| strings.get(label)).collect();
        let timeouts = events.iter().filter(|event| event.is(Kind::ElectionTimeout));
        let cluster = Self {
            raft,
            logged,
            outsiders,
            doubtful_clocks: BTreeSet::new(),
            resets,
            aliases,
            mentioned,
            election_timeout: timeouts.map(|event| event.fact.duration).max().unwrap_or(SECOND),
            names: names(&events, &owners, &labels, &strings),
            groups,
            events,
            strings,
        };
        cluster.check_single()?;
        Ok(cluster)
    }

    pub(super) fn name(&self, member: Id) -> &str {
        self.names.get(&member).map_or_else(|| self.strings.get(member), String::as_str)
    }

    /// Returns the name of the member that has an ID or address, or else that text.
    pub(super) fn peer_name<'a>(&'a self, peer: &'a str) -> &'a str {
        self.strings.find(peer).map_or(peer, |id| self.name(*self.aliases.get(&id).unwrap_or(&id)))
    }

    /// Returns the addresses that a member has had.
    pub(super) fn addresses(&self, member: Id) -> Vec<&str> {
        let aliases = self.aliases.iter().filter(|(_, owner)| **owner == member).map(|(alias, _)| *alias);
        aliases.chain([member]).map(|id| self.strings.get(id)).filter(|id| id.contains(':')).collect()
    }

    /// Returns the only member on the host of an address, such as that of its gossip port.
    pub(super) fn member_on_host(&self, address: &str) -> Option<Id> {
        let host = address.get(..=address.rfind(':')?)?;
        let mut members = self.members();
        members.retain(|member| self.addresses(*member).iter().any(|it| it.starts_with(host)));
        if members.len() == 1 { members.pop() } else { None }
    }

    /// Returns the time of the last line of the members' logs.
    pub(super) fn end(&self) -> i64 {
        let groups = self.groups.iter().filter(|group| !self.is_by_other_program(group));
        groups.filter_map(|group| group.latest.at()).chain(self.events.last().map(Event::at)).max().unwrap_or(0)
    }

    pub(super) fn writer(&self, group: &Group) -> &str {
        self.name(group.place.member.unwrap_or(group.place.file))
    }

    /// Whether the line shows another program, or nothing links its log to Raft while others are those of members.
    pub(super) fn is_by_other_program(&self, group: &Group) -> bool {
        group.other_program.is_some() || group.place.member.is_some_and(|member| self.outsiders.contains(&member))
    }

    pub(super) fn is_etcd(&self) -> bool {
        self.raft == Some(Library::Etcd)
    }

    /// Returns all members, sorted by name.
    pub(super) fn members(&self) -> Vec<Id> {
        let mut members: Vec<Id> = self.logged.union(&self.mentioned).copied().collect();
        members.sort_by_key(|member| self.name(*member));
        members
    }

    fn check_single(&self) -> io::Result<()> {
        histories::check_related(&self.events, &self.groups, &self.strings)?;
        if self.groups.iter().any(|group| group.quote.contains("ID mismatch")) {
            return Ok(());
        }
        let links: BTreeSet<[Id; 2]> =
            self.events.iter().filter_map(|event| Some([event.fact.member?, event.mentioned()?])).collect();
        let Some(&[first, _]) = links.first() else { return Ok(()) };
        let mut reached = BTreeSet::from([first]);
        while let Some(link) = links.iter().find(|[a, b]| reached.contains(a) != reached.contains(b)) {
            reached.extend(link);
        }
        // A member that nobody mentions may be known to the others by another address.
        let is_known = |member: &Id| self.is_etcd() || self.mentioned.contains(member);
        match links.iter().find(|[member, _]| !reached.contains(member) && is_known(member)) {
            Some(&[other, _]) => {
                Err(several_clusters(&format!("{} and {} have no peer in common", self.name(first), self.name(other))))
            }
            None => Ok(()),
        }
    }
}

/// Adds the logs that show a Raft server to `logged`, and returns the others, such as those of client agents.
fn separate_outsiders(
    logged: &mut BTreeSet<Id>,
    groups: &[Group],
    events: &[Event],
    unknown: Option<Id>,
) -> BTreeSet<Id> {
    let mut outsiders = BTreeSet::new();
    // A fault can flood a log and push out the lines that show Raft. Its form is still that of a member's.
    let of_members = groups.iter().filter(|group| group.is_about_raft && !group.form.is_empty());
    let forms: BTreeSet<_> = of_members.map(|group| &group.form).collect();
    for group in groups.iter().filter(|group| group.place.member != unknown) {
        let is_alike = group.other_program.is_none() && forms.contains(&group.form);
        if group.is_about_raft || is_alike { &mut *logged } else { &mut outsiders }.extend(group.place.member);
    }
    for client in groups.iter().filter(|it| it.topic == Topic::Client).filter_map(|it| it.place.member) {
        if !events.iter().any(|event| event.is_by(client) && event.fact.kind.is_of_raft()) {
            logged.remove(&client);
            outsiders.insert(client);
        }
    }
    if logged.is_empty() {
        logged.append(&mut outsiders);
    }
    outsiders.retain(|log| !logged.contains(log));
    outsiders
}

/// Gives each group a writer: the member that owns its log, or else the log itself.
fn attribute_groups(
    groups: &mut Vec<Group>,
    events: &[Event],
    owners: &mut BTreeMap<String, BTreeSet<Id>>,
    strings: &mut Strings,
    parts: &Parts,
) {
    let labelled: BTreeSet<Id> = events.iter().filter(|event| event.label.is_some()).map(|event| event.file).collect();
    groups.retain_mut(|group| {
        let place = &mut group.place;
        if place.member.is_some() {
            return true;
        }
        let source = source(place.label.unwrap_or(place.file), strings, parts);
        let members = owners.entry(source.clone()).or_default();
        let is_mixed =
            members.len() > 1 || (place.label.is_none() && members.is_empty() && labelled.contains(&place.file));
        if is_mixed || source == UNKNOWN_WRITER {
            place.member = Some(strings.intern(UNKNOWN_WRITER));
            // The starts of several members would look like a crash loop.
            return group.topic != Topic::Start;
        }
        if members.is_empty() {
            members.insert(strings.intern(&source));
        }
        place.member = members.first().copied();
        true
    });
}

/// Returns a label, or the path of a file without the suffixes of rotation.
fn source(id: Id, strings: &Strings, parts: &Parts) -> String {
    let path = parts.get(&id).map_or_else(|| strings.get(id), String::as_str);
    if path == "-" || path.starts_with("/dev/") {
        return path.replace('-', PIPED_WRITER);
    }
    let stem = [".log", ".txt", ".json", ".csv", ".gz", ".zst"]
        .iter()
        .find_map(|suffix| path.rsplit_once(suffix).filter(|(_, rest)| !rest.contains('/')));
    stem.map_or(path, |(stem, _)| stem).to_owned()
}

/// Returns the other member that a line names, or the cluster's ID.
fn named_id(event: &Event) -> Option<Id> {
    if event.is(Kind::Cluster) { event.fact.peer } else { event.mentioned() }
}

/// A pager cuts long lines, and the rest of an ID or address would count as one more member. This
/// removes the lines that name only the start of another ID. A member that writes a log is real.
fn drop_cut_ids(events: &mut Vec<Event>, strings: &Strings, warnings: &mut Vec<String>) {
    /// Shorter IDs are numbers, where 1 is not a cut-off 12.
    const WHOLE_ID_MIN: usize = 6;

    let writers: BTreeSet<Id> = events.iter().filter_map(|event| event.fact.member).collect();
    let mut ids: Vec<Id> = events.iter().filter_map(named_id).chain(writers.clone()).collect();
    ids.sort_by_key(|id| strings.get(*id));
    ids.dedup();
    // In sorted order, the start of an ID comes right before that ID.
    let mut cut = BTreeSet::new();
    for pair in ids.windows(2) {
        let whole = strings.get(pair[1]);
        if whole.starts_with(strings.get(pair[0])) && whole.len() >= WHOLE_ID_MIN && !writers.contains(&pair[0]) {
            cut.insert(pair[0]);
        }
    }
    let all = events.len();
    events.retain(|event| named_id(event).is_none_or(|id| !cut.contains(&id)));
    if events.len() < all {
        warnings.push(format!("Raft messages with a cut-off ID or address were skipped: {}", all - events.len()));
    }
}

/// Removes the lines from a `Bootstrap` back to the previous `Start`, whose election concerns no cluster.
fn drop_bootstrap(events: &mut Vec<Event>) {
    let mut stream = None;
    events.reverse();
    events.retain(|event| {
        match event.fact.kind {
            Kind::Bootstrap => stream = Some((event.file, event.label)),
            Kind::Start => stream = None,
            _ => {}
        }
        stream != Some((event.file, event.label))
    });
    events.reverse();
}

fn same_stream(one: &Event, other: &Event) -> bool {
    (one.file, one.label) == (other.file, other.label)
}

/// Joins the streams of each source, such as a file and its rotated parts, from the oldest to the newest.
fn whole_logs<'a>(events: &'a [Event], strings: &Strings, parts: &Parts) -> Vec<Vec<&'a Event>> {
    let mut streams: Vec<_> = events.chunk_by(same_stream).collect();
    streams.sort_by_key(|stream| stream[0].at());

    let mut logs: BTreeMap<String, Vec<&Event>> = BTreeMap::new();
    for stream in streams {
        let source = source(stream[0].label.unwrap_or(stream[0].file), strings, parts);
        let log = logs.entry(source).or_default();

        // A second copy of a file must not look like a jump back in time.
        let end = log.last().map(|event| event.at());
        log.extend(stream.iter().skip_while(|event| Some(event.at()) < end));
    }
    logs.into_values().collect()
}

/// If a log is that of one member whose address changed at restarts, maps its earlier addresses to the last.
fn moved_addresses(stream: &[&Event]) -> Vec<(Id, Id)> {
    let mut addresses: Vec<Id> = Vec::new();
    let (mut has_restarted, mut previous) = (true, i64::MIN);
    for event in stream {
        has_restarted |= event.is(Kind::Start);
        let Some(address) = event.fact.member else { continue };
        if addresses.last() != Some(&address) {
            if !has_restarted || event.at() < previous {
                return Vec::new();
            }
            addresses.push(address);
        }
        (has_restarted, previous) = (false, event.at());
    }
    let follows_itself = stream
        .iter()
        .filter(|event| !event.is(Kind::Follows))
        .filter_map(|event| event.mentioned())
        .any(|peer| addresses.contains(&peer));
    let last = addresses.pop().filter(|_| !follows_itself);
    addresses.into_iter().filter_map(|address| Some((address, last?))).collect()
}

/// A line that names its writer.
#[derive(Clone, Copy)]
struct SignedLine {
    index: usize,
    writer: Id,
    at: i64,
}

/// Attributes the lines of a stream that do not name their writer, where the neighbors leave no doubt.
///
/// A stream may still hold several logs. If they were merged by time, neighbors prove nothing.
fn attribute(stream: &mut [Event]) {
    let mut signed = Vec::new();
    for (index, event) in stream.iter().enumerate() {
        signed.extend(event.fact.member.map(|writer| SignedLine { index, writer, at: event.at() }));
    }
    let writers: BTreeSet<Id> = signed.iter().map(|line| line.writer).collect();
    // Appended logs change their writer less often than there are writers.
    let is_merged = signed.windows(2).filter(|pair| pair[0].writer != pair[1].writer).count() >= writers.len();

    for (index, event) in stream.iter_mut().enumerate().filter(|(_, event)| event.fact.member.is_none()) {
        let (earlier, later) = signed.split_at(signed.partition_point(|line| line.index < index));
        let (previous, next) = (earlier.last(), later.first());
        // A server writes these in one step with the line about its new role, which names it.
        let precedes_role = matches!(event.fact.kind, Kind::Won | Kind::LostQuorum | Kind::LostLeader);
        event.fact.member = match (previous, next) {
            _ if writers.len() == 1 => writers.first().copied(),
            (_, Some(next)) if precedes_role && next.at - event.at() <= ADJACENT => Some(next.writer),
            _ if is_merged => None,
            (Some(previous), Some(next)) if previous.writer != next.writer => None,
            _ => previous.or(next).map(|line| line.writer),
        };
    }
}

/// Derives the terms that hashicorp/raft omits from the same member's neighboring lines.
fn add_terms(events: &mut [Event]) {
    let mut previous: BTreeMap<Id, usize> = BTreeMap::new();
    for index in 0..events.len() {
        let event = &events[index];
        let is_step = event.is_role() || event.is(Kind::Won) || event.is(Kind::LostLeader);
        let Some(last) = event.fact.member.filter(|_| is_step).and_then(|member| previous.insert(member, index)) else {
            continue;
        };
        let elapsed = event.at() - events[last].at();
        match (events[last].fact.kind, event.fact.kind) {
            (Kind::Won | Kind::Campaign, Kind::Won | Kind::Leader) if elapsed < 60 * SECOND => {
                events[index].fact.term = event.fact.term.or(events[last].fact.term);
            }
            (Kind::LostLeader, Kind::Campaign) if elapsed <= SECOND => {
                events[last].fact.term = event.fact.term.and_then(|term| term.checked_sub(1));
            }
            // A candidate that steps back without knowing a leader has received a request for its vote.
            (Kind::Campaign, Kind::Follower) if event.fact.peer.is_none() => {
                events[index].fact.term = events[last].fact.term;
            }
            _ => {}
        }
    }
}

/// Corrects the terms that [`add_terms`] has given to candidates that stepped back.
///
/// It assumes that they stepped back in the term of their campaign. If nobody won that term and a
/// rival campaigned again, they stepped back for that second campaign, which is one term later.
fn correct_vote_terms(events: &mut [Event]) {
    let mut campaigns = BTreeMap::new();
    let mut split_terms = BTreeSet::new();
    for event in events.iter().filter(|event| event.is_role()) {
        let previous = campaigns.remove(&event.fact.member);
        if event.is(Kind::Campaign)
            && let Some(term) = event.fact.term
        {
            campaigns.insert(event.fact.member, term);
            if let Some(previous) = previous
                && previous < term
            {
                split_terms.insert(previous);
            }
        }
    }
    for event in events.iter() {
        // A member that gives up on a leader by name shows that the term had one, too.
        let had_leader = event.is(Kind::Leader) || (event.is(Kind::LostLeader) && event.fact.peer.is_some());
        if had_leader && let Some(term) = event.fact.term {
            split_terms.remove(&term);
        }
    }
    // hashicorp/raft logs no term for a follower, so each of these is from `add_terms`.
    for event in events.iter_mut().filter(|event| event.is(Kind::Follower)) {
        if let Some(term) = &mut event.fact.term
            && split_terms.contains(term)
        {
            *term += 1;
        }
    }
}

/// Links an address to a log that lacks it, if the others use it for the leader of a term won in that log, or if
/// it is the only one on that server's host. Returns the links.
fn resolve_addresses(events: &mut [Event], strings: &Strings) -> BTreeMap<Id, Id> {
    let mentioned: BTreeSet<Id> = events.iter().filter_map(Event::mentioned).collect();
    let logged: BTreeSet<Id> = events.iter().filter_map(|event| event.fact.member).collect();
    let of_kind = |kind| events.iter().filter(move |event| event.is(kind));
    let winners: BTreeMap<u64, Id> =
        of_kind(Kind::Leader).filter_map(|event| event.fact.term.zip(event.fact.member)).collect();
    let mut aliases: BTreeMap<Id, Id> = of_kind(Kind::LostLeader)
        .filter_map(|event| Some((event.fact.peer?, *winners.get(&event.fact.term?)?)))
        .filter(|(address, winner)| !logged.contains(address) && !mentioned.contains(winner))
        .collect();
    let mut started = BTreeSet::new();
    for event in events.iter() {
        let Some(member) = event.fact.member.filter(|member| !mentioned.contains(member)) else { continue };
        if event.is(Kind::Start) {
            started.insert(member);
        }
        // After its start, a server is the first to join its own gossip.
        if !event.is(Kind::Banner) || !started.remove(&member) || aliases.values().any(|known| *known == member) {
            continue;
        }
        let Some(host) = event.fact.peer.map(|host| format!("{}:", strings.get(host))) else { continue };
        let on_host: Vec<_> = mentioned.iter().filter(|address| strings.get(**address).starts_with(&host)).collect();
        if let [address] = on_host[..]
            && !logged.contains(address)
            && !events.iter().any(|line| line.is_by(member) && line.mentioned() == Some(*address))
        {
            aliases.entry(*address).or_insert(member);
        }
    }
    for peer in events.iter_mut().filter_map(|event| event.fact.peer.as_mut()) {
        *peer = *aliases.get(peer).unwrap_or(peer);
    }
    aliases
}

/// Names each member by the first of these that is unique: its configured name, its label or file
/// name, or a directory above its file.
fn names(
    events: &[Event],
    owners: &BTreeMap<String, BTreeSet<Id>>,
    labels: &BTreeSet<&str>,
    strings: &Strings,
) -> BTreeMap<Id, String> {
    let configured = events.iter().filter(|event| event.is(Kind::Name));
    let mut candidates: Vec<(Id, &str)> =
        configured.filter_map(|event| Some((event.fact.member?, strings.get(event.fact.peer?)))).collect();
    for (source, members) in owners {
        for &member in members {
            let has_id = strings.get(member) != source;
            let is_label = labels.contains(source.as_str());
            // The name of a single file, such as `paste.txt`, rarely says whose log it is.
            let is_generic =
                (owners.len() == 1 && !source.ends_with(char::is_numeric)) || source.starts_with(UNNAMED_PART);
            if has_id && !is_label && (is_generic || source == PIPED_WRITER || source.starts_with("/dev/")) {
                continue;
            }
            let parts = source.rsplit('/').filter(|part| is_label || part.contains(char::is_alphabetic));
            candidates.extend(parts.map(|part| (member, part)));
        }
    }
    let mut bearers: BTreeMap<&str, BTreeSet<Id>> = BTreeMap::new();
    for (member, name) in &candidates {
        bearers.entry(name).or_default().insert(*member);
    }
    let mut names = BTreeMap::new();
    for (member, name) in candidates.into_iter().filter(|(_, name)| bearers[name].len() == 1) {
        names.entry(member).or_insert_with(|| name.to_owned());
    }
    names
}
