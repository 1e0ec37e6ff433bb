//! Tests of the permission checks on secret files.

use std::fs::{self, OpenOptions, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use crate::util::secrets::{SecretFileError, open, read};

fn is_insecure(path: &Path) -> bool {
    match read(path) {
        Ok(decoded) => {
            assert_eq!(decoded.lossy, "secret");
            false
        }
        Err(SecretFileError::Insecure(_)) => true,
        Err(SecretFileError::Io(error)) => panic!("{}: {error}", path.display()),
    }
}

#[test]
fn secret_file_is_accepted_only_with_private_permissions() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    fs::write(&file, "secret").unwrap();
    // Kubernetes mounts secrets behind symbolic links, so test through a link as well.
    let mounted = dir.path().join("mounted");
    symlink(&file, &mounted).unwrap();
    for (mode, refused) in [
        (0o600, false),
        (0o400, false),
        (0o440, false),
        (0o640, !rustix::process::geteuid().is_root()),
        (0o444, true),
        (0o460, true),
        (0o602, true),
    ] {
        fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
        assert_eq!(is_insecure(&file), refused, "{mode:o}");
        assert_eq!(is_insecure(&mounted), refused, "{mode:o} behind a link");
    }
    assert!(
        matches!(open(dir.path(), OpenOptions::new().read(true)), Err(SecretFileError::Insecure(message)) if message.starts_with("is not a file"))
    );
}

#[test]
fn secret_is_read_fully_from_pipe_without_hanging() {
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe");
    let made = std::process::Command::new("mkfifo")
        .arg("-m")
        .arg("600")
        .arg(&pipe)
        .status()
        .expect("mkfifo should be installed");
    assert!(made.success());
    assert_eq!(read(&pipe).unwrap().lossy, "");
    let (reading, writing) = std::io::pipe().unwrap();
    let writer = std::thread::spawn(move || {
        use std::io::Write as _;
        let mut writing = writing;
        for part in ["sec", "ret"] {
            writing.write_all(part.as_bytes()).unwrap();
            std::thread::yield_now();
        }
    });
    // This is the kind of path that a shell passes for `<(…)`.
    let path = format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&reading));
    assert_eq!(read(Path::new(&path)).unwrap().lossy, "secret");
    writer.join().unwrap();
}
