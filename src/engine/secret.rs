//! Holds the passwords, tokens and keys of other engines, and decides where they may be sent.
//!
//! A [`Secret`] cannot be printed or serialized. Reading it takes a `Clearance`, which only
//! `clearance` gives. Without TLS, the peer must also have answered in the right protocol first:
//! see `polled::plain_check`. NATS and SOCKS5 begin with a greeting, and an HTTP proxy must ask.

/// A value that only its server may learn.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret<T = String>(T);

impl<T> Secret<T> {
    pub const fn new(value: T) -> Self {
        Self(value)
    }

    /// Returns the value, to be sent on the connection that the clearance was given for.
    pub(super) const fn reveal(&self, _: Clearance) -> &T {
        &self.0
    }
}

/// Where an address came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The user named it, or selected its pod.
    Given,
    /// A member advertised it, or the console guessed it. Any program may listen there. Behind a
    /// tunnel, the address may even belong to the user's own network.
    #[cfg_attr(not(feature = "console"), allow(dead_code, reason = "only a proxy has a secret then"))]
    Discovered,
}

/// How a connection is protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "console"), allow(dead_code, reason = "only a proxy has a secret then"))]
pub(super) enum Protection {
    Plain,
    /// TLS with any server that responds.
    UnverifiedTls,
    VerifiedTls,
}

/// The permission to send secrets on one connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clearance(());

/// Decides whether secrets may go to an address: either the user vouches for it, or a certificate
/// does.
pub(super) fn clearance(origin: Origin, protection: Protection) -> Option<Clearance> {
    if origin == Origin::Given || protection == Protection::VerifiedTls { Some(Clearance(())) } else { None }
}

/// Explains why a secret was not sent. `secret` is a word such as `token`.
#[cfg(feature = "console")]
pub(super) fn withheld(secret: &str) -> String {
    format!("without verified TLS, the {secret} goes only to the addresses in --endpoints")
}
