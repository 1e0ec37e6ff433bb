//! What a cluster does as its state grows toward the memory limit.

use bytes::Bytes;

use super::cluster::{Cluster, LARGE, LARGE_SNAPSHOT, Machine, store, store_with_own_commands, store_without_sizes};
use crate::machine::StateMachine as _;
use crate::machine::kv::{self, KvCommand, KvStore};
use crate::model::{AlarmKind, RefusalCode};
use crate::node::{ClientOutcome, FailureReason, NodeInput};
use crate::raft::{MemberChange, NodeId, memory_capacity_bytes};
use crate::util::codec;

/// Has room for about 100 values.
const SMALL: u64 = 480_000;

fn start(limits: [u64; 3], machine: Machine) -> Cluster {
    let mut cluster = Cluster::start([LARGE; 3], machine);
    for (host, limit) in cluster.hosts.iter_mut().zip(limits) {
        host.memory = Some(limit);
    }
    cluster
}

fn set(cluster: &mut Cluster, key: u64) -> Result<Bytes, String> {
    cluster.submit(&format!("SET k{key} {}", "x".repeat(1_000)))
}

/// Writes until the cluster refuses for good, and returns the number of keys.
fn fill(cluster: &mut Cluster) -> u64 {
    for key in 0..1_000 {
        if set(cluster, key).is_err() {
            cluster.run(200);
            if set(cluster, key).is_err() {
                return key;
            }
        }
    }
    panic!("the memory should fill")
}

#[test]
fn full_cluster_serves_all_but_new_data_and_resumes_after_deletions() {
    let mut cluster = start([SMALL; 3], store);
    let keys = fill(&mut cluster);
    assert!((95..=105).contains(&keys), "{keys}");
    let refusal = set(&mut cluster, keys).unwrap_err();
    assert!(refusal.starts_with("out of memory on n") && !refusal.contains("disk"), "{refusal}");
    for host in &cluster.hosts {
        assert!(host.alarm(&AlarmKind::FullMemory).is_some() && host.alarm(&AlarmKind::FullDisk).is_none());
    }

    let query = kv::parse_query("GET k0").unwrap();
    cluster.ask(|ticket| NodeInput::Read { by_lease: false, ticket, query }).unwrap();
    cluster.transfer(Some(NodeId(2)));
    let changes = vec![MemberChange::Demote(NodeId(3))];
    cluster.ask(|ticket| NodeInput::ChangeMembers { ticket, changes, decided_on: None }).unwrap();
    cluster.restart(0);

    for key in 0..50 {
        cluster.submit(&format!("DELETE k{key}")).unwrap();
    }
    cluster.run(5);
    assert!(cluster.hosts.iter().all(|host| host.node.alarms().is_empty()));
    for key in 0..40 {
        set(&mut cluster, key).unwrap();
    }
    cluster.assert_keys(keys - 10);
}

#[test]
fn writes_resume_with_a_higher_limit() {
    let mut cluster = start([SMALL; 3], store);
    let keys = fill(&mut cluster);
    for host in &mut cluster.hosts {
        host.memory = Some(2 * SMALL);
    }
    cluster.run(2);
    set(&mut cluster, keys).unwrap();
}

#[test]
fn warning_comes_while_the_state_can_still_grow() {
    let mut cluster = start([SMALL; 3], store);
    let mut keys = 0;
    while cluster.hosts[0].alarm(&AlarmKind::LowMemory).is_none() {
        set(&mut cluster, keys).unwrap();
        keys += 1;
    }
    assert!((75..85).contains(&keys), "{keys}");
}

#[test]
fn small_node_stops_nobody_and_keeps_its_log_going() {
    for small in [0, 2] {
        let mut cluster = start([LARGE; 3], store);
        cluster.hosts[small].memory = Some(SMALL);
        for key in 0..200 {
            set(&mut cluster, key).unwrap();
        }
        assert_ne!(cluster.leader(), small);
        cluster.assert_keys(200);
    }
}

#[test]
fn large_leader_does_not_guess_what_its_majority_lacks() {
    let mut cluster = start([LARGE, SMALL, SMALL], store);
    let keys = fill(&mut cluster);
    assert!(set(&mut cluster, keys).unwrap_err().starts_with("out of disk space or memory on n2 n3"));
}

#[test]
fn program_learns_how_to_let_deletions_pass_whoever_is_full() {
    for (leader, lack) in [(SMALL, "out of memory on"), (LARGE, "out of disk space or memory on")] {
        let mut cluster = start([leader, SMALL, SMALL], store_with_own_commands);
        let keys = fill(&mut cluster);
        let refusal = set(&mut cluster, keys).unwrap_err();
        assert!(refusal.starts_with(lack), "{refusal}");
        assert!(refusal.contains("raise the memory limit") && refusal.contains("adds_data"), "{refusal}");
    }
}

#[test]
fn released_clients_recognize_the_refusal() {
    let mut cluster = start([SMALL; 3], store);
    fill(&mut cluster);
    let command = kv::parse_command("SET a b").unwrap();
    let ticket = cluster.request(cluster.leader(), |ticket| NodeInput::Submit { ticket, command });
    let ClientOutcome::NotApplied { reason } = &cluster.answers[&ticket] else { panic!("it should be refused") };
    assert_eq!(reason.code(), Some(RefusalCode::NoSpace));
    let received: FailureReason = codec::decode(&codec::encode(reason).unwrap()).unwrap();
    assert_eq!((received.code(), received.to_string()), (Some(RefusalCode::NoSpace), reason.to_string()));
}

/// Sets what each process uses: `program` bytes, and `overhead` bytes for each byte of the most data so far.
fn measure(cluster: &mut Cluster, program: u64, overhead: u64, keys: u64) {
    for host in &mut cluster.hosts {
        host.used_memory = host.used_memory.max(program + overhead * keys * 1_000);
    }
}

#[test]
fn state_machine_that_does_not_know_its_memory_is_stopped_while_a_copy_fits() {
    for overhead in [1, 2, 4] {
        let mut cluster = start([SMALL; 3], store_without_sizes);
        let mut keys = 0;
        while set(&mut cluster, keys).is_ok() {
            keys += 1;
            measure(&mut cluster, 0, overhead, keys);
            assert!(keys < 1_000, "the memory should fill");
        }
        let used = cluster.hosts[0].used_memory;
        assert!((SMALL / 3..SMALL * 6 / 10).contains(&used), "{used} bytes at {overhead}");
        assert!(set(&mut cluster, keys).unwrap_err().starts_with("out of memory on n"));

        // The process keeps its memory, and only a snapshot shows what was deleted.
        for key in 0..keys * 2 / 3 {
            cluster.submit(&format!("DELETE k{key}")).unwrap();
        }
        cluster.run(300);
        set(&mut cluster, 0).unwrap();
    }
}

#[test]
fn program_that_fills_the_memory_itself_stops_no_writes() {
    let mut cluster = start([SMALL; 3], store_without_sizes);
    for round in 0..600 {
        measure(&mut cluster, SMALL * 9 / 10, 1, 10);
        set(&mut cluster, round % 10).unwrap();
    }
}

#[test]
fn state_that_is_larger_than_the_process_stops_no_writes() {
    let mut cluster = start([SMALL; 3], store_without_sizes);
    for key in 0..800 {
        set(&mut cluster, key).unwrap();
    }
    measure(&mut cluster, SMALL / 2, 0, 0);
    for key in 800..900 {
        set(&mut cluster, key).unwrap();
    }
}

#[test]
fn snapshot_follows_a_state_that_shrinks() {
    let mut cluster = start([2_000_000; 3], store);
    for key in 0..400 {
        set(&mut cluster, key).unwrap();
    }
    assert!(cluster.hosts.iter().all(|host| host.used() > 4 * LARGE_SNAPSHOT));
    for key in 0..399 {
        cluster.submit(&format!("DELETE k{key}")).unwrap();
    }
    cluster.run(5);
    assert!(cluster.hosts.iter().all(|host| host.used() < 2 * LARGE_SNAPSHOT));
}

/// A restart reads the whole log, however small the state is.
#[test]
fn log_stays_small_beside_the_limit() {
    let mut cluster = start([SMALL; 3], store);
    for round in 0..600 {
        set(&mut cluster, round % 10).unwrap();
        assert!(cluster.hosts.iter().all(|host| host.used() < SMALL / 4), "after {round} writes");
    }
}

/// The rule is the manual's: three times the state, plus 200 bytes per key and 512 MiB. What the store
/// needs for a few thousand keys is scaled up to states of any size.
#[test]
#[ignore = "slow"]
fn state_within_the_sizing_rule_always_fits() {
    const KEYS: u64 = 2_000;
    for key_bytes in [4, 16, 256] {
        for value_bytes in [0, 100, 1_000, 2_100, 4_096, 20_000] {
            let mut store = KvStore::new();
            for number in 0..KEYS {
                let key = format!("{number:0key_bytes$}").into();
                store.execute(KvCommand::Set { key, value: vec![0; value_bytes].into() });
            }
            let state = KEYS * (key_bytes + value_bytes) as u64;
            for factor in [1, 30, 1_000, 1_000_000] {
                let limit = (3 * state + 200 * KEYS) * factor + (512 << 20);
                let needed = store.memory_bytes().unwrap() * factor + (32 << 20);
                assert!(needed <= memory_capacity_bytes(limit), "{key_bytes} + {value_bytes} bytes, {factor} times");
            }
        }
    }
}
