//! Tests of the key-value store's commands, digest and snapshots.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use crate::machine::StateMachine;
use crate::machine::kv::{FORMAT_VERSION, KvCommand, KvQuery, KvReply, KvStore, VALUE_MAX, parse_command, parse_query};
use bytes::Bytes;
use proptest::prelude::*;

use super::kv_commands::few_keys;
use crate::support::second_machine::{at, body_of};

fn run(store: &mut KvStore, line: &str) -> String {
    let reply = match parse_command(line) {
        Ok(command) => store.apply(&command, at(1)),
        Err(_) => store.query(&parse_query(line).unwrap()),
    };
    KvReply::decode(&reply).unwrap().to_string()
}

fn filled(lines: &[&str]) -> KvStore {
    let mut store = KvStore::new();
    for line in lines {
        run(&mut store, line);
    }
    store
}

#[test]
fn kv_get_set_cas_delete_and_incr_reply_with_result_or_reason_for_failure() {
    let mut store = KvStore::new();
    let lines = [
        ("GET k", "(no such key)"),
        ("SET k v", "stored"),
        ("GET k", "v"),
        ("CAS k w x", "not swapped: found v"),
        ("CAS k NONE x", "not swapped: found v"),
        ("CAS k v x", "swapped"),
        ("GET k", "x"),
        ("CAS new x y", "not swapped: no such key"),
        ("CAS new NONE y", "swapped"),
        ("DELETE new", "deleted"),
        ("DELETE new", "nothing to delete"),
        ("INCR n", "1"),
        ("INCR n 41", "42"),
        ("INCR n -50", "-8"),
        ("GET n", "-8"),
        ("INCR k", "error: the value is not a whole number of 64 bits"),
        ("SET k '\\xff'", "stored"),
        ("INCR k", "error: the value is not a whole number of 64 bits"),
        ("SET n 9223372036854775807", "stored"),
        ("INCR n", "error: 9223372036854775807 plus 1 does not fit in 64 bits"),
        ("GET n", "9223372036854775807"),
        ("SET n -9223372036854775808", "stored"),
        ("INCR n -1", "error: -9223372036854775808 plus -1 does not fit in 64 bits"),
    ];
    for (line, reply) in lines {
        assert_eq!(run(&mut store, line), reply, "{line}");
    }
    assert_eq!((store.len(), store.get(b"k")), (2, Some([0xff].as_slice())));
}

#[test]
fn list_query_returns_sorted_prefix_matches_up_to_count_and_size_limits() {
    let mut store = filled(&["SET b 2", "SET a/2 y", "SET a/1 x", "SET a 1", "SET '\\xff' z"]);
    assert_eq!(run(&mut store, "LIST a/"), "a/1 = x\na/2 = y");
    assert_eq!(run(&mut store, "LIST a 2"), "a = 1\na/1 = x\n(and more)");
    assert_eq!(run(&mut store, "LIST a 3"), "a = 1\na/1 = x\na/2 = y");
    assert_eq!(run(&mut store, "LIST '\\xff'"), "\"\\xff\" = z");
    assert_eq!(run(&mut store, "LIST c"), "(no entries)");
    for number in 0..40 {
        store.execute(KvCommand::Set { key: format!("big{number:02}").into(), value: vec![b'v'; VALUE_MAX].into() });
    }
    let KvReply::Entries(entries, true) = store.ask(&KvQuery::List { prefix: "big".into(), limit: 1_000 }) else {
        panic!("a multi-megabyte reply should be truncated")
    };
    assert_eq!(entries.len(), 15, "only 15 entries fit in 1 MiB when keys are counted");
}

#[test]
fn kv_digest_depends_on_contents_not_write_order() {
    let direct = filled(&["SET a 1", "SET b 2"]);
    let roundabout = filled(&["SET c 9", "SET b 7", "INCR a 5", "CAS b 7 2", "DELETE c", "INCR a -4", "CAS b 7 x"]);
    assert_eq!(direct.digest(), roundabout.digest());
    assert_eq!(body_of(&direct), body_of(&roundabout));
    assert_ne!(direct.digest(), filled(&["SET a 2", "SET b 1"]).digest());
    assert_ne!(filled(&["SET ab c"]).digest(), filled(&["SET a bc"]).digest());
    let long = [format!("SET a {}", "b".repeat(300)), format!("SET ab {}", "b".repeat(299))];
    assert_ne!(filled(&[&long[0]]).digest(), filled(&[&long[1]]).digest());
    assert_eq!(filled(&["SET a 1", "DELETE a"]).digest(), 0);
}

#[test]
fn kv_snapshot_excludes_later_writes() {
    let mut store = filled(&["SET a 1", "SET b 2"]);
    let digest = store.digest();
    let frozen = store.snapshot();
    for line in ["SET a 9", "DELETE b", "SET c 3"] {
        run(&mut store, line);
    }
    let mut body = Vec::new();
    frozen(&mut body).unwrap();
    let mut other = filled(&["SET x y"]);
    other.restore(&mut body.as_slice()).unwrap();
    assert_eq!(other.digest(), digest);
    assert_eq!(run(&mut other, "LIST"), "a = 1\nb = 2");
}

#[test]
fn restoring_corrupt_snapshot_leaves_kv_store_unchanged() {
    let body = body_of(&filled(&["SET a 1", "SET b 2", "SET c 3"]));
    let mut store = filled(&["SET old 1"]);
    let digest = store.digest();
    let mut refused = |body: &[u8]| {
        let error = store.restore(&mut &*body).unwrap_err();
        assert_eq!(store.digest(), digest);
        error.to_string()
    };
    for length in 0..body.len() {
        refused(&body[..length]);
    }
    for at in 0..body.len() {
        for bit in 0..8 {
            let mut flipped = body.clone();
            flipped[at] ^= 1 << bit;
            refused(&flipped);
        }
    }
    let entry = |key: &[u8], value: &[u8]| {
        [&(key.len() as u32).to_le_bytes(), key, &(value.len() as u32).to_le_bytes(), value].concat()
    };
    let head = |count: u64| [&[FORMAT_VERSION], count.to_le_bytes().as_slice()].concat();
    assert_eq!(refused(&[&body[..], b"x"].concat()), "the snapshot has extra bytes at its end");
    assert_eq!(refused(&[9]), "the snapshot has format 9, but this store reads format 1");
    for second in [b"b", b"a"] {
        let body = [head(2), entry(b"b", b"1"), entry(second, b"2"), vec![0; 16]].concat();
        assert_eq!(refused(&body), "key 1 of the snapshot is duplicated or out of order");
    }
    let body = [head(1), u32::MAX.to_le_bytes().to_vec()].concat();
    assert_eq!(refused(&body), "a key of 4294967295 bytes in the snapshot: at most 1024 are allowed");
    let body = [head(1), entry(b"k", &vec![0; VALUE_MAX + 1])].concat();
    assert_eq!(refused(&body), "a value of 65537 bytes in the snapshot: at most 65536 are allowed");
    refused(&head(u64::MAX));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(256) })]

    #[test]
    fn two_kv_stores_give_same_replies_and_digest_for_same_arbitrary_bytes(
        requests in prop::collection::vec((prop::option::of(few_keys()), prop::collection::vec(any::<u8>(), 0..40), any::<bool>()), 0..20),
    ) {
        let mut one = KvStore::new();
        let mut two = KvStore::new();
        for (command, mut bytes, valid_version) in requests {
            if let (true, Some(first)) = (valid_version, bytes.first_mut()) {
                *first = FORMAT_VERSION;
            }
            let bytes = command.map_or_else(|| Bytes::from(bytes), |command| command.encode());
            let reply = one.apply(&bytes, at(1));
            prop_assert_eq!(&reply, &two.apply(&bytes, at(7)));
            prop_assert!(KvReply::decode(&reply).is_ok());
            prop_assert_eq!(one.query(&bytes), two.query(&bytes));
            prop_assert_eq!(one.digest(), two.digest());
        }
    }

    #[test]
    fn incremental_digest_matches_digest_of_rebuilt_store(commands in prop::collection::vec(few_keys(), 0..60)) {
        let mut store = KvStore::new();
        for command in commands {
            store.execute(command);
        }
        let mut fresh = KvStore::new();
        let KvReply::Entries(entries, false) = store.ask(&KvQuery::List { prefix: Bytes::new(), limit: 1_000 }) else {
            panic!("the listing should not be truncated")
        };
        for (key, value) in entries.into_iter().rev() {
            fresh.execute(KvCommand::Set { key, value });
        }
        prop_assert_eq!(store.digest(), fresh.digest());
        let mut restored = KvStore::new();
        restored.restore(&mut body_of(&store).as_slice()).unwrap();
        prop_assert_eq!(restored.digest(), store.digest());
        prop_assert_eq!(body_of(&restored), body_of(&store));
    }

    #[test]
    fn restoring_random_bytes_as_snapshot_fails(mut body in prop::collection::vec(any::<u8>(), 0..200)) {
        if let Some(first) = body.first_mut() {
            *first = FORMAT_VERSION;
        }
        prop_assert!(KvStore::new().restore(&mut body.as_slice()).is_err());
    }
}
