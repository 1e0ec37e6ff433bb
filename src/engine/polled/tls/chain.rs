//! The rules of Go's `crypto/x509` that webpki does not apply.
//!
//! The engines' own clients are written in Go. If they refuse a server, so must the console:
//! otherwise it would call a cluster healthy that no client can use. webpki keeps only the name,
//! the key and the name constraints of a trusted certificate, and ignores key usages.
//!
//! Every certificate, including the trusted one, must be within its dates, allow server
//! authentication, and have no unknown critical extension or negative serial number. One that signs
//! another must be marked as a CA, have `keyCertSign` if it lists key usages, and keep to its
//! `pathlen` and name constraints.

use std::collections::BTreeSet;

use x509_parser::prelude::{
    GeneralName, NameConstraints, ParsedExtension, X509Certificate, X509Extension, X509Version,
};

use crate::transport::certificate::Expiry;
use crate::util::text::{clip, sanitize_str};
use crate::util::url::Url;

const ANY_POLICY: &str = "2.5.29.32.0";

/// Names a certificate of a CA in a message.
pub(super) fn ca_name(certificate: &X509Certificate<'_>) -> String {
    let subject = certificate.subject();
    let common_name = subject.iter_common_name().find_map(|name| name.as_str().ok());
    format!("CA certificate `{}`", clip(&sanitize_str(common_name.unwrap_or(&subject.to_string())), 64))
}

/// Checks a chain that starts with the server's certificate and ends with a trusted one. A pinned
/// certificate is a chain by itself. `source` names the setting that holds the trusted one, and
/// `now` is a Unix time in seconds.
pub(super) fn check(chain: &[&X509Certificate<'_>], source: Option<&str>, now: i64) -> Result<(), String> {
    for (depth, certificate) in chain.iter().enumerate() {
        let is_trusted = depth + 1 == chain.len();
        let mut flaw = encoding_flaw(certificate).or_else(|| general_flaw(certificate, now));
        if depth > 0 {
            flaw = flaw.or_else(|| issuer_flaw(certificate, depth - 1));
        }
        if !is_trusted {
            flaw = flaw.or_else(|| policy_flaw(certificate));
        }
        if let Some(flaw) = flaw {
            let name = if depth == 0 { "certificate".to_owned() } else { ca_name(certificate) };
            return Err(match source {
                Some(source) if is_trusted => format!("its {name} {flaw} (this is the copy in {source})"),
                _ => format!("its {name} {flaw}"),
            });
        }
    }
    Ok(())
}

/// Returns why Go cannot parse a certificate. It then refuses a server that sends the certificate,
/// even if the chain does not need it.
pub(super) fn encoding_flaw(certificate: &X509Certificate<'_>) -> Option<String> {
    if certificate.raw_serial().first().is_some_and(|byte| *byte >= 0x80) {
        return Some("has a negative serial number: reissue it".into());
    }
    let mut seen = BTreeSet::new();
    for extension in certificate.extensions() {
        let id = extension.oid.to_id_string();
        let is_malformed = match extension.parsed_extension() {
            ParsedExtension::ParseError { .. } => is_parsed_by_go(&id),
            ParsedExtension::SubjectAlternativeName(names) => names.general_names.iter().any(is_malformed_name),
            ParsedExtension::SubjectKeyIdentifier(_)
            | ParsedExtension::AuthorityKeyIdentifier(_)
            | ParsedExtension::AuthorityInfoAccess(_) => extension.critical,
            ParsedExtension::CertificatePolicies(policies) => {
                let distinct: BTreeSet<_> = policies.iter().map(|policy| policy.policy_id.as_bytes()).collect();
                distinct.len() < policies.len()
            }
            _ => false,
        };
        if is_malformed || !seen.insert(id.clone()) {
            return Some(format!("has a malformed or repeated extension ({id}): reissue it"));
        }
    }
    None
}

fn is_parsed_by_go(id: &str) -> bool {
    let standard = ["14", "15", "17", "19", "30", "31", "32", "33", "35", "36", "37", "54"];
    id == "1.3.6.1.5.5.7.1.1" || id.strip_prefix("2.5.29.").is_some_and(|number| standard.contains(&number))
}

fn is_malformed_name(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) => !text.is_ascii(),
        GeneralName::URI(uri) => {
            let Url { scheme, rest, .. } = Url::split(uri);
            let host = if scheme.is_some() { rest.split(['/', '?', '#']).next().unwrap_or_default() } else { "" };
            let is_bad_host = host.contains(' ') || host.contains("..") || host.starts_with('.') || host.ends_with('.');
            !uri.is_ascii() || uri.contains(char::is_control) || is_bad_host
        }
        GeneralName::IPAddress(bytes) => bytes.len() != 4 && bytes.len() != 16,
        GeneralName::Invalid(..) => true,
        _ => false,
    }
}

/// Checks what holds for every certificate of a chain.
fn general_flaw(certificate: &X509Certificate<'_>, now: i64) -> Option<String> {
    let validity = certificate.validity();
    if now < validity.not_before.timestamp() {
        return Some("is not valid yet: check this machine's clock".into());
    }
    if now > validity.not_after.timestamp() {
        let date = Expiry::of(certificate).map_or_default(|date| format!(" on {date}"));
        return Some(format!("expired{date}: renew it"));
    }
    if let Some(extension) = certificate.extensions().iter().find(|it| it.critical && !is_understood(it)) {
        return Some(format!("has an unsupported critical extension ({}): reissue it", extension.oid.to_id_string()));
    }
    let usage = certificate.extended_key_usage().ok().flatten();
    if usage.is_some_and(|usage| !usage.value.server_auth && !usage.value.any) {
        return Some("does not allow server authentication: reissue it with extendedKeyUsage = serverAuth".into());
    }
    None
}

fn is_understood(extension: &X509Extension<'_>) -> bool {
    match extension.parsed_extension() {
        ParsedExtension::NameConstraints(NameConstraints { permitted_subtrees, excluded_subtrees }) => {
            permitted_subtrees.iter().chain(excluded_subtrees).flatten().all(|subtree| is_known_name(&subtree.base))
        }
        ParsedExtension::SubjectAlternativeName(names) => names.general_names.iter().any(is_known_name),
        _ => is_parsed_by_go(&extension.oid.to_id_string()),
    }
}

const fn is_known_name(name: &GeneralName<'_>) -> bool {
    matches!(
        name,
        GeneralName::DNSName(_) | GeneralName::IPAddress(_) | GeneralName::RFC822Name(_) | GeneralName::URI(_)
    )
}

/// Checks that a certificate may sign others. `below` counts the CAs between it and the server.
fn issuer_flaw(certificate: &X509Certificate<'_>, below: usize) -> Option<String> {
    let constraints = certificate.basic_constraints().ok().flatten().map(|extension| extension.value);
    // Earlier versions of X.509 cannot mark a CA.
    let is_ca = constraints.map_or_else(|| certificate.version() != X509Version::V3, |constraints| constraints.ca);
    if !is_ca {
        return Some(
            "is not marked as a CA, so it may not sign others: pass the CA of this cluster as --tls-ca".into(),
        );
    }
    let usage = certificate.key_usage().ok().flatten();
    if usage.is_some_and(|usage| usage.value.flags != 0 && !usage.value.key_cert_sign()) {
        return Some("may not sign certificates: reissue it with keyUsage = keyCertSign".into());
    }
    let allowed = constraints.and_then(|constraints| constraints.path_len_constraint)?;
    if below > allowed as usize {
        return Some(format!("allows {allowed} CAs below it (pathlen), but the chain has {below}: reissue it"));
    }
    None
}

/// Refuses the chains whose validity depends on certificate policies, which are not evaluated.
fn policy_flaw(certificate: &X509Certificate<'_>) -> Option<String> {
    for extension in certificate.extensions() {
        let is_restricted = match extension.parsed_extension() {
            ParsedExtension::PolicyConstraints(constraints) => constraints.require_explicit_policy.is_some(),
            ParsedExtension::PolicyMappings(mappings) => mappings.mappings.iter().any(|mapping| {
                [&mapping.issuer_domain_policy, &mapping.subject_domain_policy]
                    .iter()
                    .any(|id| id.to_id_string() == ANY_POLICY)
            }),
            _ => false,
        };
        if is_restricted {
            return Some(
                "restricts certificate policies, which is not supported: pass the server's own certificate as --tls-ca"
                    .into(),
            );
        }
    }
    None
}
