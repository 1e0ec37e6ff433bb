//! Tests the addresses, flags and contexts for external engines such as etcd.

use crate::support::command::{run, run_with};

#[test]
fn invalid_engine_settings_are_rejected_with_hint() {
    let cases: [(&[&str], i32, &str); 10] = [
        (&["--endpoints", "http://127.0.0.1:1"], 64, "use etcd://HOST:PORT or etcd+tls://HOST:PORT"),
        (&["--endpoints", "etcd://127.0.0.1:1,etcd+tls://127.0.0.1:2"], 64, "one scheme"),
        (&["--endpoints", "etcd://root:hunter2@127.0.0.1:1"], 64, "without a user"),
        (&["--endpoints", "etcd://unix:"], 64, "invalid endpoint"),
        (&["--endpoints", "etcd://127.0.0.1:1", "--tls-skip-verify"], 64, "write etcd+tls://"),
        (&["--endpoints", "etcd://127.0.0.1:1", "--tls-ca", "ca"], 64, "write etcd+tls://"),
        (&["--endpoints", "etcd+tls://127.0.0.1:1", "--tls-ca", "ca", "--tls-cert", "c"], 64, "--tls-key"),
        (&["--endpoints", "etcd://127.0.0.1:1", "--user", "root:hunter2"], 64, "--password-file"),
        (&["--endpoints", "etcd://127.0.0.1:1", "--user", "u", "--password-file", "/no/file"], 78, "/no/file"),
        (&["--endpoints", "127.0.0.1:1", "--metrics-port", "2"], 64, "--metrics-port is for etcd"),
    ];
    for (flags, code, words) in cases {
        let ran = run(&[&["status"], flags].concat());
        assert!(
            ran.code == code && ran.contains_all(&[words]) && !ran.contains_all(&["hunter2"]),
            "{flags:?}: {ran:?}"
        );
    }
}

#[test]
fn context_set_saves_engine_flags_and_new_preset_replaces_old_preset() {
    let directory = tempfile::tempdir().expect("the temporary directory should be created");
    let file = directory.path().join("contexts.toml");
    let context = |arguments: &[&str]| {
        run_with(
            &[&["context"], arguments].concat(),
            &[("RAFT_TUI_CONFIG", file.to_str().expect("the path should be UTF-8"))],
        )
    };
    assert_eq!(context(&["set", "k", "--preset", "k3s", "--election-timeout", "5s", "--no-discover"]).code, 0);
    assert_eq!(context(&["set", "k", "--metrics-port", "2381", "--tls-skip-verify"]).code, 0);
    assert!(context(&["show", "k"]).contains_all(&["tls skip verify yes"]));
    let shown = context(&["show", "k"]);
    let settings =
        ["etcd+tls://127.0.0.1:2379", "k3s/server/tls/etcd/client.key", "http port 2382", "metrics port 2381"];
    assert!(
        shown.contains_all(&settings) && shown.contains_all(&["election timeout 5s", "no discover yes"]),
        "{shown:?}"
    );
    assert_eq!(context(&["set", "k", "--preset", "kubeadm"]).code, 0);
    let shown = context(&["show", "k"]);
    assert!(
        shown.contains_all(&["/etc/kubernetes/pki/etcd/healthcheck-client.crt"]) && !shown.contains_all(&["2382"]),
        "{shown:?}"
    );
}

#[test]
#[ignore = "real time"]
fn unsafe_settings_of_other_engines_only_get_a_warning() {
    let token = tempfile::NamedTempFile::new().expect("the file should be created");
    std::fs::write(&token, "secret").expect("the file should be written");
    std::fs::set_permissions(&token, std::os::unix::fs::PermissionsExt::from_mode(0o644)).expect("chmod should work");
    let path = token.path().to_str().expect("the path should be UTF-8");
    for (value, skips) in [("false", true), ("true", false)] {
        let arguments = ["status", "--endpoints", "consul+tls://127.0.0.1:1", "--token-file", path];
        let ran = run_with(&arguments, &[("CONSUL_HTTP_SSL_VERIFY", value)]);
        assert!(ran.contains_all(&["warning", "mode 0644", "refused"]), "{ran:?}");
        assert_eq!(ran.contains_all(&["not verified", "CONSUL_HTTP_SSL_VERIFY"]), skips, "{ran:?}");
    }
}
