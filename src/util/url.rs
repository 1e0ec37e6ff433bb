//! Splits addresses of the form `[SCHEME://][LOGIN@]ADDRESS`.

/// The parts of a URL or of a bare address. They are not validated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Url<'a> {
    pub scheme: Option<&'a str>,
    /// Everything after the scheme, with any login and path.
    pub rest: &'a str,
    /// What precedes the last `@` of `rest`. A password may contain `@` and `/`.
    pub login: Option<&'a str>,
    /// What follows the login.
    pub address: &'a str,
}

impl<'a> Url<'a> {
    pub(crate) fn split(text: &'a str) -> Self {
        let (scheme, rest) = text.split_once("://").map_or((None, text), |(scheme, rest)| (Some(scheme), rest));
        let (login, address) = rest.rsplit_once('@').map_or((None, rest), |(login, address)| (Some(login), address));
        Self { scheme, rest, login, address }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_splits_at_its_first_scheme_and_its_last_at_sign() {
        for (text, expected) in [
            ("", (None, "", None, "")),
            ("host:1", (None, "host:1", None, "host:1")),
            ("etcd://", (Some("etcd"), "", None, "")),
            ("://host", (Some(""), "host", None, "host")),
            ("etcd://unix:///run/s", (Some("etcd"), "unix:///run/s", None, "unix:///run/s")),
            ("me:pw@host", (None, "me:pw@host", Some("me:pw"), "host")),
            ("https://me:p@/w@[::1]:2/", (Some("https"), "me:p@/w@[::1]:2/", Some("me:p@/w"), "[::1]:2/")),
        ] {
            let Url { scheme, rest, login, address } = Url::split(text);
            assert_eq!((scheme, rest, login, address), expected, "{text}");
        }
    }
}
