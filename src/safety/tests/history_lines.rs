//! Tests of the history format and the history recorder.

use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::raft::{Index, NodeId, Term};
use crate::safety::history::{
    Call, CallResult, HEADER, HistoryEvent, HistoryRecord, InvalidRecord, Recorder, line, parse, read,
};
use bytes::Bytes;

fn bytes(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn invoke(call: Call) -> HistoryRecord {
    let event = HistoryEvent::Invoke { client: "c3".into(), key: bytes("x"), call, node: Some(NodeId(2)) };
    HistoryRecord { op: 17, t_ns: 123_456_789, event }
}

fn ok(result: CallResult) -> HistoryRecord {
    HistoryRecord { op: 17, t_ns: 5, event: HistoryEvent::Ok { result, term: Some(Term(4)), index: Some(Index(88)) } }
}

fn info() -> HistoryEvent {
    HistoryEvent::Info { reason: "timeout".into() }
}

#[test]
fn history_records_round_trip_through_json() {
    let cas = |expected| Call::Cas { expected, new: bytes("v17") };
    let raw = Bytes::from_static(&[0xff, 0]);
    for (record, json) in [
        (
            invoke(cas(Some(bytes("v9")))),
            r#"{"e":"invoke","op":17,"c":"c3","f":"cas","k":"x","a":["v9","v17"],"t":123456789,"n":"n2"}"#,
        ),
        (
            invoke(cas(None)),
            r#"{"e":"invoke","op":17,"c":"c3","f":"cas","k":"x","a":[null,"v17"],"t":123456789,"n":"n2"}"#,
        ),
        (invoke(Call::Get), r#"{"e":"invoke","op":17,"c":"c3","f":"get","k":"x","t":123456789,"n":"n2"}"#),
        (invoke(Call::Del), r#"{"e":"invoke","op":17,"c":"c3","f":"del","k":"x","t":123456789,"n":"n2"}"#),
        (
            invoke(Call::Set(raw.clone())),
            r#"{"e":"invoke","op":17,"c":"c3","f":"set","k":"x","a":{"b64":"/wA="},"t":123456789,"n":"n2"}"#,
        ),
        (invoke(Call::Incr(-3)), r#"{"e":"invoke","op":17,"c":"c3","f":"incr","k":"x","a":-3,"t":123456789,"n":"n2"}"#),
        (
            invoke(Call::Incr(i64::MIN)),
            r#"{"e":"invoke","op":17,"c":"c3","f":"incr","k":"x","a":"-9223372036854775808","t":123456789,"n":"n2"}"#,
        ),
        (ok(CallResult::Done), r#"{"e":"ok","op":17,"t":5,"term":4,"i":88}"#),
        (ok(CallResult::Bool(true)), r#"{"e":"ok","op":17,"r":true,"t":5,"term":4,"i":88}"#),
        (ok(CallResult::Number(-9)), r#"{"e":"ok","op":17,"r":-9,"t":5,"term":4,"i":88}"#),
        (ok(CallResult::Value(None)), r#"{"e":"ok","op":17,"r":null,"t":5,"term":4,"i":88}"#),
        (ok(CallResult::Value(Some(raw))), r#"{"e":"ok","op":17,"r":{"b64":"/wA="},"t":5,"term":4,"i":88}"#),
        (
            HistoryRecord {
                op: 1 << 60,
                t_ns: 6,
                event: HistoryEvent::Ok { result: CallResult::Value(None), term: None, index: None },
            },
            r#"{"e":"ok","op":"1152921504606846976","r":null,"t":6}"#,
        ),
        (
            HistoryRecord { op: 18, t_ns: 7, event: HistoryEvent::Fail { reason: "not leader".into() } },
            r#"{"e":"fail","op":18,"why":"not leader","t":7}"#,
        ),
        (HistoryRecord { op: 19, t_ns: 8, event: info() }, r#"{"e":"info","op":19,"why":"timeout","t":8}"#),
    ] {
        assert_eq!(line(&record), json);
        assert_eq!(parse(json), Ok(record));
    }
}

#[test]
fn large_increment_result_is_written_as_json_string() {
    let json = r#"{"e":"ok","op":1,"r":"9223372036854775807","t":5}"#;
    assert_eq!(
        line(&HistoryRecord {
            op: 1,
            t_ns: 5,
            event: HistoryEvent::Ok { result: CallResult::Number(i64::MAX), term: None, index: None }
        }),
        json
    );
    let read = parse(json).unwrap().event;
    assert_eq!(
        read,
        HistoryEvent::Ok { result: CallResult::Value(Some(bytes("9223372036854775807"))), term: None, index: None }
    );
}

#[test]
fn history_parser_ignores_unknown_fields_and_line_kinds() {
    let text = "{\"e\":\"fail\",\"op\":1,\"why\":\"x\",\"t\":2,\"new\":[1]}\n\n{\"e\":\"pause\",\"op\":2}\n";
    let records = read(text).unwrap();
    assert_eq!(records, [HistoryRecord { op: 1, t_ns: 2, event: HistoryEvent::Fail { reason: "x".into() } }]);
    assert_eq!(parse(r#"{"e":"pause"}"#), Err(InvalidRecord::Kind("pause".into())));
}

#[test]
fn invalid_history_line_error_is_safe_to_print_to_terminal() {
    for invalid in [
        "",
        "[]",
        "7",
        r#"{"e":"info","op":1,"t":2}"#,
        r#"{"e":"info","why":"x","t":2}"#,
        r#"{"e":"info","op":-1,"why":"x","t":2}"#,
        r#"{"e":"info","op":1,"why":"x"}"#,
        r#"{"e":"ok","op":1,"t":2,"r":[]}"#,
        r#"{"e":"ok","op":1,"t":2,"i":"x"}"#,
        r#"{"e":"ok","op":1,"t":2,"r":1.5}"#,
        r#"{"e":"ok","op":1,"t":2,"r":{"b64":"?"}}"#,
        r#"{"e":"invoke","op":1,"t":2,"c":"c1","f":"set","k":"x"}"#,
        r#"{"e":"invoke","op":1,"t":2,"c":"c1","f":"cas","k":"x","a":["a"]}"#,
        r#"{"e":"invoke","op":1,"t":2,"c":"c1","f":"list","k":"x"}"#,
        r#"{"e":"invoke","op":1,"t":2,"c":"c1","f":"get"}"#,
        r#"{"e":"invoke","op":1,"t":2,"c":"c1","f":"get","k":"x","n":"m2"}"#,
    ] {
        assert!(parse(invalid).is_err(), "{invalid}");
    }
    let error = read("{\"e\":\"info\",\"op\":1,\"why\":\"x\",\"t\":2}\n{\"e\":\"\u{9b}2J\u{202e}\"}\n{}").unwrap_err();
    assert_eq!(error.to_string(), "line 3: the field `e` must be text: {}");
    let error = parse("{\"e\":\"ok\",\"op\":\"\u{202e}\"}").unwrap_err().to_string();
    assert!(error.contains("\\u{202e}") && !error.contains('\u{202e}'), "{error}");
}

#[test]
fn kv_requests_and_replies_convert_to_history_events() {
    let key = bytes("x");
    let set = KvCommand::Set { key: key.clone(), value: bytes("v") };
    assert_eq!(Call::from_command(&set), (key.clone(), Call::Set(bytes("v"))));
    assert_eq!(Call::from_command(&KvCommand::Delete { key: key.clone() }), (key.clone(), Call::Del));
    assert_eq!(Call::from_query(&KvQuery::Get { key: key.clone() }), Some((key, Call::Get)));
    assert_eq!(Call::from_query(&KvQuery::List { prefix: Bytes::new(), limit: 1 }), None);
    let ok = |result| HistoryEvent::Ok { result, term: None, index: None };
    assert_eq!(HistoryEvent::from_reply(&KvReply::Stored, None, None), ok(CallResult::Done));
    assert_eq!(HistoryEvent::from_reply(&KvReply::Deleted(true), None, None), ok(CallResult::Bool(true)));
    // An error reply means that the store changed nothing.
    let refused = HistoryEvent::from_reply(&KvReply::Error("no number".into()), Some(Term(1)), Some(Index(1)));
    assert_eq!(refused, HistoryEvent::Fail { reason: "no number".into() });
}

fn op_and_client(record: Option<&HistoryRecord>) -> (u64, String) {
    let record = record.unwrap();
    let HistoryEvent::Invoke { client, .. } = &record.event else { panic!("{record:?}") };
    (record.op, client.clone())
}

#[test]
fn history_recorder_gives_client_new_id_after_unknown_outcome() {
    let mut recorder = Recorder::new();
    let first = recorder.add_client();
    let second = recorder.add_client();
    let call = |recorder: &mut Recorder, t_ns, client| {
        op_and_client(recorder.invoke(t_ns, client, bytes("x"), Call::Get, None).as_ref())
    };
    assert_eq!(call(&mut recorder, 1, first), (1, "c1".into()));
    assert_eq!(call(&mut recorder, 2, second), (2, "c2".into()));
    assert!(recorder.end(3, 1, info()).is_some());
    assert_eq!(recorder.end(4, 1, info()), None, "an operation should end only once");
    assert!(recorder.end(5, 2, HistoryEvent::Fail { reason: "busy".into() }).is_some());
    assert_eq!(call(&mut recorder, 6, first), (3, "c3".into()));
    assert_eq!(call(&mut recorder, 7, second), (4, "c2".into()));
    recorder.skip();
    // If a client starts an operation while its previous one is still open, the client gets a new
    // name.
    assert_eq!(call(&mut recorder, 8, second), (6, "c4".into()));
    let ends: Vec<u64> = recorder.close(9, "the end").iter().map(|record| record.op).collect();
    assert_eq!(ends, [3, 4, 6]);
    assert!(recorder.close(9, "the end").is_empty());
}

#[test]
fn history_recorder_timestamps_never_decrease() {
    let mut recorder = Recorder::new();
    let client = recorder.add_client();
    let first = recorder.invoke(10, client, bytes("x"), Call::Get, None).unwrap();
    let end = recorder.end(4, first.op, info()).unwrap();
    assert_eq!((first.t_ns, end.t_ns), (10, 10));
    assert_eq!(recorder.invoke(1, 7, bytes("x"), Call::Get, None), None, "there is no such client");
}

#[test]
fn history_examples_in_docs_round_trip() {
    let text = include_str!("../../../docs/reference/formats.md");
    let examples: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("    {\"e\":")).collect();
    assert_eq!(examples.len(), 5);
    assert!(text.contains(&format!("    {HEADER}\n")));
    for example in examples.into_iter().skip(1) {
        let example = format!("{{\"e\":{example}");
        let record = parse(&example).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(line(&record), example);
    }
}
