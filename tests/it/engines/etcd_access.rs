//! Tests access to real etcd members: certificates, passwords, and API calls that are unavailable.

use crate::support::command::{run, run_with};
use crate::support::etcd::{ADMIN_PORT, CLIENT_PORT, Etcd, run_until};
use crate::support::secured_etcd::{certificates, enable_auth, write_private};

/// Returns whether this etcd version restricts its `Status` RPC to the `root` user.
fn guards_status(etcd: &Etcd) -> bool {
    (vec![3, 5, 25]..vec![3, 5, 32]).contains(&etcd.version())
}

#[test]
#[ignore = "needs etcd"]
fn client_certificates_work_and_tls_errors_are_explained() {
    let Some(etcd) = Etcd::new() else { return };
    let [ca, cert, key] = certificates(etcd.directory.path(), "etcd", (0..3).map(|member| etcd.host(member)).collect());
    let [other_ca, other_cert, other_key] = certificates(etcd.directory.path(), "other", vec![]);
    let flags = [format!("--trusted-ca-file={ca}"), format!("--cert-file={cert}"), format!("--key-file={key}")];
    let etcd = etcd.start_members(&[&flags[0], &flags[1], &flags[2], "--client-cert-auth"]);
    let endpoint = format!("etcd+tls://{}", etcd.address(0, CLIENT_PORT));
    let check = ["check", "--expect", "3", "--endpoints", &endpoint];
    let with = |flags: &[&'_ str], code: i32, words: &[&str]| {
        run_until(&[&check[..], flags].concat(), |ran| ran.code == code && ran.contains_all(words));
    };
    let own = ["--tls-ca", &ca, "--tls-cert", &cert, "--tls-key", &key];
    with(&own, 0, &["OK", "certificate_days="]);
    with(&["--tls-ca", &ca], 3, &["requires a client certificate", "--tls-cert"]);
    with(&["--tls-ca", &other_ca, "--tls-cert", &cert, "--tls-key", &key], 3, &["not signed by the CA of --tls-ca"]);
    with(
        &["--tls-ca", &ca, "--tls-cert", &other_cert, "--tls-key", &other_key],
        3,
        &["rejects the client certificate"],
    );
    with(&["--tls-ca", &ca, "--tls-cert", &cert, "--tls-key", &other_key], 3, &["its matching key"]);
    etcd.until(0, &["check", "--expect", "3"], |ran| ran.code == 3 && ran.contains_all(&["+tls"]));

    let url = format!("https://{}", etcd.address(1, CLIENT_PORT));
    let variables =
        [("ETCDCTL_ENDPOINTS", &url), ("ETCDCTL_CACERT", &ca), ("ETCDCTL_CERT", &cert), ("ETCDCTL_KEY", &key)];
    let ran = run_with(&["status", "--endpoints", "etcd://"], &variables.map(|(name, value)| (name, value.as_str())));
    assert!(ran.code == 0 && ran.contains_all(&["cp-a", "cp-c"]), "{ran:?}");

    // With authentication on, etcd takes the certificate's common name as the user name. That user
    // is not root.
    enable_auth(&etcd);
    with(&own, 0, &["OK"]);
    let missing: &[&str] = if guards_status(&etcd) { &["Status is missing on cp-a cp-b cp-c", "root"] } else { &[] };
    run_until(&[&["status", "--endpoints", &endpoint], &own[..]].concat(), |ran| {
        ran.contains_all(&["writes idle", "1 may fail"]) && ran.contains_all(missing)
    });
}

#[test]
#[ignore = "needs etcd"]
fn password_login_happens_once_and_is_never_printed() {
    let Some(etcd) = Etcd::start(&["--bcrypt-cost", "4"]) else { return };
    enable_auth(&etcd);
    let all = format!("{},{},{}", etcd.endpoint(0), etcd.address(1, CLIENT_PORT), etcd.address(2, CLIENT_PORT));
    let file = write_private(&etcd.directory.path().join("password"), "secret-of-root\n");
    let status = ["status", "--endpoints", &all, "--user", "root", "--password-file", &file];
    let commit = || {
        etcd.raft_status(etcd.leader().0)
            .and_then(|status| status["commit"].as_u64())
            .expect("the server should respond")
    };
    run_until(&status, |ran| ran.contains_all(&["3 voters; 1 may fail"]) && !ran.contains_all(&["Status is missing"]));
    let before = commit();
    let ran = run(&[&status[..], &["-o", "json"]].concat());
    // Each login adds a log entry. Allow two logins, because a member that has not applied the
    // first one yet may reject the token and force a second.
    assert!(commit() <= before + 2 && !ran.contains_all(&["secret-of"]), "{ran:?}");

    let ran = run_with(&["status", "--endpoints", &all], &[("ETCDCTL_USER", "watcher:secret-of-watcher")]);
    assert!(ran.contains_all(&["3 voters"]), "{ran:?}");
    if guards_status(&etcd) {
        let ran = run_with(&["status", "--endpoints", &all], &[("ETCDCTL_USER", "root:wrong")]);
        assert!(
            ran.contains_all(&["Status, MemberList are missing", "check --user and its password"])
                && !ran.contains_all(&["may fail"]),
            "{ran:?}"
        );
        let ran = run_with(&["check", "--expect", "3", "--endpoints", &all], &[("ETCDCTL_USER", "root:wrong")]);
        assert!(ran.code == 1 && ran.contains_all(&["the membership is unknown", "its password"]), "{ran:?}");
        let ran = run(&["status", "--endpoints", &etcd.endpoint(0), "--user", "root", "--password-file", &file]);
        assert!(ran.contains_all(&["missing on cp-b cp-c", "only to the addresses in --endpoints"]), "{ran:?}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn polling_needs_no_gateway_and_skips_health_check_with_v2_api() {
    let Some(etcd) = Etcd::start(&["--enable-grpc-gateway=false", "--enable-v2=true"]) else { return };
    etcd.until(0, &["check", "--expect", "3"], |ran| ran.code == 0);
    let commit = || etcd.raft_status(etcd.leader().0).expect("the server should respond")["commit"].take();
    let before = commit();
    etcd.until(0, &["status"], |ran| ran.contains_all(&["writes idle", "/health is missing", "adds a log entry"]));
    assert_eq!(commit(), before);
}

#[test]
#[ignore = "needs etcd"]
fn http_port_flag_finds_metrics_that_etcd_serves_on_separate_port() {
    let Some(etcd) = Etcd::new() else { return };
    if etcd.version() < vec![3, 5, 8] {
        return println!("this version has no --listen-client-http-urls");
    }
    let etcd = etcd.start_members(&[&format!("--listen-client-http-urls=http://{{host}}:{ADMIN_PORT}")]);
    etcd.until(0, &["status"], |ran| ran.contains_all(&["leads", "/debug/vars is missing", "/metrics is missing"]));
    etcd.until(0, &["status", "--http-port", &ADMIN_PORT.to_string()], |ran| {
        ran.contains_all(&["leads term", "writes idle"]) && !ran.contains_all(&["missing"])
    });
}
