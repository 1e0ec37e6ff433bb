//! Reads `.creds` files, NKey seeds and the contexts of the `nats` command, and signs logins.

use std::io;
use std::path::{Path, PathBuf};

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use data_encoding::{BASE32_NOPAD, BASE64URL_NOPAD};
use serde_json::Value;

use crate::engine::login::{ClientPort, ClientProfile, LoginFiles, Lookup, UserKey, any_url_needs_tls};
use crate::engine::secret::{Clearance, Secret};
use crate::util::input;
use crate::util::url::Url;

pub(super) const FILES: LoginFiles =
    LoginFiles { key_variables: &["NATS_CREDS", "NATS_NKEY"], url_variable: "NATS_URL", parse_key, profile };

/// The first byte of a user's public key, which base32 shows as `U`.
const USER_PREFIX: u8 = 20 << 3;

/// The CRC-16/XMODEM that ends every key.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let shift = |crc: u16, _| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
    bytes.iter().fold(0_u16, |crc, byte| (0..8).fold(crc ^ (u16::from(*byte) << 8), shift)).to_le_bytes()
}

/// Parses a `.creds` file, or a file with only a seed.
fn parse_key(text: &str) -> Result<UserKey, &'static str> {
    let line = |prefix: &str| text.lines().map(str::trim).find(|line| line.starts_with(prefix));
    let encoded = line("SU").ok_or("has no user's seed, which starts with SU: pass a .creds or .nk file of a user")?;
    let bytes = BASE32_NOPAD.decode(encoded.as_bytes()).unwrap_or_default();
    let checked = bytes.split_last_chunk::<2>().filter(|(body, sum)| checksum(body) == **sum);
    let seed = checked.and_then(|(body, _)| <[u8; 32]>::try_from(body.get(2..)?).ok());
    let seed = seed.ok_or("has a damaged seed: copy the file again")?;
    Ok(UserKey { seed: Secret::new(seed), jwt: line("eyJ").map(|jwt| Secret::new(jwt.to_owned())) })
}

/// Adds the user's identity and the signature of `nonce` to a `CONNECT` message.
pub(super) fn sign(key: &UserKey, clearance: Clearance, nonce: &str, connect: &mut Value) -> io::Result<()> {
    // NATS reserves nonces that start with a brace, so that a server cannot get a document signed.
    if nonce.starts_with('{') {
        return Err(io::Error::other("the server sent an invalid login challenge"));
    }
    let pair = Ed25519KeyPair::from_seed_unchecked(key.seed.reveal(clearance))
        .map_err(|_| io::Error::other("the seed is invalid"))?;
    connect["sig"] = BASE64URL_NOPAD.encode(pair.sign(nonce.as_bytes()).as_ref()).into();
    if let Some(jwt) = &key.jwt {
        connect["jwt"] = jwt.reveal(clearance).as_str().into();
    } else {
        let mut public = vec![USER_PREFIX];
        public.extend_from_slice(pair.public_key().as_ref());
        public.extend(checksum(&public));
        connect["nkey"] = BASE32_NOPAD.encode(&public).into();
    }
    Ok(())
}

/// Splits a URL or an address into its login, if any, and its host.
fn split_url(url: &str) -> (Option<&str>, &str) {
    let Url { login, address, .. } = Url::split(url.trim());
    let address = address.trim_end_matches('/');
    let host = address.rsplit_once(':').filter(|_| !address.ends_with(']')).map_or(address, |(host, _)| host);
    (login, if ["", "localhost"].contains(&host) { "127.0.0.1" } else { host })
}

/// Whether a context's value names the place of a secret, and must not be sent as the secret.
fn is_reference(value: &str) -> bool {
    matches!(Url::split(value).scheme, Some("env" | "file" | "op" | "nsc"))
}

/// Replaces `$NAME` and `${NAME}`, as the `nats` command does in paths.
fn expand(text: &str, variable: Lookup<'_>) -> String {
    let mut parts = text.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let bare = part.split_at(part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len()));
        let (name, rest) = part.strip_prefix('{').and_then(|braced| braced.split_once('}')).unwrap_or(bare);
        expanded += &if name.is_empty() { "$".to_owned() } else { variable(name).unwrap_or_default() };
        expanded += rest;
    }
    expanded
}

fn profile(variable: Lookup<'_>, addresses: &[String]) -> Result<ClientProfile, String> {
    let mut profile = read_context(variable, addresses)?;
    if let Some(name) = ["NATS_JWT", "NATS_SEED"].into_iter().find(|name| variable(name).is_some()) {
        profile.port.unused.get_or_insert_with(|| format!("{name} is not supported: pass a file with --creds"));
    }
    Ok(profile)
}

/// Reads the context that `NATS_CONTEXT` names, or else the selected one. The selected context
/// applies only if it shares a host with `addresses`, so that its secrets reach no other cluster.
fn read_context(variable: Lookup<'_>, addresses: &[String]) -> Result<ClientProfile, String> {
    let home = PathBuf::from(variable("HOME").unwrap_or_else(|| "/".into()));
    let directory = variable("XDG_CONFIG_HOME").map_or_else(|| home.join(".config"), PathBuf::from).join("nats");
    let read = |path: &Path| input::read_text(path, input::CREDENTIALS).map_err(|error| error.to_string());
    let named = variable("NATS_CONTEXT");
    let selected = || Some(read(&directory.join("context.txt")).ok()?.trim().to_owned()).filter(|it| !it.is_empty());
    let Some(name) = named.clone().or_else(selected) else { return Ok(ClientProfile::default()) };
    let file = if name.contains('/') { PathBuf::from(&name) } else { directory.join(format!("context/{name}.json")) };
    let title = format!("the nats context `{name}`");
    let unused = |reason: String| ClientProfile {
        port: ClientPort { unused: Some(reason), ..ClientPort::default() },
        ..ClientProfile::default()
    };
    let context = match read(&file).and_then(|text| serde_json::from_str::<Value>(&text).map_err(|it| it.to_string())) {
        Ok(context) => context,
        Err(error) if named.is_some() => return Err(format!("NATS_CONTEXT: cannot read {}: {error}", file.display())),
        Err(error) => return Ok(unused(format!("{title} cannot be read: {error}"))),
    };
    let text = |key: &str| context[key].as_str().filter(|it| !it.is_empty() && !is_reference(it)).map(str::to_owned);
    let path = |key: &str| {
        let path = expand(&text(key)?, variable);
        Some(path.strip_prefix("~/").map_or_else(|| PathBuf::from(&path), |rest| home.join(rest)))
    };
    let urls = text("url").unwrap_or_default();
    let is_ours = |url: &str| addresses.iter().any(|it| split_url(it).1.eq_ignore_ascii_case(split_url(url).1));
    if named.is_none() && !urls.split(',').any(is_ours) {
        return Ok(unused(format!("{title} is for other hosts: set NATS_CONTEXT to use it")));
    }
    let inline = urls.split(',').find_map(|url| split_url(url).0).map(|it| it.split_once(':').unwrap_or((it, "")));
    let unsupported = [("nsc", "--creds"), ("user_jwt", "--creds")];
    let referable =
        [("password", "--password-file"), ("token", "--token-file"), ("creds", "--creds"), ("nkey", "--creds")];
    let unsupported = match referable.into_iter().find(|(key, _)| context[key].as_str().is_some_and(is_reference)) {
        Some((key, flag)) => {
            Some(format!("`{key}` in {title} refers to a secret elsewhere, which is not supported: pass {flag}"))
        }
        None => unsupported
            .into_iter()
            .find(|(key, _)| text(key).is_some())
            .map(|(key, flag)| format!("`{key}` in {title} is not supported: pass {flag}")),
    };
    Ok(ClientProfile {
        user: text("user").or_else(|| Some(inline?.0.to_owned())),
        password: text("password").or_else(|| Some(inline?.1.to_owned())).filter(|it| !it.is_empty()).map(Secret::new),
        token: text("token").map(Secret::new),
        proxy: text("socks_proxy").map(|url| super::PROXY.parse(&title, &url)).transpose()?,
        creds: path("creds").or_else(|| path("nkey")),
        ca: path("ca"),
        cert: path("cert"),
        key: path("key"),
        port: ClientPort {
            requires_tls: any_url_needs_tls(&urls),
            tls_first: context["tls_first"] == true,
            inbox_prefix: text("inbox_prefix").filter(|it| !it.contains(char::is_whitespace)),
            unused: unsupported,
            ..ClientPort::default()
        },
        name: title,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::secret::{Origin, Protection, clearance};

    /// The bytes 0 to 31. The expected values are from Python's `cryptography`.
    const SEED: &str = "SUAAAAICAMCAKBQHBAEQUCYMBUHA6EARCIJRIFIWC4MBSGQ3DQOR4H776Y";

    #[test]
    fn seed_signs_the_nonce_and_damage_is_detected() {
        let mut connect = Value::Null;
        let clearance = clearance(Origin::Given, Protection::Plain).unwrap();
        sign(&parse_key(SEED).unwrap(), clearance, "nonce", &mut connect).unwrap();
        assert_eq!(connect["nkey"], "UAB2CB576PHBBPQ5ODORRZ2LYCMWPZGWGCN2KDK7DXOIMZASKUY3RLKK");
        assert!(connect["sig"].as_str().unwrap().starts_with("-HTq4d6DDHVNb8MsTRAZtSIa0vXA_yuZ"));
        assert_eq!(
            parse_key(&format!("---\r\neyJ.a.b\r\n---\r\n{SEED}\r\n")).unwrap().jwt.unwrap().reveal(clearance),
            "eyJ.a.b"
        );
        assert!(parse_key(&SEED.replace('K', "L")).is_err());
    }

    #[test]
    fn selected_context_applies_only_to_its_hosts() {
        let home = tempfile::tempdir().unwrap();
        let directory = home.path().join(".config/nats");
        std::fs::create_dir_all(directory.join("context")).unwrap();
        std::fs::write(directory.join("context.txt"), "prod\n").unwrap();
        std::fs::write(directory.join("context/prod.json"), r#"{"url": "nats://a:4222,b", "creds": "~/c"}"#).unwrap();
        let variable = |name: &str| (name == "HOME").then(|| home.path().display().to_string());
        assert_eq!(profile(&variable, &["b:8222".into()]).unwrap().creds, Some(home.path().join("c")));
        assert_eq!(profile(&variable, &["c:8222".into()]).unwrap().creds, None);

        let context = r#"{"url": "b", "ca": "$HOME/ca", "key": "${HOME}/$", "user": "a", "password": "env://WORD"}"#;
        std::fs::write(directory.join("context/prod.json"), context).unwrap();
        let read = profile(&variable, &["b:8222".into()]).unwrap();
        assert_eq!([read.ca, read.key], ["ca", "$"].map(|name| Some(home.path().join(name))));
        assert!(read.password.is_none() && read.port.unused.unwrap().contains("--password-file"));
    }
}
