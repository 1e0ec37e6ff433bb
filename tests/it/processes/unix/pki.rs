//! Tests compatibility with certificates that openssl issues.

use std::time::{Duration, SystemTime};

use raft_tui::transport::tls::Tls;

use super::NODE;
use crate::support::require::{Need, require};
use crate::support::shell::Shell;

const NAME: &str = "subjectAltName=DNS:n1.raft-tui";

/// Writes `own.pem` and `own.key`, signed by the CA of `raft-tui certs`.
fn issue(shell: &Shell, curve: &str, extensions: &str, days: u32) {
    shell.write("extensions", extensions);
    shell.ok(&format!(
        "umask 077; openssl req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:{curve} -pkeyopt ec_param_enc:named_curve \
         -keyout own.key -subj /CN=n1.raft-tui |
         openssl x509 -req -CA ca.pem -CAkey ca.key -set_serial 7 -days {days} -extfile extensions -out own.pem"
    ));
}

#[test]
#[ignore = "needs openssl"]
fn unusable_certificate_is_refused_with_reason() {
    if !require(&[Need::Program("openssl")]) {
        return;
    }
    let shell = Shell::new();
    shell.ok("raft-tui certs --out . -n 1");
    let check = |cert: &str, key: &str, code, reason: &str| {
        shell.expect(
            &format!("raft-tui {NODE} --check -d data --tls-ca ca.pem --tls-cert {cert} --tls-key {key}"),
            code,
            &[reason],
        );
    };
    let table = [
        ("P-256", format!("{NAME}\nextendedKeyUsage=serverAuth"), 78, "client authentication"),
        ("P-256", format!("{NAME}\nextendedKeyUsage=clientAuth"), 78, "server authentication"),
        ("P-256", "subjectAltName=IP:127.0.0.1".into(), 78, "DNS:n1.raft-tui"),
        ("P-256", "subjectAltName=DNS:*.raft-tui".into(), 78, "*.raft-tui"),
        ("P-521", NAME.into(), 78, "P-384"),
        ("P-384", NAME.into(), 0, "valid"),
    ];
    for (curve, extensions, code, reason) in table {
        issue(&shell, curve, &extensions, 7);
        check("own.pem", "own.key", code, reason);
    }
    check("ca.pem", "ca.key", 78, "certificate of a CA");
    check("n1.key", "n1.key", 78, "holds a private key");
    check("<(openssl x509 -in n1.pem -outform der)", "n1.key", 78, "DER");
    check("n1.pem", "<(openssl pkey -in n1.key -aes256 -passout pass:example)", 78, "encrypted");
}

#[test]
#[ignore = "needs openssl"]
fn expiry_warnings_start_in_last_quarter_of_certificate_lifetime() {
    if !require(&[Need::Program("openssl")]) {
        return;
    }
    let shell = Shell::new();
    shell.ok("raft-tui certs --out . -n 1");
    for (days, warned_hours) in [(1, 6), (8, 48), (400, 30 * 24)] {
        issue(&shell, "P-256", NAME, days);
        let tls = Tls::load(&shell.path("ca.pem"), &shell.path("own.pem"), &shell.path("own.key"))
            .expect("the certificates should load");
        let warnings = |hours_left| {
            tls.expiry_warnings(SystemTime::now() + Duration::from_hours(u64::from(days) * 24 - hours_left)).len()
        };
        assert_eq!((warnings(warned_hours + 1), warnings(warned_hours - 1)), (0, 1), "{days} days");
    }
}

#[test]
#[ignore = "needs openssl"]
fn certs_adds_nodes_to_an_existing_ca() {
    if !require(&[Need::Program("openssl")]) {
        return;
    }
    let shell = Shell::new();
    shell.ok("raft-tui certs --out . -n 1; cat ca.* n1.* > before; raft-tui certs --out . -n 2; raft-tui certs --out . --add 'n31, 32'");
    shell.ok("cat ca.* n1.* | cmp - before; openssl verify -CAfile ca.pem n2.pem n31.pem n32.pem");
    for node in ["n2", "n31", "n32"] {
        shell.expect(&format!("openssl x509 -in {node}.pem -noout -text"), 0, &["DNS:node.raft-tui"]);
    }
    shell.expect("raft-tui certs --out . --add 3,2", 73, &["n2.pem"]);
    assert!(!shell.path("n3.key").exists());
}
