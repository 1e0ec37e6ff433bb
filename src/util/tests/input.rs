//! Tests of decoding files and lines.

use std::io;

use crate::util::input::{COMMAND_LINE, check_line, decode};

fn text(bytes: &[u8]) -> Result<String, String> {
    let decoded = decode(bytes).map_err(|error| error.to_string())?;
    decoded.into_valid().map_err(|error| error.to_string())
}

fn line(number: u64, bytes: &[u8]) -> io::Result<&[u8]> {
    check_line(number, bytes, COMMAND_LINE)
}

#[test]
fn byte_order_mark_selects_the_encoding_and_is_removed() {
    for bytes in [&b"a\xc3\xa9"[..], b"\xef\xbb\xbfa\xc3\xa9", b"\xff\xfea\0\xe9\0", b"\xfe\xff\0a\0\xe9"] {
        assert_eq!(text(bytes).unwrap(), "aé", "{bytes:?}");
    }
    assert_eq!(text(b"").unwrap(), "");
    assert_eq!(text("\u{fffd}".as_bytes()).unwrap(), "\u{fffd}");
}

#[test]
fn carriage_return_ends_a_line_only_in_a_file_without_line_feeds() {
    assert_eq!(text(b"a\rb\r").unwrap(), "a\nb\n");
    assert_eq!(text(b"a\rb\n").unwrap(), "a\nb\n");
    assert_eq!(text(b"a\r\nb\r\n").unwrap(), "a\r\nb\r\n");
    assert_eq!(text(b"# not\rcrash n1\nstatus\n").unwrap(), "# not\rcrash n1\nstatus\n");
}

#[test]
fn invalid_bytes_are_reported_by_line_or_replaced() {
    for bytes in [&b"a\ncaf\xe9\n"[..], b"a\rcaf\xe9\r", b"\xef\xbb\xbfa\r\n\xe9", b"\xff\xfea\0\n\0b"] {
        assert_eq!(text(bytes).unwrap_err(), "line 2 is not UTF-8 text; save the file as UTF-8", "{bytes:?}");
    }
    assert_eq!(decode(b"\xef\xbb\xbfcaf\xe9\nkey").unwrap().lossy, "caf\u{fffd}\nkey");
}

#[test]
fn utf16_without_a_byte_order_mark_is_refused_by_name() {
    let message = "it looks like UTF-16 without a byte order mark; save it as UTF-8";
    for bytes in [b"a\0b\0", b"\0a\0b"] {
        assert_eq!(text(bytes).unwrap_err(), message);
        assert_eq!(line(1, bytes).unwrap_err().to_string(), message);
    }
}

#[test]
fn line_loses_its_byte_order_mark_and_ending() {
    assert_eq!(line(1, b"q\n").unwrap(), b"q");
    assert_eq!(line(1, b"\xef\xbb\xbfstatus\r\n").unwrap(), b"status");
    assert_eq!(line(7, b"\xef\xbb\xbfstatus\n").unwrap(), b"status");
    assert_eq!(line(1, b"\xfe\xff\0q").unwrap_err().to_string(), "the input is UTF-16; save it as UTF-8");
}
