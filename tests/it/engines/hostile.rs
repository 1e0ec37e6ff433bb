//! Tests that a slow, endless or malformed server reply never hangs a command. Instead, the command
//! must report the affected API call as unavailable.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use crate::support::command::{CommandOutput, run};

const VARS: &str = r#"{"cmdline": ["etcd", "--name=a\u001b[31m b"], "raft.status": {"id": "1", "term": 2, "vote": "1", "commit": 18446744073709551615,
    "lead": "1", "raftState": "StateLeader", "progress": {"1": {"match": 18446744073709551615, "next": 0, "state": "?"}}}}"#;

/// Runs `status` against a mock server that calls `answer` with the path of each request.
fn status_of(answer: fn(&str, &mut TcpStream) -> std::io::Result<()>) -> CommandOutput {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("the listener should have an address");
    let server = thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 1_024];
            let length = stream.read(&mut request).unwrap_or(0);
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            if request == "end" {
                return;
            }
            thread::spawn(move || answer(request.split(' ').nth(1).unwrap_or_default(), &mut stream));
        }
    });
    let ran = run(&["status", "--endpoints", &format!("etcd://{address}"), "--timeout", "20s"]);
    TcpStream::connect(address)
        .and_then(|mut stream| stream.write_all(b"end"))
        .expect("the server should still listen");
    server.join().expect("the server should not panic");
    ran
}

fn reply(stream: &mut TcpStream, length: usize, body: &str) -> std::io::Result<()> {
    write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}")
}

/// Runs `status` against a mock etcd member. The mock serves a valid `/debug/vars`, and `$other`
/// answers all other requests.
macro_rules! member {
    ($other:expr) => {
        status_of(|path, stream| {
            let other: fn(&mut TcpStream) -> std::io::Result<()> = $other;
            if path == "/debug/vars" { reply(stream, VARS.len(), VARS) } else { other(stream) }
        })
    };
}

#[test]
#[ignore = "real time"]
fn status_reports_endpoint_as_missing_if_reply_is_huge_slow_or_malformed() {
    let huge = member!(|stream| {
        reply(stream, 1 << 40, "")?;
        loop {
            stream.write_all(&[b'x'; 1 << 14])?;
        }
    });
    let slow = member!(|stream| {
        reply(stream, 1_000, "")?;
        loop {
            stream.write_all(b"x")?;
            thread::sleep(Duration::from_millis(200));
        }
    });
    let truncated = member!(|stream| reply(stream, 1_000, "etcd_server_has_leader 1\n"));
    let malformed = member!(|stream| reply(stream, 4, "\u{1b}[2J"));
    let redirected =
        member!(|stream| write!(stream, "HTTP/1.1 307 Moved\r\nLocation: /debug/vars\r\nContent-Length: 0\r\n\r\n"));
    let cases = [
        (huge, ""),
        (slow, "no response within"),
        (truncated, ""),
        (malformed, "unexpected reply"),
        (redirected, "307"),
    ];
    for (ran, why) in cases {
        // Calls share a note only if they fail alike, which depends on timing.
        let lacks_grpc = ran.contains_all(&["Status, MemberList are missing"])
            || ran.contains_all(&["Status is missing", "MemberList is missing"]);
        let lacks_metrics =
            ran.contains_all(&["/metrics, /ping are missing"]) || ran.contains_all(&["/metrics is missing"]);
        assert!(ran.code == 0 && lacks_grpc && lacks_metrics && ran.contains_all(&["leads term 2", why]), "{ran:?}");
        assert!(!ran.stdout.contains('\u{1b}') && !ran.contains_all(&["may fail"]), "{ran:?}");
    }
}
