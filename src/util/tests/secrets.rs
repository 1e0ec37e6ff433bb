//! Which files may hold secrets.

use std::fs::{self, OpenOptions, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use crate::util::secrets::{Unusable, open, read};

fn is_open(path: &Path) -> bool {
    match read(path) {
        Ok(bytes) => {
            assert_eq!(bytes, b"secret");
            false
        }
        Err(Unusable::Open(_)) => true,
        Err(Unusable::Io(error)) => panic!("{}: {error}", path.display()),
    }
}

#[test]
fn a_secret_is_its_owners_or_read_only_for_a_group() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("token");
    fs::write(&file, "secret").expect("written");
    // As Kubernetes mounts it: token → ..data/token, and ..data → a folder of this version.
    let mounted = folder.path().join("mounted");
    symlink(&file, &mounted).expect("a link");
    for (mode, refused) in [
        (0o600, false),
        (0o400, false),
        (0o440, false),
        (0o640, !rustix::process::geteuid().is_root()),
        (0o444, true),
        (0o460, true),
        (0o602, true),
    ] {
        fs::set_permissions(&file, Permissions::from_mode(mode)).expect("set");
        assert_eq!(is_open(&file), refused, "{mode:o}");
        assert_eq!(is_open(&mounted), refused, "{mode:o} behind a link");
    }
    assert!(
        matches!(open(folder.path(), OpenOptions::new().read(true)), Err(Unusable::Open(why)) if why.starts_with("is not a file"))
    );
}

#[test]
fn a_pipe_is_read_to_its_end_and_one_without_a_writer_stops_nobody() {
    let folder = tempfile::tempdir().expect("a folder");
    let pipe = folder.path().join("pipe");
    let made = std::process::Command::new("mkfifo").arg("-m").arg("600").arg(&pipe).status().expect("mkfifo is there");
    assert!(made.success());
    assert_eq!(read(&pipe).expect("nobody writes"), b"");
    let (reading, writing) = std::io::pipe().expect("a pipe");
    let writer = std::thread::spawn(move || {
        use std::io::Write as _;
        let mut writing = writing;
        for part in ["sec", "ret"] {
            writing.write_all(part.as_bytes()).expect("somebody reads");
            std::thread::yield_now();
        }
    });
    // What a shell makes of `<(…)`.
    let path = format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&reading));
    assert_eq!(read(Path::new(&path)).expect("it is ours"), b"secret");
    writer.join().expect("it wrote");
}
