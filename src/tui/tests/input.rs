//! Tests of the terminal input parser, with whole and fragmented sequences.

use std::time::Duration;

use crate::tui::event::{Key, KeyCode, UiEvent};
use crate::tui::input::InputParser;
use crate::util::time::RealTime;

/// Parses `pieces` arriving `apart_ms` apart, lets all timeouts expire, and returns the key names.
fn parse_keys(pieces: &[&[u8]], apart_ms: u64) -> Vec<String> {
    let mut input = InputParser::default();
    let mut events = Vec::new();
    let mut now = RealTime::from_secs(1);
    for piece in pieces {
        now += Duration::from_millis(apart_ms);
        input.read(piece, now, &mut events);
    }
    while let Some(due) = input.deadline() {
        now = due.max(now);
        input.expire(now, &mut events);
    }
    let name = |event: &UiEvent| match event {
        UiEvent::Key(key) => Some(key.to_string()),
        UiEvent::Paste(text) => Some(format!("paste {text:?}")),
        // Mouse events and terminal replies are not keys.
        UiEvent::Mouse(_) | UiEvent::Terminal(_) => None,
        other => panic!("{other:?} is nothing that is typed"),
    };
    events.iter().filter_map(name).collect()
}

/// Returns several ways for `bytes` to arrive: in two pieces split at each position, all at once,
/// and byte by byte.
fn splits(bytes: &[u8]) -> Vec<Vec<&[u8]>> {
    let mut cuts: Vec<_> = (1..bytes.len()).map(|at| vec![&bytes[..at], &bytes[at..]]).collect();
    cuts.extend([vec![bytes], bytes.chunks(1).collect()]);
    cuts
}

const REPLIES: &[&[u8]] = &[
    b"\x1b]52;c;aGk=\x07",
    b"\x1b]11;rgb:1e1e/1e1e/1e1e\x1b\\",
    b"\x1bP>|XTerm(390)\x1b\\",
    b"\x1bP1+r524742=38\x1b\\",
    b"\x1b_Gi=31;OK\x1b\\",
    b"\x1b[?62;22c",
    b"\x1b[>0;276;0c",
    b"\x1b[?2026;2$y",
    b"\x1b[12;40R",
    b"\x1b[8;40;120t",
    b"\x1b[0n",
    b"\x1b[<0;10;12M",
    b"\x1b[M !c",
    b"\x1b[I",
    b"\x1b[O",
];

#[test]
fn fragmented_terminal_replies_are_not_keys() {
    for reply in REPLIES {
        for cut in splits(reply) {
            let shown = String::from_utf8_lossy(reply).escape_debug().to_string();
            assert_eq!(parse_keys(&cut, 0), [""; 0], "{shown} as {cut:?}");
            assert_eq!(parse_keys(&cut, 50), [""; 0], "{shown} as {cut:?}, 50 ms apart");
            // After a long delay ESC counts as a key, but the rest of the sequence must not.
            if cut.len() == 2 {
                let late = parse_keys(&cut, 300);
                assert!(late.iter().all(|key| key == "esc"), "{shown} as {cut:?}, 300 ms apart: {late:?}");
            }
            // When every byte is delayed, only Esc and the byte after it may be reported as keys.
            if cut.len() == reply.len() {
                let late = parse_keys(&cut, 150);
                assert!(
                    !late.iter().any(|key| !["esc", "P", "[", "]"].contains(&key.as_str())) || reply[1] == b'P',
                    "{shown}: {late:?}"
                );
            }
        }
    }
}

#[test]
fn fragmented_key_sequences_are_parsed() {
    let keys: &[(&[u8], &str)] = &[
        (b"\x1b[H", "home"),
        (b"\x1b[1~", "home"),
        (b"\x1bOH", "home"),
        (b"\x1b[A", "up"),
        (b"\x1bOP", "f1"),
        (b"\x1b[[A", "f1"),
        (b"\x1b[15~", "f5"),
        (b"\x1b[24~", "f12"),
        (b"\x1b[Z", "shift-tab"),
        (b"\x1b[1;5C", "ctrl-right"),
        (b"\x1b[1;3D", "alt-left"),
        (b"\x1b[97;5u", "ctrl-a"),
        (b"\x1bc", "alt-c"),
        ("ä".as_bytes(), "ä"),
        ("漢".as_bytes(), "漢"),
        (b"\x03", "ctrl-c"),
        (b"\r", "enter"),
        (b"\x7f", "backspace"),
        (b"\x1b[200~c\rP\x1b[201~", "paste \"c\\nP\""),
    ];
    for (bytes, name) in keys {
        for cut in splits(bytes) {
            assert_eq!(parse_keys(&cut, 0), [*name], "{cut:?}");
            assert_eq!(parse_keys(&cut, 50), [*name], "{cut:?}, 50 ms apart");
        }
    }
    assert_eq!(parse_keys(&[b"\x1b[C\x1b[D:q"], 0), ["right", "left", ":", "q"]);
    assert_eq!(parse_keys(&[b"\xffc\xc3c"], 0), ["c", "c"], "invalid UTF-8 is dropped");
}

#[test]
fn key_after_esc_is_reported_separately() {
    assert_eq!(parse_keys(&[b"\x1b"], 0), ["esc"]);
    assert_eq!(parse_keys(&[b"\x1b", b"\x1b"], 20), ["esc", "esc"]);
    for key in ["c", "P", "H", ":", "[", "]"] {
        assert_eq!(parse_keys(&[b"\x1b", key.as_bytes()], 300), ["esc", key], "pressed one after the other");
    }
    assert_eq!(parse_keys(&[b"\x1b", b"P", b"j"], 300), ["esc", "P", "j"]);
}

#[test]
fn unterminated_sequence_times_out() {
    for begun in [&b"\x1b[12"[..], b"\x1b]52;c", b"\x1bP1", b"\x1b[M", b"\x1bO", b"\xe6"] {
        assert_eq!(parse_keys(&[begun, b"q"], 2_000), ["q"], "{begun:?}");
    }
    // An unterminated sequence times out even while the user keeps typing.
    let mut input = InputParser::default();
    let mut events = Vec::new();
    input.read(b"\x1b]52;", RealTime::ZERO, &mut events);
    for press in 1..40 {
        input.read(b"q", RealTime::from_millis(press * 200), &mut events);
    }
    assert!(matches!(events.last(), Some(UiEvent::Key(Key { code: KeyCode::Char('q'), .. }))), "{events:?}");
}

#[test]
fn terminal_specific_sequences_do_not_consume_next_key() {
    let table: [(&str, &[u8], &[&str]); 8] = [
        ("konsole kf13", b"\x1bO2Px", &["f1", "x"]),
        ("konsole kf16", b"\x1bO2Sx", &["f4", "x"]),
        ("gnome kf13", b"\x1bO1;2Px", &["f1", "x"]),
        ("rxvt kHOM", b"\x1b[7$x", &["x"]),
        ("rxvt kf21", b"\x1b[23$x", &["x"]),
        ("iTerm2 kUP3", b"\x1b\x1b[Ax", &["up", "x"]),
        ("linux kcbt", b"\x1b\tx", &["shift-tab", "x"]),
        ("Esc twice", b"\x1b\x1b", &["esc", "esc"]),
    ];
    for (name, bytes, keys) in table {
        for pieces in splits(bytes) {
            assert_eq!(parse_keys(&pieces, 1), keys, "{name}");
        }
    }
}
