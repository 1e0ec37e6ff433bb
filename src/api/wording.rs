//! Rewrites the advice in messages of lower layers, which names flags and console commands.

/// Advice for a user of the console, and its replacement for a user of the library.
const ADVICE: &[(&str, &str)] = &[
    ("; use `wait leader` to wait for one", ""),
    ("; `status` shows the difference", ""),
    (", or choose another node with --via", ""),
    (", as 1=host:port,2=…", ""),
    ("add it to --endpoints", "pass it to Client::connect()"),
    ("`status`", "`raft-tui status`"),
    ("`why`", "`raft-tui why`"),
    ("run `member replace`", "call replace()"),
    ("`member replace`", "replace()"),
    ("`member ", "the console's `member "),
    ("run the same command again", "repeat the call"),
    ("run the command again", "repeat the call"),
    ("this console", "this client"),
];

pub(super) fn for_library(text: &str) -> String {
    let text = recover_to_method(text);
    flags_to_methods(&ADVICE.iter().fold(text, |text, (console, library)| text.replace(console, library)))
}

/// Replaces the command that recovers a data directory, whatever its path.
fn recover_to_method(text: &str) -> String {
    if let Some((before, command)) = text.split_once("run `raft-tui recover --data-dir ")
        && let Some((_, after)) = command.rsplit_once(" --as-only-member`")
    {
        return format!("{before}call ServerBuilder::recover(){after}");
    }
    text.to_owned()
}

/// Replaces each command-line flag in `text` with its builder method, so that `--data-dir` becomes
/// `data_dir()`.
fn flags_to_methods(text: &str) -> String {
    let mut parts = text.split("--");
    let mut output = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        // Two hyphens within a word, such as a path, do not start a flag.
        if output.ends_with(|c: char| !c.is_whitespace() && !"(`".contains(c)) {
            output.push_str("--");
            output.push_str(part);
            continue;
        }
        let end = part.find(|c: char| !c.is_ascii_lowercase() && c != '-').unwrap_or(part.len());
        let (flag, rest) = part.split_at(end);
        let method = match flag {
            "tls-ca" | "tls-cert" | "tls-key" => "tls".to_owned(),
            "members" => "peers".to_owned(),
            "enable-chaos" => "chaos".to_owned(),
            "insecure-i-know" => "insecure".to_owned(),
            flag => flag.replace('-', "_"),
        };
        let call = format!("{method}()");
        // The three TLS flags all map to `tls()`. If they appear as a list, write `tls()` only
        // once.
        if output.ends_with(&format!("{call}, ")) {
            output.truncate(output.len() - 2);
        } else {
            output.push_str(&call);
        }
        output.push_str(rest);
    }
    output
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::{ADVICE, flags_to_methods};

    fn other_sources(directory: &Path) -> String {
        let mut text = String::new();
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("tests") {
                text += &other_sources(&path);
            } else if path.extension() == Some("rs".as_ref()) && !path.ends_with(file!()) {
                text += &fs::read_to_string(path).unwrap();
            }
        }
        text
    }

    #[test]
    fn each_rewritten_phrase_is_still_in_some_message() {
        let sources = other_sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
        for (phrase, _) in ADVICE {
            assert!(sources.contains(phrase), "a message was reworded: update {phrase:?}");
        }
    }

    #[test]
    fn command_that_recovers_becomes_a_method() {
        let advice = "Otherwise run `raft-tui recover --data-dir '/a --b' --as-only-member`, which helps";
        assert_eq!(super::for_library(advice), "Otherwise call ServerBuilder::recover(), which helps");
    }

    #[test]
    fn errors_name_builder_methods_instead_of_cli_flags() {
        let flags = "give --tls-ca, --tls-cert, --tls-key and --token-file, or listen on 127.0.0.1";
        assert_eq!(flags_to_methods(flags), "give tls() and token_file(), or listen on 127.0.0.1");
        assert_eq!(flags_to_methods("choose another --data-dir"), "choose another data_dir()");
        assert_eq!(flags_to_methods("/srv/raft--a is full"), "/srv/raft--a is full");
    }
}
