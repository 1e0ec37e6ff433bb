//! `raft-tui certs` creates a CA and a certificate for each node.
//!
//! Renewal keeps all keys and subjects, including those of the CA. Nodes with old and new
//! certificates therefore trust each other, so the files can be replaced in any order.
//!
//! Keys are readable only by their owner, and are never overwritten. A certificate is overwritten
//! only when it is renewed.

use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use clap::Args;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SerialNumber, date_time_ymd,
};

use crate::cli::Exit;
use crate::raft::NodeId;
use crate::transport::tls::{self, DOMAIN};
use crate::util::durable::{self, PRIVATE};
use crate::util::input;

/// Certificates expire this many years after the start of the current year.
const VALIDITY_YEARS: i32 = 3;

/// The mode of certificate files, which are world-readable.
const PUBLIC: u32 = 0o644;

const FILE_EXISTS: &str = "the file already exists; remove it, use --renew, or choose another --out";

#[derive(Clone, Debug, Args)]
pub struct CertsArguments {
    /// Output directory; created if missing
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,

    /// Number of nodes. If the directory already has a CA, only missing certificates are created
    #[arg(long, short = 'n', value_name = "1..25", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=25))]
    pub nodes: u64,

    /// Add certificates for these nodes, signed by the CA in the directory: 4,5
    #[arg(long, value_name = "NODES", value_delimiter = ',', value_parser = crate::cli::parse::node_id, conflicts_with_all = ["nodes", "renew"])]
    pub add: Vec<NodeId>,

    /// Renew all certificates in the directory, keeping the keys
    #[arg(long, conflicts_with = "nodes")]
    pub renew: bool,
}

fn is_node_name(name: &str) -> bool {
    name.parse::<NodeId>().is_ok_and(|node| node.to_string() == name)
}

/// Creates or renews the certificates, and prints the purpose of each file.
pub(crate) fn run(arguments: &CertsArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    if arguments.renew {
        return renew(&arguments.out, out);
    }
    let dir = &arguments.out;
    let nodes: Vec<_> = (1..=arguments.nodes).map(NodeId).collect();
    if !arguments.add.is_empty() {
        return add(dir, &arguments.add, out);
    }
    let missing: Vec<_> = nodes.iter().copied().filter(|node| !pem(dir, &node.to_string()).exists()).collect();
    if key(dir, "ca").exists() && !missing.is_empty() {
        return add(dir, &missing, out);
    }
    let mut names = vec!["ca".to_owned()];
    names.extend(nodes.iter().map(ToString::to_string));
    check_absent(dir, &names)?;
    DirBuilder::new().recursive(true).mode(0o700).create(dir).with_context(|| format!("creating {}", dir.display()))?;

    let (ca, issuer) = create_ca(KeyPair::generate()?)?;
    let mut files = Vec::from(prepare(dir, "ca", issuer.key(), &ca)?);
    for name in names.iter().filter(|name| *name != "ca") {
        files.extend(issue(dir, name, &issuer)?);
    }
    publish(dir, files)?;
    let node_files = |extension: &str| match nodes.last() {
        Some(last) if *last != NodeId(1) => format!("n1.{extension} to {last}.{extension}"),
        Some(_) | None => format!("n1.{extension}"),
    };
    writeln!(out, "In {}, valid until {}:", dir.display(), expiry_year())?;
    writeln!(out, "  ca.pem               the CA's certificate, for every node and console (--tls-ca)")?;
    writeln!(out, "  ca.key               signs certificates: do not copy it to nodes")?;
    writeln!(out, "  {:<20} each node's certificate (--tls-cert)", node_files("pem"))?;
    writeln!(out, "  {:<20} each node's private key (--tls-key)", node_files("key"))?;
    Ok(Exit::Success)
}

fn check_absent(dir: &Path, names: &[String]) -> anyhow::Result<()> {
    // Check every file before any is created, so that new certificates never end up mixed with
    // existing ones.
    for name in names {
        for file in [pem(dir, name), key(dir, name)] {
            if file.symlink_metadata().is_ok() {
                let message = io::Error::new(io::ErrorKind::AlreadyExists, FILE_EXISTS);
                return Err(message).with_context(|| format!("creating {}", file.display()));
            }
        }
    }
    Ok(())
}

fn read_key(dir: &Path, name: &str) -> anyhow::Result<KeyPair> {
    let file = key(dir, name);
    let text = input::read_text(&file, input::CREDENTIALS).with_context(|| format!("reading {}", file.display()))?;
    KeyPair::from_pem(&text)
        .with_context(|| format!("{} does not contain a key created by `raft-tui certs`", file.display()))
}

/// Loads the CA in a directory, and returns a renewed CA certificate and the issuer. Fails if the
/// CA was not created by `raft-tui certs`.
fn load_ca(dir: &Path) -> anyhow::Result<(String, Issuer<'static, KeyPair>)> {
    let (ca, issuer) = create_ca(read_key(dir, "ca")?)?;
    let file = pem(dir, "ca");
    if !tls::is_signed_by(&sign_node_certificate("n1", &KeyPair::generate()?, &issuer)?, &file)? {
        let message = format!(
            "{} was not created by `raft-tui certs` with the key in this directory; use the tool that issued it",
            file.display()
        );
        return Err(io::Error::other(message).into());
    }
    Ok((ca, issuer))
}

fn add(dir: &Path, nodes: &[NodeId], out: &mut dyn Write) -> anyhow::Result<Exit> {
    let names: Vec<_> =
        nodes.iter().collect::<std::collections::BTreeSet<_>>().iter().map(ToString::to_string).collect();
    check_absent(dir, &names)?;
    let (_, issuer) = load_ca(dir)?;
    let mut files = Vec::new();
    for name in &names {
        files.extend(issue(dir, name, &issuer)?);
    }
    publish(dir, files)?;
    for name in &names {
        writeln!(out, "added {} and {}", pem(dir, name).display(), key(dir, name).display())?;
    }
    Ok(Exit::Success)
}

/// Prepares a new key and certificate for a node.
fn issue(dir: &Path, name: &str, issuer: &Issuer<'_, KeyPair>) -> anyhow::Result<[durable::NewFile; 2]> {
    let node_key = KeyPair::generate()?;
    let certificate = sign_node_certificate(name, &node_key, issuer)?;
    prepare(dir, name, &node_key, &certificate)
}

/// Renews all certificates in a directory. No file is replaced until all are signed.
fn renew(dir: &Path, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let (ca, issuer) = load_ca(dir)?;
    let mut renewed = Vec::new();
    for name in names(dir)? {
        let certificate = sign_node_certificate(&name, &read_key(dir, &name)?, &issuer)?;
        renewed.push((name, certificate));
    }
    // Replace the CA certificate last. If renewal is interrupted, the old CA certificate still
    // validates both old and renewed node certificates.
    renewed.push(("ca".to_owned(), ca));
    for (name, certificate) in &renewed {
        let file = pem(dir, name);
        durable::replace(&durable::link_target(&file), PUBLIC, certificate.as_bytes())
            .with_context(|| format!("replacing {}", file.display()))?;
    }
    writeln!(out, "In {}, now valid until {}, with the same keys:", dir.display(), expiry_year())?;
    let files: Vec<_> = renewed.iter().map(|(name, _)| format!("{name}.pem")).collect();
    writeln!(out, "  {}", files.join(" "))?;
    writeln!(out, "  Deploy the new certificates; running nodes reload them within seconds.")?;
    Ok(Exit::Success)
}

/// Returns the names of the nodes that have a certificate in the directory.
fn names(dir: &Path) -> anyhow::Result<Vec<String>> {
    let reading = || format!("reading {}", dir.display());
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).with_context(reading)? {
        let file = entry.with_context(reading)?.file_name();
        let name = file.to_str().and_then(|file| file.strip_suffix(".pem")).filter(|name| *name != "ca");
        names.extend(name.filter(|name| is_node_name(name)).map(String::from));
    }
    names.sort();
    Ok(names)
}

fn pem(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.pem"))
}

fn key(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.key"))
}

fn parameters(name: &str, dns: Vec<String>) -> anyhow::Result<CertificateParams> {
    let mut params = CertificateParams::new(dns)?;
    params.distinguished_name.push(DnType::OrganizationName, "raft-tui development");
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = date_time_ymd(expiry_year(), 1, 1);
    // Use the current time as the serial number, so that even a renewed certificate gets a unique
    // one.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    params.serial_number = Some(SerialNumber::from_slice(&now.as_nanos().to_be_bytes()));
    Ok(params)
}

/// Returns the expiry year for new certificates. They expire on January 1 of that year.
fn expiry_year() -> i32 {
    time::UtcDateTime::now().year() + VALIDITY_YEARS
}

/// Creates a self-signed CA, and returns its PEM certificate and its issuer.
fn create_ca(key: KeyPair) -> anyhow::Result<(String, Issuer<'static, KeyPair>)> {
    let mut params = parameters("raft-tui development CA", Vec::new())?;
    // The CA may not sign intermediate CAs.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    let certificate = params.self_signed(&key)?.pem();
    Ok((certificate, Issuer::new(params, key)))
}

/// Signs a node certificate, and returns it as PEM.
fn sign_node_certificate(name: &str, node_key: &KeyPair, issuer: &Issuer<'_, KeyPair>) -> anyhow::Result<String> {
    let mut params = parameters(name, vec![format!("{name}.{DOMAIN}"), tls::SERVER_NAME.to_owned()])?;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(params.signed_by(node_key, issuer)?.pem())
}

/// Writes a key and its certificate under temporary names.
fn prepare(dir: &Path, name: &str, pair: &KeyPair, certificate: &str) -> anyhow::Result<[durable::NewFile; 2]> {
    Ok([write_new(&key(dir, name), PRIVATE, &pair.serialize_pem())?, write_new(&pem(dir, name), PUBLIC, certificate)?])
}

fn write_new(path: &Path, mode: u32, text: &str) -> anyhow::Result<durable::NewFile> {
    durable::NewFile::remove_abandoned(path);
    let written = durable::NewFile::new(path, mode).and_then(|mut file| file.write_all(text.as_bytes()).map(|()| file));
    written.with_context(|| format!("creating {}", path.display()))
}

/// Gives the files their names only when all are written, so that a failed command can be run again.
fn publish(dir: &Path, files: Vec<durable::NewFile>) -> anyhow::Result<()> {
    files
        .into_iter()
        .try_for_each(|file| file.publish(false))
        .with_context(|| format!("creating files in {}", dir.display()))
}
