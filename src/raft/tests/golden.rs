//! Runs the golden transcripts in `tests/golden/raft/`. See `script.rs` for their format and how to
//! update them.

use std::path::Path;

use crate::raft::tests::script;

macro_rules! transcripts {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                script::check(&golden_dir().join(concat!(stringify!($name), ".txt")));
            }
        )*

        #[test]
        fn every_golden_transcript_file_has_a_test() {
            let mut known = vec![$(concat!(stringify!($name), ".txt")),*];
            known.sort_unstable();
            let mut found: Vec<_> = std::fs::read_dir(golden_dir())
                .unwrap()
                .map(|file| file.unwrap().file_name().into_string().unwrap())
                .collect();
            found.sort_unstable();
            assert_eq!(found, known);
        }
    };
}

fn golden_dir() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/raft"))
}

transcripts! {
    leader_election
    replication
    figure_7
    figure_8
    leader_change
    pre_vote_and_check_quorum
    snapshot
    read_index
    quarantine
    disk_aba
    stalled_disk
    members_joint
    members_new_server
    members_removed_server
    members_bug_of_2015
}
