//! Injects random faults in virtual time, and checks that all outputs report the same facts.
//!
//! `AGREEMENT_SEEDS` sets the number of runs.

#![expect(clippy::print_stderr, reason = "a failing test shows its seed and operations")]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};

use crate::cli::commands::export::story::ReplayData;
use crate::cli::commands::export::{markdown, script};
use crate::cli::commands::{ShutdownSignal, drill, recorder};
use crate::cli::lines::LineFormat;
use crate::cli::moment::parse_position;
use crate::cli::plain::{PlainMode, run_plain};
use crate::cli::{Exit, recordings};
use crate::diagnosis::{self, report::status::StatusDocument};
use crate::drill::DrillSettings;
use crate::drill::report::{self, SuiteReport};
use crate::engine::native;
use crate::model::grammar::{self, Grammar};
use crate::model::narrate::describe_leaderless;
use crate::model::{ClusterEvent, ClusterEventKind, ClusterView, Hosting, Observation, Pace, Topic};
use crate::raft::rng::Rng;
use crate::raft::{EventKind, NodeId};
use crate::recording::directory::DirectoryWriter;
use crate::recording::file::Loading;
use crate::recording::{DEFAULT_LIMIT_BYTES, Record, Recording, SessionRecorder};
use crate::session::{Channels, Guard, Session};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::TuiOptions;
use crate::tui::capture::{Canvas, ansi, svg};
use crate::tui::changes::record_view;
use crate::tui::effect::Effect;
use crate::tui::event::UiEvent;
use crate::tui::replay::Replay;
use crate::tui::update::{send, update};
use crate::util::sweep::sweep;
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};
use crate::util::units::{age, clock, duration};

const NODES: u64 = 5;

fn seeds() -> impl Iterator<Item = u64> {
    let count = std::env::var("AGREEMENT_SEEDS").map_or_else(|_| sweep(1, 2), |text| text.parse().unwrap());
    // With the first seed, a node's report lags behind its election.
    (12..12 + count).inspect(|seed| eprintln!("seed {seed}"))
}

fn start(seed: u64) -> (Session, Guard) {
    native::start_simulated(&drill::simulated(drill::spec(NODES, seed))).unwrap()
}

/// A dashboard that records a simulated cluster.
pub(super) struct Console {
    session: Session,
    channels: Channels,
    screen: Screen,
    pub(super) recorder: SessionRecorder,
    started: Instant,
    _guard: Guard,
}

impl Console {
    pub(super) async fn start(seed: u64) -> Self {
        let (session, guard) = start(seed);
        let mut console = Self {
            channels: session.open_channels(),
            screen: Screen::with(200, 60, (*session.latest()).clone(), views::ALL),
            session,
            recorder: SessionRecorder::new(DEFAULT_LIMIT_BYTES),
            started: Instant::now(),
            _guard: guard,
        };
        console.run_for(2_500).await;
        console
    }

    pub(super) fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.screen.state.view)
    }

    fn record(&mut self, record: Record) {
        self.recorder.record(self.started.elapsed().as_millis() as u64, record);
    }

    fn perform(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send(request) => self.channels.requests.try_send(request).unwrap(),
                Effect::Record(record) => self.record(record),
                _ => {}
            }
        }
    }

    /// Sends a command, and lets `ms` of virtual time pass.
    pub(super) async fn run(&mut self, line: &str, ms: u64) {
        eprintln!("{} {line}", clock(self.view().now));
        let effects = send(&mut self.screen.state, grammar::parse(line).unwrap());
        self.perform(effects);
        self.run_for(ms).await;
    }

    async fn run_for(&mut self, ms: u64) {
        let deadline = Instant::now() + Duration::from_millis(ms);
        loop {
            let event = tokio::select! {
                biased;
                Some(observation) = self.channels.observations.recv() => UiEvent::Observed(observation),
                Ok(()) = self.session.view.changed() => UiEvent::View(self.session.latest()),
                () = sleep_until(deadline) => return,
            };
            match &event {
                UiEvent::View(view) => {
                    let at_ms = self.started.elapsed().as_millis() as u64;
                    record_view(&mut self.recorder, at_ms, &self.screen.state.view, view);
                }
                UiEvent::Observed(Observation::Event(event)) => self.record(Record::Event((**event).clone())),
                _ => {}
            }
            let effects = update(&mut self.screen.state, event);
            self.perform(effects);
        }
    }

    fn page(&self, keys: &str) -> String {
        self.screen.duplicate().keys(keys).text()
    }
}

fn random_fault(rng: &mut Rng, leader: NodeId, kinds: u64) -> Vec<String> {
    let offset = rng.below(NODES - 1);
    let [a, b, c, d] = [0, 1, 2, 3].map(|step| NodeId((leader.0 + (offset + step) % (NODES - 1)) % NODES + 1));
    match rng.below(kinds) {
        0 => vec![format!("crash {leader}")],
        1 => vec![format!("isolate {leader}")],
        2 => vec![format!("partition {leader},{a}/{b},{c},{d}")],
        3 => vec![format!("partition {leader},{a},{b}/{c},{d}")],
        4 => vec![format!("cut {leader}>{a}"), format!("crash {b}")],
        5 => [a, b, c].map(|node| format!("crash {node}")).to_vec(),
        _ => vec![format!("cut {a}<>{b}"), format!("crash {leader}")],
    }
}

#[track_caller]
fn assert_has(output: &str, expected: &str) {
    assert!(output.contains(expected), "no `{expected}` in:\n{output}");
}

/// Returns the figure of each `… may fail` on a screen.
fn tolerances(screen: &str) -> Vec<u64> {
    let figure = |word: &str| if matches!(word, "no" | "none") { Some(0) } else { word.parse().ok() };
    let before = screen.lines().filter_map(|line| line.split_once(" may fail"));
    before.filter_map(|(before, _)| before.rsplit(' ').find_map(figure)).collect()
}

fn status(view: &ClusterView) -> Value {
    serde_json::to_value(StatusDocument::of(view)).unwrap()["cluster"].take()
}

fn check_pages(console: &Console) {
    let view = console.view();
    let status = status(&view);
    let verdict = diagnosis::verdict(&view);
    let members = console.page("M");
    if !members.contains(&format!(" of {NODES} connected")) {
        assert_has(&members, &format!("{} of {NODES} up", status["up"]));
    }
    if verdict.is_healthy() {
        assert_eq!(tolerances(&members), [status["tolerates"].as_u64().unwrap(); 2], "{members}");
        let leads = format!("{} leads term {}", status["leader"].as_str().unwrap(), status["term"]);
        let mut timeline = console.screen.duplicate();
        assert!(timeline.keys("gt").shows(&["now  ", &leads]), "{leads}\n{}", timeline.text());
    } else {
        assert!(tolerances(&members).is_empty(), "{members}");
    }
    if let Some(for_us) = status["verdict_us"].as_u64() {
        let stopped = format!("stopped {}", duration(for_us));
        assert_has(&diagnosis::diagnose(&view, None).about(&view, Topic::Outage).message(), &stopped);
        assert_has(&console.page("gt"), &format!("waited {}", duration(for_us)));
        if !diagnosis::is_electing(&view) {
            assert_has(&console.page("").to_lowercase(), &format!("writes {} {}", verdict.name(), age(for_us)));
            assert_has(&console.page("w"), &format!("{} for {}", verdict.name(), age(for_us)));
        }
    }
    let links = console.page("gk");
    let ids = || (1..=NODES).map(NodeId);
    for (from, to) in ids().flat_map(|from| ids().map(move |to| (from, to))).filter(|(from, to)| from != to) {
        let why = diagnosis::diagnose(&view, None).about(&view, Topic::Link { from, to }).message();
        let shown = [links.contains(&format!("{from}→{to}  cut")), why.contains("is cut")];
        assert_eq!(shown, [view.is_cut_by_rule(from, to); 2], "{from} to {to}: {why}\n{links}");
    }
    assert!(!links.contains("~ open") && !links.contains("no traffic"), "{links}");
}

fn events(recording: &Recording) -> Vec<ClusterEvent> {
    let records = recording.blocks.iter().flat_map(|block| block.records().unwrap());
    records.filter_map(|timed| if let Record::Event(event) = timed.record { Some(event) } else { None }).collect()
}

/// Checks that the page draws no writes during an outage, and no leader that was replaced in it.
fn check_lanes(html: &Value) {
    let list = |name: &str| html[name].as_array().unwrap();
    for outage in list("outages") {
        let [from, to] = [0, 1].map(|end| outage[end].as_u64());
        assert!(list("writes").iter().all(|it| it["to"].as_u64() <= from || it["from"].as_u64() >= to), "{outage}");
        if let Some(next) = list("leaders").iter().skip(1).position(|led| (from..=to).contains(&led[0].as_u64())) {
            assert_eq!(html["leader_ends"][next].as_u64(), from);
        }
    }
}

/// Compares the exports with the events of the session. Returns the length of each outage.
fn check_exports(recording: &Recording) -> Vec<ClusterDuration> {
    let grammar = Grammar::default();
    let report = markdown::page(recording.clone(), grammar);
    let html = serde_json::to_value(ReplayData::from_recording(recording.clone(), grammar, None)).unwrap();
    let mut replay = Replay::from_recording(recording.clone(), grammar);
    let mut canvas = Canvas::new(&TuiOptions::default(), (200, 60)).unwrap();
    let mut outages = Vec::new();
    for ClusterEvent { at: time, kind, .. } in events(recording) {
        let at = clock(time);
        match kind {
            ClusterEventKind::Outage(outage) => {
                let began = time.saturating_sub(outage.duration);
                outages.push((began, time));
                replay.seek(parse_position(&at).unwrap());
                let why = diagnosis::diagnose(&replay.view(), None).about(&replay.view(), Topic::Outage).message();
                let cause = why.strip_prefix(&format!("writes stopped {outage}: ")).expect(&why);
                assert!(cause.contains(" down") || cause.contains(" cut"), "{cause}");
                assert_has(&report.replace('\\', ""), &format!("| {} | {outage} | {cause} ", clock(began)));
                let frame = canvas.draw(&replay);
                for output in [&report, &svg(&frame), &ansi(&frame)] {
                    assert_has(output, &format!("after {}", duration(outage.duration)));
                }
            }
            ClusterEventKind::Node { node, event } if event.kind == EventKind::BecameLeader => {
                assert_has(&report, &format!("| {at} | {node} | {} |", event.term));
                assert_has(&html["leaders"].to_string(), &json!([time, node.to_string(), event.term.0]).to_string());
                replay.seek(parse_position(&at).unwrap());
                assert_eq!(status(&replay.view())["leader"], node.to_string(), "at {at}");
            }
            ClusterEventKind::RunState { node, run_state } if run_state.name() == "crashed" => {
                replay.seek(parse_position(&at).unwrap());
                assert!(!replay.view().node(node).unwrap().is_running(), "at {at}");
            }
            ClusterEventKind::Forecast { message, .. } if message.contains("writes waited") => {
                let (began, ended) = outages.last().expect(&message);
                assert_has(&message, &format!("writes waited {}", duration(ended.since(*began))));
            }
            _ => {}
        }
    }
    assert_eq!(html["outages"], json!(outages));
    check_lanes(&html);
    outages.iter().map(|(began, ended)| ended.since(*began)).collect()
}

/// Checks that each outage takes its share of the timeline's width, to within a column.
fn check_timeline(console: &Console, outages: &[ClusterDuration]) {
    let page = console.page("gt");
    let times: Vec<_> =
        page.lines().filter_map(|line| line.split(' ').nth(1)).filter(|word| word.starts_with("00:")).collect();
    assert!(times.len() > 1 && times.iter().rev().is_sorted(), "{page}");
    let (_, lane) = page.lines().find_map(|line| line.split_once("verdict  ")).expect(&page);
    let lane: Vec<_> = lane.trim_end_matches(['│', '┃', '║', ' ']).chars().collect();
    let view = console.view();
    let columns = |at: ClusterTime| at.as_micros() as usize * lane.len() / view.now.as_micros() as usize;
    let after_start: String = lane[columns(view.history.leaders[0].since) + 1..].iter().collect();
    let filled =
        after_start.replace("slow", "~~~~").replace("STALLED", "~~~~~~~").replace('█', "~").replace("~ ", "~~");
    let expected = columns(ClusterTime::ZERO + outages.iter().copied().sum());
    assert!(filled.matches('~').count().abs_diff(expected) <= outages.len() + 1, "{expected} columns:\n{page}");
    for us in outages {
        assert_has(&page, &format!("waited {}", duration(*us)));
    }
}

/// Runs the exported script on another cluster. Returns the exit code and the output.
async fn run_script(console: &Console, seed: u64, extra: &str) -> (Exit, String) {
    let script = script::script(&console.recorder.recording(), Grammar::default()) + extra;
    eprintln!("{script}");
    let (session, _guard) = start(seed + 1_000);
    let (writer, mut reader) = tokio::io::duplex(1 << 24);
    let exit = run_plain(
        session,
        std::io::Cursor::new(script),
        writer,
        LineFormat::Text,
        PlainMode::Requested,
        std::future::pending(),
    )
    .await;
    let mut output = String::new();
    tokio::io::AsyncReadExt::read_to_string(&mut reader, &mut output).await.unwrap();
    (exit, output)
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn pages_status_and_exports_agree_under_random_faults() {
    for seed in seeds() {
        let mut rng = Rng::new(seed);
        let mut console = Console::start(seed).await;
        // The first fault always hits the leader.
        for kinds in [3, 7, 7] {
            console.run(&format!("submit SET key {}", rng.below(100)), 200).await;
            for line in random_fault(&mut rng, console.view().leader().unwrap().id, kinds) {
                console.run(&line, 120 + rng.below(100)).await;
                check_pages(&console);
            }
            console.run_for(2_500).await;
            check_pages(&console);
            console.run("heal", 100).await;
            console.run("restart all", 3_000).await;
            check_pages(&console);
        }
        let outages = check_exports(&console.recorder.recording());
        assert_has(&console.page("gf"), &format!("writes waited {}", duration(outages[0])));
        check_timeline(&console, &outages);
        let (exit, output) = run_script(&console, seed, "wait leader\n").await;
        assert_eq!(exit, Exit::Success, "{output}");
        let last = output.lines().rfind(|line| line.contains("wait leader")).expect(&output);
        assert_has(last, &format!("{} leads", console.view().leader().unwrap().id));
    }
}

#[tokio::test(start_paused = true)]
async fn exported_script_reproduces_write_lost_in_minority() {
    for seed in seeds() {
        let mut console = Console::start(seed).await;
        let leader = console.view().leader().unwrap().id;
        console.run("submit SET city Oslo", 200).await;
        console.run(&format!("isolate {leader}"), 60).await;
        console.run(&format!("submit via {leader} SET city Rome"), 1_500).await;
        console.run("heal", 2_000).await;
        let (exit, output) = run_script(&console, seed, "read GET city\n").await;
        assert_eq!(exit, Exit::Success, "{output}");
        assert!(
            output.lines().any(|line| line.contains(&format!("{leader} ")) && line.contains("conflict")),
            "{output}"
        );
        assert_has(output.lines().rfind(|line| line.contains("GET city")).expect(&output), "Oslo");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn drill_report_agrees_with_its_forecast_and_recording() {
    for seed in seeds() {
        let fault = if seed % 2 == 0 { "isolate" } else { "crash" };
        let file = format!(
            "[drill]\nname = \"test\"\nhypothesis = \"another node leads\"\n[baseline]\nfor = \"500ms\"\n\
             [[step]]\nfault = \"{fault} leader\"\nttl = \"3s\"\nexpect = [\"leader != target within 3s\"]\n"
        );
        let drill = drill::parse("test".as_ref(), &file).unwrap();
        let recorder = Arc::new(Mutex::new(SessionRecorder::new(DEFAULT_LIMIT_BYTES)));
        let settings = DrillSettings {
            seed,
            recorder: Some(Arc::clone(&recorder)),
            request_timeout: Duration::from_secs(5),
            ..DrillSettings::default()
        };
        let (session, _guard) = start(seed);
        let result = crate::drill::run(session, &drill, &settings, &mut |_| (), Box::pin(std::future::pending())).await;
        let outages = check_exports(&recorder.lock().unwrap().recording());
        assert_eq!(
            json!([serde_json::to_value(&result).unwrap()["steps"][0]["write_outage"]["for_us"]]),
            json!(outages)
        );
        let text = report::text::drill(&result);
        let suite = SuiteReport::new("test".into(), vec![result]);
        for output in [text, report::markdown::page(&suite), report::html::page(&suite)] {
            assert_has(&output, &format!("writes stopped {}", duration(outages[0])));
            assert_has(&output, "1 right, 0 wrong, 0 undecided");
            assert_has(&output, "a new leader within 3s");
        }
    }
}

#[test]
fn a_saved_incident_agrees_with_the_report_of_its_logs() {
    let directory = tempfile::tempdir().unwrap();
    let saved = directory.path().join("incident.rtd");
    for set in ["etcd-3.5.30", "etcd-3.4.23", "nomad-1.11.3", "vault-2.0.1-double", "consul-1.7.3"] {
        let logs = format!("{}/tests/fixtures/logs/{set}", env!("CARGO_MANIFEST_DIR"));
        // Names are global, so the members must not be named like the nodes of other tests.
        let copies = tempfile::tempdir().unwrap();
        for member in 1..=3 {
            std::fs::copy(format!("{logs}/n{member}.log.gz"), copies.path().join(format!("logged{member}"))).unwrap();
        }
        let json = super::logs::run(&[
            "logs",
            copies.path().to_str().unwrap(),
            "-o",
            "json",
            "--save",
            saved.to_str().unwrap(),
        ]);
        let recording = Recording::open(&saved).unwrap().recording;
        let report = markdown::page(recording.clone(), Grammar::default());
        let html = json!(ReplayData::from_recording(recording, Grammar::default(), None));
        let events = super::logs::run(&["replay", saved.to_str().unwrap(), "--plain"]);
        let shown = |time: &Value| time.as_str().unwrap().replace('T', " ").replace('Z', "");
        let mut labels = Vec::new();
        for led in serde_json::from_str::<Value>(&json).unwrap()["leaderships"].as_array().unwrap() {
            let leader = led["leader"].as_str().unwrap();
            assert_has(&report, &format!("| {} | {leader} | {} |", shown(&led["elected_at"]), led["term"]));
            let end = &led["end"];
            if !end.is_null() && end["leaderless_ms"] != 0 {
                let length = describe_leaderless(
                    end["leaderless_ms"].as_u64().map(|ms| ms * 1_000).map(ClusterDuration::from_micros),
                );
                assert_has(
                    &report,
                    &format!("| {} | {length} | {} ", shown(&end["at"]), end["text"].as_str().unwrap()),
                );
                assert_has(&events, &format!("{} {length}", end["at"].as_str().unwrap()));
                labels.push(length);
            }
        }
        assert_eq!(html["outage_labels"], json!(labels));
        check_lanes(&html);
        assert_has(&report, "Writes were not measured");
        assert!(report.starts_with("# incident"), "{report}");

        let mut downtimes = 0;
        for member in serde_json::from_str::<Value>(&json).unwrap()["members"].as_array().unwrap() {
            for downtime in member["downtimes"].as_array().unwrap() {
                let start = format!("| {} |", shown(&downtime["from"]));
                let name = format!(") {} ", member["name"].as_str().unwrap());
                assert!(
                    report.lines().any(|row| row.starts_with(&start) && row.contains(&name)),
                    "{downtime}\n{report}"
                );
                downtimes += 1;
            }
        }
        assert_eq!(html["faults"].as_array().unwrap().len(), downtimes, "{report}");
        let outages =
            html["outages"].as_array().unwrap().iter().map(|it| it[0].as_u64().unwrap()..=it[1].as_u64().unwrap());
        let longest = outages.max_by_key(|span| span.end() - span.start()).unwrap();
        let opens = html["clock"].as_array().unwrap().iter().find(|row| row[0] == html["opens_ms"]).unwrap();
        assert!(longest.contains(&opens[1].as_u64().unwrap()), "{set}: {longest:?} {opens}");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn the_recorders_exports_agree_with_the_dashboards() {
    let directory = tempfile::tempdir().unwrap();
    let mut console = Console::start(12).await;
    let mut writer = DirectoryWriter::open(directory.path(), 1 << 30).unwrap();
    let (stop, stopped) = ShutdownSignal::new();
    let (saved, ()) = tokio::join!(recorder::record(console.session.clone(), &mut writer, stopped), async {
        console.run("load 20/s", 3_000).await;
        console.run(&format!("crash {}", console.view().leader().unwrap().id), 4_000).await;
        stop.send_replace(true);
    });
    saved.unwrap();
    let recording = recordings::open(directory.path(), None, Loading::Whole).unwrap().recording;
    let outages = check_exports(&recording);
    assert_eq!((outages.len(), outages), (1, check_exports(&console.recorder.recording())));
    let html = json!(ReplayData::from_recording(recording, Grammar::default(), parse_position("3.1s").ok()));
    assert_eq!(html["opens_ms"], 3_100);
}

#[test]
fn markdown_export_has_clock_times_however_long_the_recorder_has_run() {
    let mut view = ClusterView {
        now: ClusterTime::from_secs(86_000),
        unix_time: UnixTime::from_secs(1_800_000_000),
        pace: Pace::REAL,
        ..views::healthy(3)
    };
    view.session.hosting = Hosting::Attached;
    let mut recorder = SessionRecorder::new(DEFAULT_LIMIT_BYTES);
    recorder.record(0, Record::View(Box::new(view)));
    assert_has(&markdown::page(recorder.recording(), Grammar::default()), "| before 2027-01-15 08:00:00.000 |");
}

#[test]
fn markdown_export_escapes_member_names() {
    let mut view = views::healthy(3);
    // Names are global, so use an id that no other test does.
    let id = NodeId(crate::util::labels::LABELED | 0x6d64_6e61);
    crate::util::labels::set(id.0, "<b>|x");
    view.nodes[2].id = id;
    let mut recorder = SessionRecorder::new(DEFAULT_LIMIT_BYTES);
    recorder.record(0, Record::View(Box::new(view)));
    let report = markdown::page(recorder.recording(), Grammar::default());
    assert_has(&report, r"| \<b\>\|x | 7 |");
}

#[test]
fn markdown_export_does_not_date_an_election_before_the_recording() {
    let view = views::healthy(3);
    let row = format!("| before {} | n3 | 7 |", clock(view.now));
    let mut recorder = SessionRecorder::new(DEFAULT_LIMIT_BYTES);
    recorder.record(0, Record::View(Box::new(view)));
    assert_has(&markdown::page(recorder.recording(), Grammar::default()), &row);
}

#[test]
fn exported_script_has_the_exact_value_or_a_remark() {
    let grammar = Grammar::default();
    let long = ["x".repeat(54), format!("'{}'", "x ".repeat(54))];
    let short = [r"C:\dir", r#""a\nb\xff""#, r#"{"a":1}"#, "'a: b'", "a…(+14)", "''"].map(str::to_owned);
    for value in short.iter().chain(&long) {
        let operation = grammar.parse(&format!("submit SET k {value}")).unwrap();
        let line = grammar.print(&operation);
        // Drills record only the answer.
        for has_request in [true, false] {
            let mut recorder = SessionRecorder::new(DEFAULT_LIMIT_BYTES);
            if has_request {
                recorder.record(0, Record::Sent { line: line.clone() });
            }
            recorder.record(
                1,
                Record::Answer {
                    at: ClusterTime::ZERO,
                    command: line.clone(),
                    result: Some("stored".into()),
                    is_ok: true,
                    is_milestone: true,
                },
            );
            let script = script::script(&recorder.recording(), grammar);
            let operations: Vec<_> = script.lines().filter_map(|line| grammar.read_line(line).unwrap()).collect();
            let expected = if long.contains(value) { (vec![], 1) } else { (vec![operation.clone()], 0) };
            assert_eq!((operations, script.matches("is left out").count()), expected, "{script}");
        }
    }
}

#[test]
fn exported_script_waits_for_a_leader_that_had_not_committed_yet() {
    let mut elected = views::healthy(3);
    elected.nodes[2].term = Some(crate::raft::Term(8));
    elected.nodes[2].vitals.backlog = crate::model::Backlog::Waiting(ClusterDuration::from_secs(1));
    assert!(!diagnosis::verdict(&elected).is_healthy());
    let sent = |line: &str| Record::Sent { line: line.into() };
    let view = |view| Record::View(Box::new(view));
    let mut recorder = SessionRecorder::new(DEFAULT_LIMIT_BYTES);
    for (second, record) in
        (0..).zip([view(views::healthy(3)), sent("isolate n1"), view(elected), sent("stop"), sent("heal")])
    {
        recorder.record(second * 1_000, record);
    }
    let script = script::script(&recorder.recording(), Grammar::default());
    assert_has(script.split_once("isolate n1").unwrap().1.split_once("heal").unwrap().0, "\nwait ");
    assert!(!script.contains("did not wait"), "{script}");
}

#[tokio::test(start_paused = true)]
async fn timeline_shows_neither_a_stall_nor_writes_during_a_normal_election() {
    let mut console = Console::start(12).await;
    console.run("submit SET city Oslo", 200).await;
    console.run("isolate leader", 2_000).await;
    let page = console.page("gt");
    let lane = |name| page.lines().find_map(|line| line.split_once(name)).expect(&page).1;
    assert!(lane("verdict  ").contains('~') && !lane("verdict  ").contains('█'), "{page}");
    let mut columns = lane("verdict  ").chars().zip(lane("writes/s ").chars());
    assert!(columns.all(|(verdict, writes)| verdict != '~' || writes == ' '), "{page}");
}
