//! Tests of parsing, formatting, encoding and redacting key-value commands.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use crate::machine::kv::{
    FORMAT_VERSION, KEY_MAX, KvCommand, KvError, KvQuery, KvReply, KvStore, LIST_MAX, VALUE_MAX, describe_command,
    describe_query, describe_reply, mask_values, parse_command, parse_query,
};
use crate::machine::{ReplyValue, StateMachine as _};
use crate::util::text::is_safe;
use bytes::Bytes;
use proptest::prelude::*;

fn set(key: &'static [u8], value: &'static [u8]) -> KvCommand {
    KvCommand::Set { key: Bytes::from_static(key), value: Bytes::from_static(value) }
}

fn word() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        prop::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from),
        "\\PC{0,12}".prop_map(Bytes::from),
        "[a-z \"'\\\\\n]{0,8}".prop_map(Bytes::from),
        prop::collection::vec(any::<char>(), 0..12).prop_map(|chars| Bytes::from(chars.iter().collect::<String>())),
        prop::sample::select(vec!["none", "NONE", "", "1", "{\"a\":1}", "…(+9)"]).prop_map(Bytes::from),
    ]
}

fn commands_from(words: impl Strategy<Value = Bytes> + Clone) -> impl Strategy<Value = KvCommand> {
    prop_oneof![
        (words.clone(), words.clone()).prop_map(|(key, value)| KvCommand::Set { key, value }),
        words.clone().prop_map(|key| KvCommand::Delete { key }),
        (words.clone(), prop::option::of(words.clone()), words.clone())
            .prop_map(|(key, expected, new)| KvCommand::Cas { key, expected, new }),
        (words, prop_oneof![any::<i64>(), -2..3_i64]).prop_map(|(key, delta)| KvCommand::Incr { key, delta }),
    ]
}

/// Generates commands over a small set of keys and values, so that they often collide.
pub(crate) fn few_keys() -> impl Strategy<Value = KvCommand> {
    commands_from(prop::sample::select(vec!["a", "ab", "b", "1", "-7", ""]).prop_map(Bytes::from).boxed())
}

#[test]
fn kv_commands_and_queries_parse_from_text() {
    let cases: [(&str, KvCommand); 12] = [
        ("SET k v", set(b"k", b"v")),
        ("  set\tk   v ", set(b"k", b"v")),
        ("Set 'a b' \"c d\"", set(b"a b", b"c d")),
        (r#"SET k {"a":1}"#, set(b"k", br#"{"a":1}"#)),
        (r"SET k C:\new", set(b"k", br"C:\new")),
        (r#"SET k "\n\t\r\0\\\"\'""#, set(b"k", b"\n\t\r\0\\\"'")),
        (r"SET k '\x00\xfF\u{1F980}'", set(b"k", b"\0\xff\xf0\x9f\xa6\x80")),
        ("SET '' \"\"", set(b"", b"")),
        ("DELETE k", KvCommand::Delete { key: "k".into() }),
        ("CAS k none new", KvCommand::Cas { key: "k".into(), expected: None, new: "new".into() }),
        ("cas k 'NONE' new", KvCommand::Cas { key: "k".into(), expected: Some("NONE".into()), new: "new".into() }),
        ("INCR k -5", KvCommand::Incr { key: "k".into(), delta: -5 }),
    ];
    for (line, command) in cases {
        assert_eq!(line.parse(), Ok(command.clone()), "{line}");
        assert_eq!(parse_command(line), Ok(command.encode()), "{line}");
    }
    assert_eq!("INCR k".parse(), Ok(KvCommand::Incr { key: "k".into(), delta: 1 }));
    assert_eq!("get k".parse(), Ok(KvQuery::Get { key: "k".into() }));
    assert_eq!("LIST".parse(), Ok(KvQuery::List { prefix: Bytes::new(), limit: 100 }));
    assert_eq!("list user/ 7".parse(), Ok(KvQuery::List { prefix: "user/".into(), limit: 7 }));
}

#[test]
fn command_parse_errors_show_offending_word_and_usage() {
    let long_key = format!("SET {} v", "k".repeat(KEY_MAX + 1));
    let long_value = format!("SET k {}", "v".repeat(VALUE_MAX + 1));
    let cases: &[(&str, usize, &str)] = &[
        ("", 1, "a command is missing: use one of SET, DELETE, CAS, INCR"),
        ("SET", 2, "SET needs a key: SET key value"),
        ("set k", 3, "SET needs a value after the key: SET key value"),
        (
            "SET k a b",
            4,
            "SET: word 4 `b` is unexpected (put text with spaces in straight quotes, \"like this\"): SET key value",
        ),
        ("DELETE", 2, "DELETE needs a key: DELETE key"),
        (
            "DELETE a b",
            3,
            "DELETE: word 3 `b` is unexpected (put text with spaces in straight quotes, \"like this\"): DELETE key",
        ),
        ("CAS k", 3, "CAS needs an expected value or NONE after the key: CAS key expected|NONE new"),
        ("CAS k 1", 4, "CAS needs a new value after the expected value: CAS key expected|NONE new"),
        ("INCR k ten", 3, "INCR: word 3 `ten` is not a 64-bit integer: INCR key [delta]"),
        (
            "INCR k 9223372036854775808",
            3,
            "INCR: word 3 `9223372036854775808` is not a 64-bit integer: INCR key [delta]",
        ),
        ("STE k v", 1, "word 1 `STE` is not a command: did you mean SET? Use one of SET, DELETE, CAS, INCR"),
        ("add k 1", 1, "word 1 `add` is not a command: did you mean INCR? Use one of SET, DELETE, CAS, INCR"),
        ("dele k", 1, "word 1 `dele` is not a command: did you mean DELETE? Use one of SET, DELETE, CAS, INCR"),
        ("frobnicate", 1, "word 1 `frobnicate` is not a command: use one of SET, DELETE, CAS, INCR"),
        ("\"SET\" k v", 1, "word 1 `SET` is not a command: did you mean SET? Use one of SET, DELETE, CAS, INCR"),
        ("get k", 1, "word 1 `get` is a query, not a command (GET key): use one of SET, DELETE, CAS, INCR"),
        ("\u{1b}[2J k", 1, r"word 1 `\x1b[2J` is not a command: use one of SET, DELETE, CAS, INCR"),
        (
            &long_key,
            2,
            "SET: word 2 `kkkkkkkkkkkkkkkkkkkkkkkk…(+1001)` is a key of 1025 bytes: at most 1024 are allowed",
        ),
        (
            &long_value,
            3,
            "SET: word 3 `vvvvvvvvvvvvvvvvvvvvvvv…(+65514)` is a value of 65537 bytes: at most 65536 are allowed",
        ),
    ];
    for (line, word, message) in cases {
        let error = line.parse::<KvCommand>().expect_err(line);
        assert_eq!((error.word, error.message.as_str()), (*word, *message), "{line:.60}");
    }
}

#[test]
fn quoting_errors_in_commands_suggest_a_fix() {
    let cases: &[(&str, usize, &str)] = &[
        ("SET k \"abc", 3, "word 3 `\"abc` has no closing quote: end it with \""),
        ("SET k 'abc\\", 3, "word 3 `'abc\\\\` ends in a backslash, and has no closing quote"),
        (
            "SET k 'a'b",
            3,
            "word 3 `'a'b` continues after its closing quote: add a space there, or quote the whole word",
        ),
        ("SET k '\\q'", 3, r#"word 3 `'\\q'` has the unknown escape \q: there are \n \t \r \0 \\ \" \' \xNN \u{...}"#),
        ("SET k '\\x1'", 3, r"word 3 `'\\x1'` has \x without two hexadecimal digits after it, as in \x1b"),
        (
            "SET k '\\u{d800}'",
            3,
            r"word 3 `'\\u{d800}'` has \u without a code point in braces after it, as in \u{1f980}",
        ),
        ("SET k '\\u41'", 3, r"word 3 `'\\u41'` has \u without a code point in braces after it, as in \u{1f980}"),
    ];
    for (line, word, message) in cases {
        let error = line.parse::<KvCommand>().expect_err(line);
        assert_eq!((error.word, error.message.as_str()), (*word, *message), "{line}");
    }
}

#[test]
fn query_parse_errors_show_offending_word_and_usage() {
    let queries: &[(&str, usize, &str)] = &[
        ("", 1, "a query is missing: use one of GET, LIST"),
        ("GET", 2, "GET needs a key: GET key"),
        (
            "GET a b",
            3,
            "GET: word 3 `b` is unexpected (put text with spaces in straight quotes, \"like this\"): GET key",
        ),
        ("LIST a b", 3, "LIST: word 3 `b` is not a number of entries: LIST [prefix [limit] [AFTER key]]"),
        ("LIST a 0", 3, "LIST: word 3 `0` is a limit of 0 entries: 1 to 1000 are allowed"),
        ("LIST a 1001", 3, "LIST: word 3 `1001` is a limit of 1001 entries: 1 to 1000 are allowed"),
        (
            "LIST a 1 x",
            4,
            "LIST: word 4 `x` is unexpected (put text with spaces in straight quotes, \"like this\"): LIST [prefix [limit] [AFTER key]]",
        ),
        ("SET k v", 1, "word 1 `SET` is a command, not a query (SET key value): use one of GET, LIST"),
        ("lits", 1, "word 1 `lits` is not a query: did you mean LIST? Use one of GET, LIST"),
    ];
    for (line, word, message) in queries {
        let error = parse_query(line).expect_err(line);
        assert_eq!((error.word, error.message.as_str()), (*word, *message), "{line}");
    }
}

#[test]
fn kv_parsing_and_decoding_enforce_size_limits() {
    let key = Bytes::from("k".repeat(KEY_MAX));
    let value = Bytes::from("v".repeat(VALUE_MAX));
    let longest = KvCommand::Cas { key, expected: Some(value.clone()), new: value };
    assert_eq!(longest.to_string().parse(), Ok(longest.clone()));
    assert_eq!(KvCommand::decode(&longest.encode()), Ok(longest));

    let long = Bytes::from("x".repeat(VALUE_MAX + 1));
    let refused = |command: KvCommand| KvCommand::decode(&command.encode()).unwrap_err();
    assert_eq!(refused(KvCommand::Delete { key: long.clone() }), KvError::LongKey(VALUE_MAX + 1));
    assert_eq!(refused(KvCommand::Set { key: "k".into(), value: long.clone() }), KvError::LongValue(VALUE_MAX + 1));
    let cas = KvCommand::Cas { key: "k".into(), expected: Some(long), new: "n".into() };
    assert_eq!(refused(cas), KvError::LongValue(VALUE_MAX + 1));
    for limit in [0, LIST_MAX + 1] {
        let query = KvQuery::List { prefix: Bytes::new(), limit };
        assert_eq!(KvQuery::decode(&query.encode()), Err(KvError::Limit(limit)));
    }
}

#[test]
fn kv_encoding_starts_with_format_version() {
    let bytes = set(b"k", b"v").encode();
    assert_eq!(bytes.as_ref(), [FORMAT_VERSION, 0, 1, b'k', 1, b'v']);
    assert_eq!(KvCommand::decode(&[]), Err(KvError::Empty));
    assert_eq!(KvCommand::decode(&[9, 0, 1, b'k', 1, b'v']), Err(KvError::Version(9)));
    assert_eq!(KvCommand::decode(&[FORMAT_VERSION, 0, 1, b'k', 1, b'v', 0]), Err(KvError::Malformed));
}

#[test]
fn command_descriptions_are_truncated_to_one_line() {
    let long = KvCommand::Set { key: "k".into(), value: "v".repeat(1_000).into() };
    assert_eq!(describe_command(&long.encode()), format!("SET k {}…(+960)", "v".repeat(40)));
    let spaced = KvCommand::Set { key: "a b".into(), value: " ".repeat(50).into() };
    assert_eq!(describe_command(&spaced.encode()), format!("SET \"a b\" \"{}\"…(+10)", " ".repeat(40)));
    assert_eq!(
        describe_command(b"\x1b[2J"),
        "(4 bytes, not a command: request of format 27, this store reads format 1)"
    );
    assert_eq!(describe_query(&parse_query("LIST").unwrap()), "LIST");
    assert_eq!(describe_query(b""), "(0 bytes, not a query: empty request)");

    let pair = |k: &'static str, v: &'static str| (Bytes::from(k), Bytes::from(v));
    let replies = [
        (KvReply::Stored, "stored"),
        (KvReply::Deleted(true), "deleted"),
        (KvReply::Deleted(false), "nothing to delete"),
        (KvReply::Swapped { swapped: true, current: None }, "swapped"),
        (KvReply::Swapped { swapped: false, current: None }, "not swapped: no such key"),
        (KvReply::Swapped { swapped: false, current: Some("x y".into()) }, "not swapped: found \"x y\""),
        (KvReply::Number(-3), "-3"),
        (KvReply::Value(None), "(no such key)"),
        (KvReply::Value(Some("(no such key)".into())), "\"(no such key)\""),
        (KvReply::Value(Some("\u{1b}]0;x\u{7}".into())), r#""\x1b]0;x\x07""#),
        (KvReply::Entries(vec![], false), "(no entries)"),
        (KvReply::Entries(vec![pair("a", "1"), pair("b", "")], true), "a = 1, b = \"\", (and more)"),
        (KvReply::Error("no\nway".to_owned()), "error: no\\x0away"),
    ];
    for (reply, line) in replies {
        assert_eq!(describe_reply(&reply.encode()), line);
        assert_eq!(KvReply::decode(&reply.encode()), Ok(reply));
    }
    let many = KvReply::Entries(vec![pair("k", "v"); 20], false);
    assert_eq!(describe_reply(&many.encode()).matches("k = v").count(), 8);
    assert_eq!(many.to_string().lines().count(), 20);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(512) })]

    #[test]
    fn kv_command_round_trips_through_text_and_bytes(command in commands_from(word().boxed())) {
        let line = command.to_string();
        prop_assert!(is_safe(&line), "{line:?}");
        prop_assert_eq!(line.parse::<KvCommand>(), Ok(command.clone()));
        prop_assert_eq!(KvCommand::decode(&command.encode()), Ok(command));
    }

    #[test]
    fn kv_query_round_trips_through_text_and_bytes(key in word(), limit in prop_oneof![Just(100), 1..=LIST_MAX], list in any::<bool>()) {
        let query = if list { KvQuery::List { prefix: key, limit } } else { KvQuery::Get { key } };
        prop_assert_eq!(query.to_string().parse::<KvQuery>(), Ok(query.clone()));
        prop_assert_eq!(KvQuery::decode(&query.encode()), Ok(query));
    }

    #[test]
    fn parse_errors_are_terminal_safe(line in prop_oneof![
        "\\PC{0,40}",
        "(SET|CAS|INCR|LIST|set) [ \"'\\\\ux{}a-f0-9\u{1b}\u{202e}]{0,30}",
    ]) {
        let errors = [line.parse::<KvCommand>().err(), line.parse::<KvQuery>().err()];
        for error in errors.into_iter().flatten() {
            prop_assert!(is_safe(&error.to_string()), "{error:?}");
            prop_assert!(error.word >= 1);
        }
    }

    #[test]
    fn descriptions_of_arbitrary_bytes_are_terminal_safe(mut bytes in prop::collection::vec(any::<u8>(), 0..60), valid_version in any::<bool>()) {
        if let (true, Some(first)) = (valid_version, bytes.first_mut()) {
            *first = FORMAT_VERSION;
        }
        for line in [describe_command(&bytes), describe_query(&bytes), describe_reply(&bytes)] {
            prop_assert!(is_safe(&line) && line.len() < 4_000, "{line:?}");
        }
    }
}

#[test]
fn kv_command_set_parses_and_formats_requests() {
    let commands = KvStore::new().commands();
    assert_eq!(commands.parse_command("SET k v"), Ok(set(b"k", b"v").encode()));
    assert!(commands.parse_command("FROB k").is_err_and(|error| error.contains("`FROB` is not a command")));
    for (line, query) in [("k", "GET k"), ("get k", "GET k"), ("'list'", "GET list"), ("List p 7", "LIST p 7")] {
        assert_eq!(commands.parse_query(line).map(|query| commands.describe_query(&query)), Ok(query.to_owned()));
    }
    for (number, line) in [(0, "SET load-0 0"), (99, "SET load-99 99"), (100, "SET load-0 100")] {
        assert_eq!(commands.describe_command(&commands.generate(number)), line);
    }
    for example in commands.command_examples() {
        assert!(commands.parse_command(example).is_ok(), "{example}");
    }
    for example in commands.query_examples() {
        assert!(commands.parse_query(example).is_ok(), "{example}");
    }
}

#[test]
fn kv_replies_convert_to_structured_values() {
    let commands = KvStore::new().commands();
    let entries = vec![(Bytes::from("k"), Bytes::from("v\n"))];
    let replies = [
        (KvReply::Stored, ReplyValue::Done, "stored"),
        (KvReply::Deleted(false), ReplyValue::Bool(false), "nothing to delete"),
        (KvReply::Swapped { swapped: true, current: None }, ReplyValue::Bool(true), "swapped"),
        (KvReply::Number(-3), ReplyValue::Number(-3), "-3"),
        (KvReply::Value(None), ReplyValue::Missing, "(no such key)"),
        (KvReply::Value(Some("v".into())), ReplyValue::Bytes("v".into()), "v"),
        (
            KvReply::Entries(entries.clone(), true),
            ReplyValue::Entries { entries, more: true },
            "k = \"v\\n\"\n(and more)",
        ),
        (KvReply::Error("no".to_owned()), ReplyValue::Refused("no".to_owned()), "error: no"),
    ];
    for (reply, value, text) in replies {
        let reply = reply.encode();
        assert_eq!((commands.reply_value(&reply), commands.print_reply(&reply).as_str()), (value, text));
    }
    assert_eq!(commands.reply_value(b"\xff"), ReplyValue::Bytes(Bytes::from_static(b"\xff")));
}

#[test]
fn redacted_command_shows_key_and_hides_values() {
    let long = "x".repeat(1_000);
    for (line, masked) in [
        ("SET colour blue", "SET colour ‹4 bytes›"),
        ("SET colour b", "SET colour ‹1 byte›"),
        (r#"SET "a \"key\"" "two words""#, r#"SET "a \"key\"" ‹9 bytes›"#),
        (r#"SET k """#, "SET k ‹0 bytes›"),
        (r#"SET k "\x1b\"\\é""#, "SET k ‹5 bytes›"),
        ("DELETE colour", "DELETE colour"),
        ("CAS colour NONE green", "CAS colour ‹4 bytes› ‹5 bytes›"),
        (r#"CAS colour "NONE" green"#, "CAS colour ‹4 bytes› ‹5 bytes›"),
        (r#"CAS colour blue "dark green""#, "CAS colour ‹4 bytes› ‹10 bytes›"),
        ("INCR hits", "INCR hits"),
        ("INCR hits -12", "INCR hits ‹3 bytes›"),
        (&format!("SET k {long}"), "SET k ‹1000 bytes›"),
        (&format!("SET k \"{long} y\""), "SET k ‹1002 bytes›"),
    ] {
        let described = describe_command(&parse_command(line).unwrap());
        assert_eq!(mask_values(&described), masked, "{described}");
    }
    // A long key keeps its truncated form and is not redacted.
    let described = describe_command(&parse_command(&format!("SET {long} blue")).unwrap());
    let masked = mask_values(&described);
    assert!(masked.starts_with("SET xxx") && masked.ends_with(") ‹4 bytes›"), "{masked}");
}

#[test]
fn unparsable_command_text_is_fully_redacted() {
    for line in [
        "",
        "SET",
        "SET k",
        "SET k secret more",
        "SET  k secret",
        "set k secret",
        "PUT k secret",
        "DELETE k secret",
        "CAS k secret",
        "INCR k 1 secret",
        "SET k \"secret",
        "SET k \"secret\"secret",
        "SET k \"\\q secret\"",
        "SET k secret…(+",
        "SET k secret…(+x)",
        "SET k secret…",
        "SET k secret…(+3)secret",
        "SET k secret\nsecret",
        "(12 bytes that are no command: secret)",
        "secret",
    ] {
        let masked = mask_values(line);
        assert_eq!(masked, format!("‹{} bytes›", line.len()), "{line}");
    }
}
