//! Hides passwords and tokens in text that someone else wrote, such as a URL, a command or a log line.

use super::url::Url;

pub(crate) const HIDDEN: &str = "(hidden)";

/// A field or a word whose name ends in one of these is followed by a secret.
const SECRET_NAMES: [&str; 9] =
    ["token", "secret", "secretid", "secret_id", "password", "passwd", "authorization", "_key", "-key"];
/// The starts of Vault's tokens, JWTs, the tokens of k3s and Swarm, and the seeds of NATS.
const TOKEN_STARTS: [&str; 11] = ["hvs.", "hvb.", "hvr.", "s.", "b.", "eyJ", "K10", "SWMTKN", "SUA", "SAA", "SOA"];

/// Removes the user and the password from a URL or an address. Other text is returned as it is.
pub(crate) fn without_login(url: &str) -> String {
    match Url::split(url) {
        Url { scheme: Some(scheme), address, .. } => format!("{scheme}://{address}"),
        Url { login: Some(login), address, .. } if login.contains(':') => address.to_owned(),
        _ => url.to_owned(),
    }
}

/// Hides the logins of URLs, tokens of known forms, and the values of names such as `password`.
pub(crate) fn secrets(text: &str) -> String {
    secrets_and(text, &[])
}

/// Like [`secrets`], but hides each URL as a whole, because any part of it may be a password.
pub(crate) fn secrets_and_urls(text: &str) -> String {
    let words: Vec<_> = text.split(' ').map(|word| if word.contains("://") { HIDDEN } else { word }).collect();
    secrets(&words.join(" "))
}

/// Like [`secrets`], but also hides the values of the fields with these `names`.
pub(crate) fn secrets_and(text: &str, names: &[&str]) -> String {
    // The tokens of Nomad and Consul are UUIDs, as are the IDs of their servers.
    let lower = text.to_ascii_lowercase();
    let hides_uuids = ["token", "secret", "acl"].iter().any(|word| lower.contains(word));

    let mut shown = String::with_capacity(text.len());
    let mut rest = text;
    while !rest.is_empty() {
        if rest.starts_with("://") {
            let url = rest.split([' ', '"']).next().unwrap_or(rest);
            shown.push_str("://");
            rest = rest.split_at(url.rfind('@').map_or("://".len(), |at| at + 1)).1;
            continue;
        }

        let (word, after) = split_word(rest);
        let is_secret = is_token(word) || (hides_uuids && is_uuid(word));
        shown.push_str(if is_secret { HIDDEN } else { word });
        rest = after;
        if let Some(after_value) = skip_private_value(word, after, names) {
            shown.extend(["=", HIDDEN]);
            rest = after_value;
        }
    }
    shown
}

/// Splits off a name or a number, or else one character.
pub(crate) fn split_word(text: &str) -> (&str, &str) {
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let length = text.find(|c| !is_part(c)).unwrap_or(text.len());
    text.split_at(text.ceil_char_boundary(length.max(1)))
}

/// Returns what follows a value that has no quotes around it.
pub(crate) fn skip_value(text: &str) -> &str {
    text.trim_start_matches(|c| !matches!(c, ' ' | '"' | '&'))
}

pub(crate) fn is_uuid(word: &str) -> bool {
    word.len() >= 36 && word.trim_end_matches('.').split('-').map(str::len).eq([8, 4, 4, 4, 12])
}

fn is_token(word: &str) -> bool {
    word.len() >= 26 && TOKEN_STARTS.iter().any(|start| word.starts_with(start)) && word.contains(char::is_uppercase)
}

/// If `name` introduces a secret in `rest`, or is one of `names`, returns what follows its value.
fn skip_private_value<'a>(name: &str, rest: &'a str, names: &[&str]) -> Option<&'a str> {
    let next_word = rest.split_whitespace().next().unwrap_or_default();
    let is_login = matches!(name, "-u" | "--user") && next_word.contains(':');
    let is_secret_flag = name.starts_with("--") && is_secret_name(name);
    if matches!(name, "Bearer" | "Basic") || is_secret_flag || is_login {
        return Some(skip_value(rest.trim_start().trim_start_matches('"')));
    }

    let spaced = rest.trim_start_matches(['\\', '"']).strip_prefix([':', '='])?;
    if !is_secret_name(name) && !names.contains(&name) {
        return None;
    }
    let value = spaced.trim_start_matches([' ', '\\']);
    if let Some(quoted) = value.strip_prefix('"') {
        return Some(quoted.split_once('"').map_or("", |(_, after)| after));
    }

    // In `invalid token: permission denied`, the next word is prose and not a value.
    let word = value.split(' ').next().unwrap_or_default().trim_end_matches([':', ',', '"']);
    let is_prose = word.len() < 16 && word.bytes().all(|byte| byte.is_ascii_alphabetic());
    if spaced.starts_with(' ') && (is_prose || name == "value") {
        return None;
    }
    if matches!(word, "Bearer" | "Basic") { None } else { Some(skip_value(value)) }
}

pub(crate) fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_NAMES.iter().any(|end| name.ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_secret_of_a_line_is_hidden_in_each_form() {
        let forms = [
            "Authorization: Bearer @",
            "Authorization: Basic @",
            "curl -u ann:@",
            "etcdctl --user root:@",
            "login --password @",
            "DB_PASSWORD=@",
            "token: @",
            r#"{"secret_id": "@"}"#,
            "https://ann:@@example.com/",
        ];
        for first in forms {
            for second in forms {
                let line = format!("{} and {}", first.replacen('@', "hunter2", 1), second.replacen('@', "hunter3", 1));
                let shown = secrets(&line);
                assert!(!shown.contains("hunter") && shown.contains(" and "), "{line}: {shown}");
            }
        }
    }

    #[test]
    fn prose_and_names_of_users_stay() {
        for line in ["invalid token: permission denied", "etcdctl --user root", "sort -u names"] {
            assert_eq!(secrets(line), line);
        }
    }
}
