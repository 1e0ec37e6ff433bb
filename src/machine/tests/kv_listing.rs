//! Tests that pages list every key once, and that the store knows its size.

use bytes::Bytes;

use crate::machine::kv::{
    KEY_MAX, KvCommand, KvPage, KvQuery, KvReply, KvStore, VALUE_MAX, describe_query, parse_command, parse_query,
};
use crate::machine::{ApplyContext, StateMachine as _};

fn list(store: &KvStore, mut page: KvPage) -> Vec<Bytes> {
    let mut keys = Vec::new();
    loop {
        let reply = store.query(&page.encode());
        assert!(reply.len() + 1_024 < 1 << 20, "the reply should fit into a frame");
        let Ok(KvReply::Entries(entries, more)) = KvReply::decode(&reply) else { panic!("{reply:?}") };
        keys.extend(entries.into_iter().map(|(key, _)| key));
        if !more {
            return keys;
        }
        page.after = keys.last().cloned();
    }
}

#[test]
fn pages_of_any_value_size_fit_a_frame_and_miss_no_key() {
    for (count, key_bytes, value_bytes) in
        [(2_500, 5, 0), (1_100, 5, 1_100), (1_100, 300, 700), (40, KEY_MAX, VALUE_MAX)]
    {
        let mut store = KvStore::new();
        let keys: Vec<Bytes> = (0..count).map(|number| format!("{number:0key_bytes$}").into()).collect();
        for key in keys.iter().cloned().chain(["/".into(), "1".into()]) {
            store.execute(KvCommand::Set { key, value: vec![0; value_bytes].into() });
        }
        assert_eq!(list(&store, KvPage::first("0")), keys);
    }
}

#[test]
fn a_later_page_has_the_limits_of_the_first() {
    let is_refused =
        |page: KvPage| matches!(KvReply::decode(&KvStore::new().query(&page.encode())), Ok(KvReply::Error(_)));
    let later = KvPage { after: Some("a".into()), ..KvPage::first("") };
    assert!(!is_refused(later.clone()));
    assert!(is_refused(KvPage { limit: crate::machine::kv::LIST_MAX + 1, ..later.clone() }));
    assert!(is_refused(KvPage { after: Some(vec![0; KEY_MAX + 1].into()), ..later }));
}

#[test]
fn a_page_starts_right_after_any_key() {
    let mut store = KvStore::new();
    let keys = [&b""[..], b"\0", b"a", b"a\0", b"a\xff", b"b"].map(Bytes::from_static);
    for key in keys.clone() {
        store.execute(KvCommand::Set { key, value: Bytes::new() });
    }
    assert_eq!(list(&store, KvPage { limit: 1, ..KvPage::first("") }), keys);
    assert_eq!(list(&store, KvPage { after: Some("".into()), ..KvPage::first("a") }), keys[2..5]);
    assert!(list(&store, KvPage { after: Some("b".into()), ..KvPage::first("a") }).is_empty());
}

#[test]
fn after_is_a_keyword_only_behind_a_prefix() {
    for (typed, parsed) in [
        ("LIST after 5", "LIST after 5"),
        ("list a after b", "LIST a 100 AFTER b"),
        ("LIST '' 5 AFTER 'b c'", r#"LIST "" 5 AFTER "b c""#),
    ] {
        assert_eq!(describe_query(&parse_query(typed).unwrap()), parsed);
    }
    assert!(parse_query("LIST a AFTER").unwrap_err().message.contains("needs a key"));
}

#[test]
fn first_page_is_a_plain_list_and_a_later_one_keeps_its_key() {
    let first = KvPage::first("a");
    assert_eq!(KvQuery::decode(&first.encode()), Ok(KvQuery::List { prefix: "a".into(), limit: first.limit }));
    let later = KvQuery::Page(KvPage { after: Some("b".into()), ..first });
    assert_eq!(KvQuery::decode(&later.encode()), Ok(later));
}

#[test]
fn store_knows_the_size_of_its_snapshot() {
    let mut store = KvStore::new();
    for line in ["SET a 1", "SET a 1234", "CAS b NONE xyz", "INCR a 9000", "DELETE b", "DELETE missing"] {
        store.apply(&parse_command(line).unwrap(), ApplyContext::default());
        let mut body = Vec::new();
        store.snapshot()(&mut body).unwrap();
        assert_eq!(store.size_bytes(), Some(body.len() as u64), "{line}");
        store.restore(&mut body.as_slice()).unwrap();
        assert_eq!(store.size_bytes(), Some(body.len() as u64), "{line}");
    }
}
