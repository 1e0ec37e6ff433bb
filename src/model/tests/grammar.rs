//! Tests for parsing and printing operations.

use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;

use crate::machine::kv;
use crate::model::grammar::{Grammar, WAIT_TIMEOUT, parse, print, read_line};
use crate::model::{
    ClockRate, Condition, LinkRule, Links, MemberOperation, Operation, Pace, ReadLevel, STALLED, StoredFile, Target,
    Topic,
};
use crate::raft::{Index, MessageKind, NodeId};
use crate::util::time::ClusterDuration;

const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);
const N5: NodeId = NodeId(5);

fn command(line: &str) -> Bytes {
    kv::parse_command(line).expect("the command should parse")
}

fn query(line: &str) -> Bytes {
    kv::parse_query(line).expect("the query should parse")
}

fn wait(condition: Condition) -> Operation {
    Operation::Wait { condition, timeout: WAIT_TIMEOUT }
}

fn link(links: Links, rule: LinkRule) -> Operation {
    Operation::Link { links, rule }
}

const fn delay(delay_us: u64, jitter_us: u64) -> LinkRule {
    LinkRule::Delay { delay_us, jitter_us }
}

#[test]
fn documented_command_lines_parse_to_expected_operations() {
    let one = Links::One { from: N3, to: N2 };
    let table = [
        ("wait leader", wait(Condition::Leader)),
        ("status", Operation::Status),
        ("why", Operation::Why(Topic::Writes)),
        ("why n2", Operation::Why(Topic::Node(Target::Node(N2)))),
        ("why leader", Operation::Why(Topic::Node(Target::Leader))),
        ("why entry 132", Operation::Why(Topic::Entry(Index(132)))),
        ("submit SET k v", Operation::Submit { command: command("SET k v"), via: None }),
        ("submit via n2 SET k 'a b'", Operation::Submit { command: command("SET k 'a b'"), via: Some(N2) }),
        ("read k", Operation::Read { query: query("GET k"), via: None, level: ReadLevel::Linearizable }),
        ("read GET k", Operation::Read { query: query("GET k"), via: None, level: ReadLevel::Linearizable }),
        ("read LIST p", Operation::Read { query: query("LIST p"), via: None, level: ReadLevel::Linearizable }),
        ("read via 2 k", Operation::Read { query: query("GET k"), via: Some(N2), level: ReadLevel::Linearizable }),
        ("read local", Operation::Read { query: query("GET local"), via: None, level: ReadLevel::Linearizable }),
        ("read local k", Operation::Read { query: query("GET k"), via: None, level: ReadLevel::Local }),
        (
            "read Local via n2 LIST p",
            Operation::Read { query: query("LIST p"), via: Some(N2), level: ReadLevel::Local },
        ),
        ("read local local", Operation::Read { query: query("GET local"), via: None, level: ReadLevel::Local }),
        ("crash leader", Operation::Crash(Target::Leader)),
        ("crash n2", Operation::Crash(Target::Node(N2))),
        ("crash 2", Operation::Crash(Target::Node(N2))),
        ("restart n2", Operation::Restart(Target::Node(N2))),
        ("restart all", Operation::Restart(Target::All)),
        ("isolate n3", Operation::Isolate(Target::Node(N3))),
        ("transfer n3", Operation::Transfer(Some(N3))),
        ("step-down", Operation::Transfer(None)),
        ("isolate leader", Operation::Isolate(Target::Leader)),
        ("partition 1,2/3,4,5", Operation::Partition(vec![vec![NodeId(1), N2], vec![N3, NodeId(4), N5]])),
        ("partition 1, 2 /3 ,4,5 ", Operation::Partition(vec![vec![NodeId(1), N2], vec![N3, NodeId(4), N5]])),
        ("cut n3>n2", link(one, LinkRule::Cut { kind: None })),
        ("cut n2<n3", link(one, LinkRule::Cut { kind: None })),
        ("cut n3<>n2", link(Links::Between(N3, N2), LinkRule::Cut { kind: None })),
        ("cut n3", link(Links::Of(N3), LinkRule::Cut { kind: None })),
        ("cut n3>n2 type=RequestVoteReply", link(one, LinkRule::Cut { kind: Some(MessageKind::RequestVoteReply) })),
        ("cut all type=heartbeat", link(Links::All, LinkRule::Cut { kind: Some(MessageKind::Heartbeat) })),
        ("delay n3>n5 80ms", link(Links::One { from: N3, to: N5 }, delay(80_000, 0))),
        ("delay n3>n2 80ms jitter 10ms", link(one, delay(80_000, 10_000))),
        ("delay n3>n2 80ms+-10ms", link(one, delay(80_000, 10_000))),
        ("delay n3>n2 1.5s±250us", link(one, delay(1_500_000, 250))),
        ("loss n2 20%", link(Links::Of(N2), LinkRule::Loss { per_million: 200_000 })),
        ("duplicate n2 0.5%", link(Links::Of(N2), LinkRule::Duplicate { per_million: 5_000 })),
        ("reorder n3>n2 100%", link(one, LinkRule::Reorder { per_million: 1_000_000 })),
        ("heal", Operation::Heal),
        ("heal n3>n2", Operation::HealLinks(one)),
        ("heal all", Operation::Heal),
        ("load 200/s 5s", Operation::Load { per_second: 200, duration: Some(ClusterDuration::from_secs(5)) }),
        ("load 200/s", Operation::Load { per_second: 200, duration: None }),
        ("load stop", Operation::LoadStop),
        ("wait converged", wait(Condition::Converged)),
        ("wait healthy", wait(Condition::Healthy { voters: None })),
        ("wait healthy 5", wait(Condition::Healthy { voters: Some(5) })),
        (
            "wait converged timeout 10s",
            Operation::Wait { condition: Condition::Converged, timeout: Duration::from_secs(10) },
        ),
        ("wait applied n3 120", wait(Condition::Applied { node: N3, index: Index(120) })),
        ("wait down n2", wait(Condition::Down(N2))),
        ("stop", Operation::Stop),
        ("resume", Operation::Resume),
        ("pace 1/10", Operation::Pace(Pace { cluster: 1, real: 10 })),
        ("pace real", Operation::Pace(Pace::REAL)),
        ("pace 2", Operation::Pace(Pace { cluster: 2, real: 1 })),
        ("pace 2x", Operation::Pace(Pace { cluster: 2, real: 1 })),
        ("slow-disk n2 50ms", Operation::SlowDisk { node: Target::Node(N2), delay: ClusterDuration::from_millis(50) }),
        ("slow-disk n2 0ms", Operation::SlowDisk { node: Target::Node(N2), delay: ClusterDuration::ZERO }),
        ("fail-disk n2", Operation::FailDisk(Target::Node(N2))),
        ("quit", Operation::Quit),
        ("  CRASH   Leader\t", Operation::Crash(Target::Leader)),
    ];
    for (line, operation) in table {
        assert_eq!(parse(line).map_err(|error| error.to_string()), Ok(operation.clone()), "{line}");
        assert_eq!(parse(&print(&operation)).map_err(|error| error.to_string()), Ok(operation), "{line}");
    }
}

/// Asserts that each line fails to parse with the given byte offset and message.
fn check_errors(table: &[(&str, usize, &str)]) {
    for (line, at, text) in table {
        let error = parse(line).expect_err(line);
        assert_eq!((error.to_string().as_str(), error.offset), (*text, *at), "{line}");
    }
}

#[test]
fn parse_errors_point_at_offending_word_and_say_what_was_expected() {
    check_errors(&[
        ("", 0, "the line is empty: expected a command, for example `status`"),
        ("crsh leader", 0, "`crsh` is not a command: did you mean `crash`?"),
        ("cr\u{1b}ash", 0, "`cr\\x1bash` is not a command: did you mean `crash`?"),
        ("set k v", 0, "`set` is not a command here: write `submit SET key value`"),
        ("  kill n2", 2, "`kill` is not a command here: write `crash n2`"),
        (
            "xyzzy",
            0,
            "`xyzzy` is not a command: expected one of submit, read, crash, restart, freeze, thaw, pause, isolate, partition, \
             cut, delay, loss, duplicate, reorder, corrupt, bandwidth, heal, slow-disk, stall-disk, fill-disk, fail-disk, skew-clock, flip-byte, snapshot, transfer, step-down, member, load, wait, status, why, resume, pace, rules, \
             arm, disarm, step, rewind, branch, compare, break, \
             campaign, crash-after, hold, release, quit",
        ),
        ("crash", 5, "missing argument after `crash`: expected a node, leader or all, for example `crash leader`"),
        ("crash n0", 6, "`n0`: expected a node, leader or all, for example `crash leader`"),
        ("crash n2 n3", 9, "`n3` is unexpected after `crash n2`"),
        ("restart leader", 8, "`leader`: expected a node or all, for example `restart n2`"),
        (
            "partition 1,2/2,3",
            10,
            "`1,2/2,3` is invalid because it names n2 twice: list each node once, as in 1,2/3,4,5",
        ),
        ("partition 1,,2", 10, "`1,,2` is missing a node: write 1,2 or 1,2/3,4,5"),
        ("load 200 5s", 5, "`200` is not a rate: write a whole number per second, as in 200/s"),
        (
            "wait lader",
            5,
            "`lader`: expected leader, converged, healthy, applied NODE INDEX, or down NODE, for example `wait leader`",
        ),
        (
            "wait applied n3",
            15,
            "missing argument after `wait applied n3`: expected a log index, for example `wait applied n3 120`",
        ),
        ("wait applied n3 +1", 16, "`+1`: expected a log index, for example `wait applied n3 120`"),
        (
            "wait leader 10s",
            12,
            "`10s`: expected the end of the line, or timeout and a duration, for example `wait converged \
             timeout 10s`",
        ),
        ("pace 0", 5, "`0` is not a pace: stop the clock with `stop`, or write 1/10, 0.5, 2 or real"),
        ("pace 1/0", 5, "`1/0` is not a pace: write 1/10, 0.5, 2 or real"),
        (
            "submit",
            6,
            "missing argument after `submit`: expected a state machine command, for example `submit SET key \
             value`",
        ),
        ("submit via nobody SET k v", 11, "`nobody` is not a node: write n1 or 1, counting from 1"),
        ("read", 4, "missing argument after `read`: expected a state machine query, for example `read key`"),
        ("status now", 7, "`now` is unexpected after `status`"),
    ]);
}

#[test]
fn invalid_links_and_percentages_are_explained() {
    check_errors(&[
        (
            "cut",
            3,
            "missing argument after `cut`: expected links: n3>n2, n3<>n2 for both directions, n3 for all \
             links of a node, or all, for example `cut n3>n2`",
        ),
        ("cut n3>n3", 4, "`n3>n3` is a link from a node to itself: write two nodes, as in n3>n2"),
        ("cut everything", 4, "`everything` is not a node: write n1 or 1, counting from 1"),
        (
            "cut n3>n2 type=RequestVot",
            10,
            "`type=RequestVot`: expected a message after type=, perhaps RequestVote, for example `cut n3>n2`",
        ),
        (
            "cut n3>n2 votes",
            10,
            "`votes`: expected the end of the line, or a message type such as type=RequestVoteReply, for \
             example `cut n3>n2`",
        ),
        ("delay n3>n5 80", 12, "`80` is a number without a unit: write us, ms, s, m or h after it, as in 80ms"),
        (
            "delay n3>n5 80ms jitter",
            23,
            "missing argument after `delay n3>n5 80ms jitter`: expected the maximum extra delay, for example \
             `delay n3>n5 80ms`",
        ),
        ("delay n3>n5 80ms jitter 1w", 24, "`1w` is not a duration: write 250us, 80ms, 1.5s or 2m"),
        ("loss n2 20", 8, "`20` is not a percentage: write 20% or 0.5%, with at most four decimals"),
        ("loss n2 120%", 8, "`120%` is too high: at most 100%"),
        ("loss n2 -1%", 8, "`-1%` is not a percentage: write 20% or 0.5%, with at most four decimals"),
    ]);
}

#[test]
fn verbs_from_other_tools_get_suggestions() {
    for (line, here) in [
        ("SET k v", "submit SET key value"),
        ("put k v", "submit SET key value"),
        ("write k v", "submit SET key value"),
        ("delete k", "submit DELETE key"),
        ("del k", "submit DELETE key"),
        ("cas k old new", "submit CAS key old new"),
        ("incr k", "submit INCR key"),
        ("get k", "read GET k"),
        ("kill n4", "crash n4"),
        ("list user/", "read LIST prefix"),
        ("exit", "quit"),
    ] {
        let word = line.split(' ').next().unwrap();
        let text = format!("`{word}` is not a command here: write `{here}`");
        assert_eq!(parse(line).unwrap_err().to_string(), text);
    }
}

#[test]
fn state_machine_errors_include_offset() {
    let error = parse("submit  FROB k v").unwrap_err();
    assert_eq!(error.offset, 8);
    assert!(error.to_string().contains("FROB"), "{error}");
}

#[test]
fn blank_lines_and_comments_are_skipped() {
    assert_eq!(read_line(""), Ok(None));
    assert_eq!(read_line("   \t"), Ok(None));
    assert_eq!(read_line("  # wait leader"), Ok(None));
    assert_eq!(read_line("stop"), Ok(Some(Operation::Stop)));
}

#[test]
fn help_lists_every_verb() {
    let help = || Grammar::default().help();
    let error = parse("xyzzy").unwrap_err().to_string();
    let list = error.split("one of ").nth(1).unwrap();
    for name in list.split(", ") {
        assert!(help().any(|(usage, _)| usage.split(' ').next() == Some(name)), "{name} has no help");
    }
    for (usage, meaning) in help() {
        assert!(list.split(", ").any(|name| usage.split(' ').next() == Some(name)), "{usage} is not a command");
        assert!(meaning.len() < 110 && !meaning.contains('{'), "{usage}: {meaning}");
    }
}

fn node() -> impl Strategy<Value = NodeId> {
    (1_u64..30).prop_map(NodeId)
}

fn pair() -> impl Strategy<Value = (NodeId, NodeId)> {
    (node(), 1_u64..29)
        .prop_map(|(one, step)| (one, NodeId((one.0 + step - 1) % 29 + 1)))
        .prop_filter("two nodes", |(one, other)| one != other)
}

fn target() -> impl Strategy<Value = Target> {
    prop_oneof![node().prop_map(Target::Node), Just(Target::Leader), Just(Target::All)]
}

fn links() -> impl Strategy<Value = Links> {
    prop_oneof![
        pair().prop_map(|(from, to)| Links::One { from, to }),
        pair().prop_map(|(one, other)| Links::Between(one, other)),
        node().prop_map(Links::Of),
        Just(Links::All),
    ]
}

fn time() -> impl Strategy<Value = u64> {
    prop_oneof![
        0_u64..86_400_000_000,
        (0_u64..86_400_000).prop_map(|ms| ms * 1_000),
        (0_u64..86_400).prop_map(|s| s * 1_000_000)
    ]
}

fn rule() -> impl Strategy<Value = LinkRule> {
    let chance = || 0_u32..=1_000_000;
    prop_oneof![
        proptest::option::of(proptest::sample::select(MessageKind::ALL.to_vec()))
            .prop_map(|kind| LinkRule::Cut { kind }),
        (time(), time()).prop_map(|(delay_us, jitter_us)| LinkRule::Delay { delay_us, jitter_us }),
        chance().prop_map(|per_million| LinkRule::Loss { per_million }),
        chance().prop_map(|per_million| LinkRule::Duplicate { per_million }),
        chance().prop_map(|per_million| LinkRule::Reorder { per_million }),
    ]
}

fn groups() -> impl Strategy<Value = Vec<Vec<NodeId>>> {
    proptest::collection::vec(0_usize..3, 1..9).prop_map(|sides| {
        let mut groups = vec![Vec::new(); 3];
        for (side, id) in sides.into_iter().zip(1..) {
            groups[side].push(NodeId(id));
        }
        groups.retain(|group| !group.is_empty());
        groups
    })
}

fn condition() -> impl Strategy<Value = Condition> {
    prop_oneof![
        Just(Condition::Leader),
        Just(Condition::Converged),
        (node(), any::<u64>()).prop_map(|(node, index)| Condition::Applied { node, index: Index(index) }),
        node().prop_map(Condition::Down),
    ]
}

fn reduced(cluster: u32, real: u32) -> Pace {
    let common = (1..=cluster).rev().find(|n| cluster.is_multiple_of(*n) && real.is_multiple_of(*n)).unwrap_or(1);
    Pace { cluster: cluster / common, real: real / common }
}

#[test]
fn membership_operations_round_trip() {
    let lines = [
        ("member add n6", member(MemberOperation::Add { node: NodeId(6), address: None, learner: false })),
        (
            "member add n6 db6:7001 learner",
            member(MemberOperation::Add { node: NodeId(6), address: Some("db6:7001".into()), learner: true }),
        ),
        ("member promote n6", member(MemberOperation::Promote(NodeId(6)))),
        ("member force remove n2", member(MemberOperation::Forced(Box::new(MemberOperation::Remove(NodeId(2)))))),
        ("member demote n2", member(MemberOperation::Demote(NodeId(2)))),
        ("member remove n2", member(MemberOperation::Remove(NodeId(2)))),
        ("member replace n2 n6", member(MemberOperation::Replace { old: NodeId(2), new: NodeId(6), address: None })),
        ("member move n2 [::1]:7001", member(MemberOperation::Move { node: NodeId(2), address: "[::1]:7001".into() })),
    ];
    for (line, operation) in lines {
        assert_eq!(parse(line).as_ref(), Ok(&operation), "{line}");
        assert_eq!(print(&operation), line);
    }
    for wrong in ["member", "member add", "member add n6 db6", "member replace n2", "member move n2", "member drop n2"]
    {
        assert!(parse(wrong).is_err(), "{wrong}");
    }
}

const fn member(operation: MemberOperation) -> Operation {
    Operation::Members(operation)
}

fn operation() -> impl Strategy<Value = Operation> {
    let word = || "[a-zA-Z0-9 \"'\\\\\u{1b}ä]{1,12}";
    let via = || proptest::option::of(node());
    prop_oneof![
        (word(), word(), via()).prop_map(|(key, value, via)| {
            let line = format!(
                "SET {} {}",
                kv::print_word(key.as_bytes(), usize::MAX),
                kv::print_word(value.as_bytes(), usize::MAX)
            );
            Operation::Submit { command: command(&line), via }
        }),
        (word(), proptest::bool::ANY, via(), proptest::bool::ANY).prop_map(|(key, list, via, local)| {
            let verb = if list { "LIST" } else { "GET" };
            let line = format!("{verb} {}", kv::print_word(key.as_bytes(), usize::MAX));
            let level = if local { ReadLevel::Local } else { ReadLevel::Linearizable };
            Operation::Read { query: query(&line), via, level }
        }),
        target().prop_map(Operation::Crash),
        prop_oneof![node().prop_map(Target::Node), Just(Target::All)].prop_map(Operation::Restart),
        target().prop_map(Operation::Isolate),
        groups().prop_map(Operation::Partition),
        (links(), rule()).prop_map(|(links, rule)| Operation::Link { links, rule }),
        Just(Operation::Heal),
        links().prop_filter("heal all is heal", |links| *links != Links::All).prop_map(Operation::HealLinks),
        (target(), time())
            .prop_map(|(node, delay)| Operation::SlowDisk { node, delay: ClusterDuration::from_micros(delay) }),
        target().prop_map(Operation::FailDisk),
        (1_u32..=1_000_000, proptest::option::of(time())).prop_map(|(per_second, duration)| Operation::Load {
            per_second,
            duration: duration.map(ClusterDuration::from_micros)
        }),
        Just(Operation::LoadStop),
        proptest::option::of(node()).prop_map(Operation::Transfer),
        (node(), proptest::bool::ANY).prop_map(|(node, learner)| member(MemberOperation::Add {
            node,
            address: None,
            learner
        })),
        (condition(), time())
            .prop_map(|(condition, timeout)| Operation::Wait { condition, timeout: Duration::from_micros(timeout) }),
        Just(Operation::Status),
        Just(Operation::Stop),
        Just(Operation::Resume),
        (1_u32..=1_000, 1_u32..=1_000).prop_map(|(cluster, real)| Operation::Pace(reduced(cluster, real))),
        Just(Operation::Quit),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn printed_operations_round_trip(operation in operation()) {
        let line = print(&operation);
        prop_assert_eq!(parse(&line).map_err(|error| error.to_string()), Ok(operation), "{}", line);
    }

    #[test]
    fn parse_error_for_arbitrary_line_is_terminal_safe_with_valid_offset(line in "\\PC{0,40}|(cut|delay|loss|wait|load|pace|partition|read|submit)[ -~\u{1b}é]{0,30}") {
        if let Err(error) = parse(&line) {
            prop_assert!(crate::util::text::is_safe(&error.message), "{:?}", error.message);
            prop_assert!(error.offset <= line.len());
        }
    }
}

#[test]
fn simulation_operations_round_trip() {
    for line in [
        "step",
        "rewind 12345ms",
        "rewind 2s what-if",
        "branch",
        "branch main",
        "compare main",
        "break off",
        "break leaders>1",
        "break term>=9",
        "break commit>=20",
        "break n3 becomes pre-candidate",
        "break message n2>n4 type=RequestVote",
        "campaign n3",
        "crash-after n3 2",
        "hold n2",
        "hold n2<>n4 type=AppendEntries",
        "release",
        "release drop",
        "release twice",
    ] {
        let operation = parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        assert!(matches!(operation, Operation::Simulation(_)), "{line}: {operation:?}");
        assert_eq!(print(&operation), line);
    }
    assert_eq!(print(&parse("BREAK Term >= 9").expect("spaces should be accepted")), "break term>=9");
    for (line, expected) in [
        ("rewind", "a point in cluster time"),
        ("branch ../x", "letters, digits and -"),
        ("compare", "the name of a branch"),
        ("break often", "a breakpoint is one of leaders>1"),
        ("break n3 becomes king", "a breakpoint is one of leaders>1"),
        ("release all", "drop, twice or the end of the line"),
    ] {
        let error = parse(line).expect_err(line).to_string();
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn disk_and_network_faults_round_trip() {
    for (line, operation) in [
        ("stall-disk n2", Operation::SlowDisk { node: Target::Node(N2), delay: STALLED }),
        ("fill-disk leader", Operation::FillDisk(Target::Leader)),
        ("skew-clock n2 1/2", Operation::SkewClock { node: Target::Node(N2), rate: ClockRate { node: 1, cluster: 2 } }),
        ("skew-clock all real", Operation::SkewClock { node: Target::All, rate: ClockRate::NORMAL }),
        ("flip-byte n2 snapshot", Operation::FlipByte { node: N2, file: StoredFile::Snapshot }),
        (
            "bandwidth n2 1500B/s",
            Operation::Link { links: Links::Of(N2), rule: LinkRule::Bandwidth { bytes_per_second: 1_500 } },
        ),
        ("corrupt n2 1%", Operation::Link { links: Links::Of(N2), rule: LinkRule::Corrupt { per_million: 10_000 } }),
    ] {
        assert_eq!(parse(line).as_ref(), Ok(&operation));
        assert_eq!(print(&operation), line);
    }
}

#[test]
fn message_breakpoint_parses_the_same_with_type_before_or_after_link() {
    let read = |line| parse(line).expect("the operation should parse");
    assert_eq!(read("break message RequestVote n2>n4"), read("break message n2>n4 type=RequestVote"));
}
