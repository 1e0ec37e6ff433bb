//! Matches the names in a server's certificate.
//!
//! All acceptable names are tried within one handshake, because a server logs each one that fails.

use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use webpki::EndEntityCert;
use x509_parser::prelude::GeneralName;

use super::reasons::parse;

/// The names that a certificate may list in place of the host that is dialed.
#[derive(Debug, Default)]
pub(in crate::engine) struct OtherNames {
    /// Further names of that host, such as those of its pod.
    pub(in crate::engine) exact: Vec<String>,
    /// The last label of the names by which the cluster's CA marks a server, as in `server.global.nomad`.
    pub(in crate::engine) role_domain: Option<&'static str>,
}

impl OtherNames {
    /// Returns the name to verify: `host`, unless the certificate lacks it and lists another of these.
    pub(super) fn choose(&self, der: &CertificateDer<'_>, host: &ServerName<'_>) -> ServerName<'static> {
        if lists_name(der, host) {
            return host.to_owned();
        }

        let certificate = EndEntityCert::try_from(der).ok();
        let listed = certificate.iter().flat_map(|certificate| certificate.valid_dns_names());
        let roles = listed.filter(|name| self.marks_server(name)).map(str::to_owned);
        let mut names = self.exact.iter().cloned().chain(roles).filter_map(|name| ServerName::try_from(name).ok());
        names.find(|name| lists_name(der, name)).unwrap_or_else(|| host.to_owned())
    }

    fn marks_server(&self, name: &str) -> bool {
        let labels: Vec<_> = name.split('.').collect();
        matches!(labels[..], ["server", _, domain] if Some(domain) == self.role_domain)
    }
}

/// Whether a certificate is valid for a host name or an IP address.
pub(in crate::engine::polled) fn lists_name(der: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    if ParsedCertificate::try_from(der).is_ok_and(|parsed| verify_server_name(&parsed, name).is_ok()) {
        return true;
    }
    // webpki wants two labels after a star. Go does not, and Vault's Helm chart relies on that with
    // `*.vault-internal`.
    let (ServerName::DnsName(host), Some(certificate)) = (name, parse(der)) else { return false };
    let Some((_, domain)) = host.as_ref().trim_end_matches('.').split_once('.') else { return false };
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return false };
    names.value.general_names.iter().any(|listed| {
        matches!(listed, GeneralName::DNSName(listed) if listed.strip_prefix("*.").is_some_and(|it| it.eq_ignore_ascii_case(domain)))
    })
}
