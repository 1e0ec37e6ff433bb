//! Tests where credentials go, for each engine, credential, protection and route.
//!
//! The console is given one follower, and discovers the other members, except on NATS. Behind a
//! route, decoys listen at the addresses that the members advertise.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::json;
use tokio_rustls::TlsAcceptor;

use super::mock_cluster::{MEMBERS, MockCluster, Received, Setup};
use crate::support::command::{ChildGuard, CommandOutput, clean_command, finish};
use crate::support::nodes::PROGRAM;
use crate::support::proxy;
use crate::support::wait::eventually;

pub(super) const SECRET: &str = "hvs.open-sesame-0123456789";
pub(super) const SEED: &str = "SUAAAAICAMCAKBQHBAEQUCYMBUHA6EARCIJRIFIWC4MBSGQ3DQOR4H776Y";

/// An engine, and a way to pass a credential: `NAME=VALUE` sets a variable, and `$` is the secret.
/// The files are written by [`write_files`].
pub(super) const CREDENTIALS: [(&str, &str); 14] = [
    ("etcd", "ETCDCTL_USER=root:$"),
    ("etcd", "--user root --password-file secret"),
    ("vault", "VAULT_TOKEN=$"),
    ("vault", "--token-file secret"),
    ("vault", "HOME=home"),
    ("nomad", "NOMAD_TOKEN=$"),
    ("nomad", "--token-file secret"),
    ("consul", "CONSUL_HTTP_TOKEN=$"),
    ("consul", "CONSUL_HTTP_TOKEN_FILE=secret"),
    ("nats", "NATS_USER=app NATS_PASSWORD=$"),
    ("nats", "--user app --password-file secret"),
    ("nats", "NATS_TOKEN=$"),
    ("nats", "--creds user.creds"),
    ("nats", "NATS_CREDS=user.creds"),
];

/// The proxy variables of the engines' own clients.
const PROXY_VARIABLES: [(&str, &str); 3] =
    [("vault", "VAULT_PROXY_ADDR=http"), ("vault", "VAULT_HTTP_PROXY=socks5"), ("nats", "NATS_SOCKS_PROXY=socks5")];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Protection {
    Plain,
    UnverifiedTls,
    VerifiedTls,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Route {
    Direct,
    /// A flag or a variable, up to the `://` of the proxy's URL.
    Proxy(&'static str),
    /// Selects the pods of the given member and of the leader.
    Kube,
}

#[derive(Clone, Copy, Debug)]
struct Row {
    engine: &'static str,
    credential: &'static str,
    protection: Protection,
    route: Route,
}

fn rows() -> Vec<Row> {
    let mut rows = Vec::new();
    for (engine, credential) in CREDENTIALS {
        let mut routes = vec![Route::Direct, Route::Proxy("--proxy socks5"), Route::Proxy("--proxy http"), Route::Kube];
        routes.extend(PROXY_VARIABLES.iter().filter(|(it, _)| *it == engine).map(|(_, name)| Route::Proxy(name)));
        for route in routes {
            for protection in [Protection::Plain, Protection::UnverifiedTls, Protection::VerifiedTls] {
                rows.push(Row { engine, credential, protection, route });
            }
        }
    }
    rows
}

/// Writes the credentials and a CA into `dir`, and returns the TLS settings of the members.
pub(super) fn write_files(dir: &Path) -> Result<TlsAcceptor, Box<dyn std::error::Error>> {
    write_files_for(dir, MEMBERS.map(|it| format!("127.0.0.{it}")).into())
}

pub(super) fn write_files_for(dir: &Path, names: Vec<String>) -> Result<TlsAcceptor, Box<dyn std::error::Error>> {
    fs::create_dir(dir.join("home"))?;
    fs::write(dir.join("home/.vault-token"), SECRET)?;
    fs::write(dir.join("secret"), SECRET)?;
    fs::write(dir.join("user.creds"), format!("eyJ.{SECRET}\n{SEED}\n"))?;

    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "an authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
    fs::write(dir.join("ca.pem"), ca.pem())?;
    let key = KeyPair::generate()?;
    let certificate = CertificateParams::new(names)?.signed_by(&key, &ca)?;
    fs::write(dir.join("cert.pem"), certificate.pem())?;
    fs::write(dir.join("key.pem"), key.serialize_pem())?;
    let config = rustls::ServerConfig::builder_with_provider(raft_tui::transport::tls::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key.serialize_der().try_into()?)?;
    Ok(Arc::new(config).into())
}

/// Returns the program with these arguments. `NAME=VALUE` sets a variable, and `$` is the secret.
pub(super) fn program(dir: &Path, words: &str) -> Command {
    let mut command = clean_command(PROGRAM);
    command.env_clear().current_dir(dir);
    for word in words.split_whitespace() {
        match word.split_once('=').filter(|(name, _)| name.starts_with(char::is_uppercase)) {
            Some((name, value)) => command.env(name, value.replace('$', SECRET)),
            None => command.arg(word.replace('$', SECRET)),
        };
    }
    command
}

/// Returns a command that uses the credential: NATS needs one only for an operation.
fn console(dir: &Path, engine: &str, settings: &str) -> Command {
    let verb = if engine == "nats" { "ctl --access operator --arm test --timeout 1m step-down" } else { "watch" };
    program(dir, &format!("{verb} {settings}"))
}

/// Starts the route to the hidden members, and returns its settings.
pub(super) fn open_route(route: Route, cluster: &MockCluster, dir: &Path) -> String {
    let ports = cluster.ports.clone();
    match route {
        Route::Direct => String::new(),
        Route::Proxy(setting) => {
            let to_hidden = move |host: &str, port| ports.hidden(host.as_bytes()[host.len() - 1] - b'0', port);
            format!("{setting}://{}", proxy::start(&cluster.runtime, to_hidden))
        }
        Route::Kube => {
            let mut pods = Vec::new();
            let mut cases = Vec::new();
            for member in [cluster.follower(), cluster.leader] {
                let ip = format!("127.0.0.{member}");
                pods.push(json!({"metadata": {"name": format!("db-{member}")}, "status": {"podIP": ip}}));
                for port in ports.advertised() {
                    cases.push(format!("*\"db-{member} :{port}\") port={};;", ports.hidden(member, port)));
                }
            }
            let script = format!(
                r#"case "$*" in config*) exec echo {{}};; get*) exec echo '{}';; {} *) exit 1;; esac
                echo "Forwarding from 127.0.0.1:$port -> 1"
                exec sleep 200"#,
                json!({"items": pods}),
                cases.join(" ")
            );
            format!("--kube lab/app=db PATH={}", proxy::install_kubectl(dir, &script))
        }
    }
}

/// Returns the requests that carry the credential, or the token that etcd gave for it.
fn with_secret(cluster: &MockCluster) -> Vec<Received> {
    let mut secrets = vec![SECRET.to_owned()];
    if let Some(reply) = cluster.replies().get("/etcdserverpb.Auth/Authenticate") {
        // The token is the last field. It begins with 16 random letters and a dot.
        let dot = reply.body.iter().rposition(|byte| *byte == b'.').expect("the reply should have a token");
        secrets.push(String::from_utf8_lossy(&reply.body[dot - 16..dot]).into_owned());
    }
    cluster.received().into_iter().filter(|it| secrets.iter().any(|secret| it.text.contains(secret))).collect()
}

fn recipients(cluster: &MockCluster) -> BTreeSet<u8> {
    with_secret(cluster).iter().map(|received| received.member).collect()
}

fn check(row: Row) {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let dir = dir.path();
    let tls = write_files(dir).expect("the files should be written");
    let tls = (row.protection != Protection::Plain).then_some(tls);
    let setup = Setup { client_tls: tls.clone(), tls, is_hidden: row.route != Route::Direct, ..Setup::default() };
    let cluster = MockCluster::start(row.engine, setup);
    let reachable: BTreeSet<u8> =
        if row.route == Route::Kube { [cluster.follower(), cluster.leader].into() } else { MEMBERS.into() };
    let given = if row.engine == "nats" { reachable.clone() } else { [cluster.follower()].into() };
    let scheme_and_flag = match row.protection {
        Protection::Plain => format!("--endpoints {}", row.engine),
        Protection::UnverifiedTls => format!("--tls-skip-verify --endpoints {}+tls", row.engine),
        Protection::VerifiedTls => format!("--tls-ca ca.pem --endpoints {}+tls", row.engine),
    };
    let route = open_route(row.route, &cluster, dir);
    let settings = format!("{scheme_and_flag}://{} {} {route}", cluster.addresses(given.clone()), row.credential);
    let log = fs::File::create(dir.join("output")).expect("the file should be created");
    let mut command = console(dir, row.engine, &settings);
    command.stdin(Stdio::null()).stderr(log.try_clone().expect("the file should be shared")).stdout(log);
    let process = ChildGuard(command.spawn().expect("the program should start"));
    let output = || fs::read_to_string(dir.join("output")).unwrap_or_default();

    let is_trusted = row.route == Route::Kube || row.protection == Protection::VerifiedTls;
    let allowed = if is_trusted { &reachable } else { &given };
    let needs_it = if allowed.contains(&cluster.leader) { cluster.leader } else { cluster.follower() };
    let is_polled = |member: &u8| cluster.received().iter().filter(|it| it.member == *member).count() >= 2;
    eventually!(
        reachable.iter().all(is_polled) && recipients(&cluster).contains(&needs_it),
        "{row:?}: member {needs_it} needs the secret, and {:?} got it: {}",
        recipients(&cluster),
        output()
    );
    drop(process);

    println!("{row:?}: given {given:?}, sent to {:?}", recipients(&cluster));
    for received in with_secret(&cluster) {
        assert!(allowed.contains(&received.member), "{row:?}: {received:?}");
        assert_eq!(received.is_encrypted, row.protection != Protection::Plain, "{row:?}: {received:?}");
    }
    assert_eq!(cluster.decoy_connections(), 0, "{row:?}: the route was bypassed");
    assert!(!output().contains(SECRET) && !output().contains("p%40ss"), "{row:?}: {}", output());
}

fn check_all(rows: &[Row]) {
    std::thread::scope(|scope| {
        for part in rows.chunks(rows.len().div_ceil(2)) {
            scope.spawn(|| part.iter().copied().for_each(check));
        }
    });
}

/// The step has no factor in common with the numbers of protections and routes.
#[test]
#[ignore = "real time"]
fn credentials_reach_only_given_or_verified_members_on_the_route() {
    check_all(&rows().into_iter().step_by(7).collect::<Vec<_>>());
}

/// Runs a NATS operation with a password, where the monitoring port has no TLS.
fn nats_operation(settings: &str, setup: impl FnOnce(TlsAcceptor) -> Setup) -> (CommandOutput, Vec<Received>) {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let cluster = MockCluster::start("nats", setup(write_files(dir.path()).expect("the files should be written")));
    let contexts = dir.path().join("home/.config/nats/context");
    fs::create_dir_all(&contexts).expect("the directory should be created");
    fs::write(contexts.join("secure.json"), json!({"ca": dir.path().join("ca.pem")}).to_string())
        .expect("the context should be written");
    let settings =
        format!("--endpoints nats://{} NATS_USER=app NATS_PASSWORD=$ {settings}", cluster.addresses(MEMBERS));
    (finish(&mut console(dir.path(), "nats", &settings)), with_secret(&cluster))
}

#[test]
fn any_tls_setting_of_nats_rules_out_a_plain_login() {
    for settings in [
        "--tls-ca ca.pem",
        "NATS_CA=ca.pem",
        "NATS_CERT=cert.pem NATS_KEY=key.pem SSL_CERT_FILE=ca.pem",
        "NATS_URL=tls://127.0.0.1 SSL_CERT_FILE=ca.pem",
        "HOME=home NATS_CONTEXT=secure",
    ] {
        let (ran, logins) = nats_operation(settings, |tls| Setup { client_tls: Some(tls), ..Setup::default() });
        assert!(!logins.is_empty() && logins.iter().all(|it| it.is_encrypted), "{settings}: {logins:?} {ran:?}");
        let (ran, logins) = nats_operation(settings, |_| Setup::default());
        assert!(logins.is_empty() && ran.contains_all(&["does not use TLS"]), "{settings}: {logins:?} {ran:?}");
    }
}

#[test]
fn nats_login_is_not_sent_to_another_server_on_the_client_port() {
    let greeting = Some(b"INFO {\"server_id\": \"NLOCAL\"}\r\n".to_vec());
    let (ran, logins) = nats_operation("", |_| Setup { greeting, ..Setup::default() });
    assert!(logins.is_empty() && ran.contains_all(&["no login was sent"]), "{logins:?} {ran:?}");
}

#[test]
fn gateway_that_demands_the_token_gets_it_only_with_tls() {
    for (engine, header) in [("vault", "x-vault-token"), ("nomad", "x-nomad-token"), ("consul", "x-consul-token")] {
        let dir = tempfile::tempdir().expect("the temp dir should be created");
        let tls = write_files(dir.path()).expect("the files should be written");
        let cluster =
            MockCluster::start(engine, Setup { tls: Some(tls), required_header: Some(header), ..Setup::default() });
        let run = |line: &str| {
            let line = format!("{line}://{} --token-file secret --timeout 1m", cluster.addresses(MEMBERS));
            finish(&mut program(dir.path(), &line))
        };

        let plain = run(&format!("check --expect 3 --endpoints {engine}"));
        assert!(plain.contains_all(&["use TLS, or name a server"]), "{engine}: {plain:?}");
        assert!(with_secret(&cluster).is_empty(), "{engine}");

        let secured = run(&format!("status --tls-ca ca.pem --endpoints {engine}+tls"));
        assert!(secured.contains_all(&[" leads", "3 of 3 nodes up"]), "{engine}: {secured:?}");
    }
}

mod nightly {
    #[test]
    #[ignore = "takes minutes; runs nightly"]
    fn whole_table() {
        super::check_all(&super::rows());
    }
}
