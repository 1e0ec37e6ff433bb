//! Tests saving a recording while it grows, to one file or to a directory.

use std::fs;

use crate::model::ClusterView;
use crate::recording::directory::{DirectoryWriter, segments};
use crate::recording::growing::GrowingFile;
use crate::recording::{Record, Recording, SessionRecorder};
use crate::util::time::ClusterTime;

fn record(recorder: &mut SessionRecorder, second: u64) {
    let view = ClusterView { now: ClusterTime::from_micros(second * 1_000_000), ..ClusterView::default() };
    recorder.record(second * 1_000, Record::View(Box::new(view)));
}

#[test]
fn growing_file_equals_the_recording_after_each_update_and_rewind() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.rtd");
    let mut recorder = SessionRecorder::new(usize::MAX);
    let mut file = GrowingFile::default();
    for second in 0..60 {
        record(&mut recorder, second);
        if second == 45 {
            recorder.truncate_after(ClusterTime::from_secs(15));
        }
        file.update(&path, &recorder.recording()).unwrap();
        let loaded = Recording::open(&path).unwrap();
        assert_eq!((loaded.recording, loaded.damaged_bytes), (recorder.recording(), 0));
    }
}

#[test]
fn directory_stays_within_its_limit_across_restarts_and_keeps_other_files() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let others = [
        ("watch-0000-000001-20260101T000000.000Z.rtd", "not a recording"),
        ("watch-0000-000001-20260101T000000.000Z-keep.rtd", "raft-tui recording\n"),
        ("raft-tui-20260101T000000Z.rtd", "raft-tui recording\n"),
    ];
    for (name, text) in others {
        fs::write(path.join(name), text).unwrap();
    }
    for run in 1..=3 {
        let mut writer = DirectoryWriter::open(path, 8_000).unwrap();
        writer.begin_run();
        let mut recorder = SessionRecorder::new(usize::MAX);
        for second in 0..100 {
            record(&mut recorder, second);
            let block = recorder.take_blocks().remove(0);
            writer.append(&block, 1_800_000_000_000 + second * 1_007).unwrap();
            let own = segments(path).unwrap();
            assert_eq!(fs::read_dir(path).unwrap().count(), own.len() + others.len());
            assert!(own.iter().map(|file| file.bytes).sum::<u64>() <= 8_000);
            assert_eq!(Recording::open(&own.last().unwrap().path).unwrap().recording.blocks.last(), Some(&block));
        }
        assert_eq!(segments(path).unwrap()[0].run, run);
    }
}
