//! Tests of access control and tokens, and of the documentation that describes them.

use crate::model::grammar::Grammar;
use crate::model::operation::Access;
use crate::model::policy::{self, ARM_MS_MAX, Armed, ChaosFlags, Forbidden};
use crate::model::{Operation, RefusalCode};
use crate::server::control::access;
use crate::server::control::protocol::ControlRequest;
use crate::server::control::tokens::{Claim, Token, Tokens, proof};
use bytes::Bytes;

use crate::support::consoles::{BOTH_KEYS, sample_requests, token, tokens};
use crate::support::mutants;

const ALL: [Access; 3] = [Access::Viewer, Access::Operator, Access::Chaos];

fn armed(access: Access) -> Armed {
    Armed { access, until_ms: 1_000, reason: "why".into() }
}

#[test]
fn higher_access_level_permits_all_requests_of_lower_levels() {
    for request in sample_requests() {
        let may = |access| access::check(&request, access, BOTH_KEYS, Some(&armed(Access::Chaos)), 0).is_ok();
        let allowed: Vec<_> = ALL.into_iter().filter(|access| may(*access)).collect();
        let expected: Vec<_> = ALL.into_iter().filter(|access| *access >= access::required_access(&request)).collect();
        assert_eq!(allowed, expected, "{request:?}");
        assert!(allowed.contains(&Access::Chaos), "{request:?} should be allowed with chaos access");
    }
}

#[test]
fn faults_require_opt_in_by_both_cluster_and_node() {
    mutants::activate_from_env();
    for keys in [(false, false), (true, false), (false, true)] {
        let keys = ChaosFlags { cluster: keys.0, node: keys.1 };
        for request in sample_requests() {
            let result = access::check(&request, Access::Chaos, keys, Some(&armed(Access::Chaos)), 0);
            let expected =
                if access::required_access(&request) == Access::Chaos { Err(Forbidden::ChaosDisabled) } else { Ok(()) };
            assert_eq!(result, expected, "{request:?} with {keys:?}");
        }
    }
}

#[test]
fn destructive_requests_are_allowed_only_while_session_is_unlocked() {
    for request in [
        ControlRequest::Crash,
        ControlRequest::CrashFor { fault: 1, ttl_ms: 1 },
        ControlRequest::FailDisk,
        ControlRequest::FailDiskFor { ttl_ms: 1 },
    ] {
        let check = |armed: Option<&Armed>, now_ms| access::check(&request, Access::Chaos, BOTH_KEYS, armed, now_ms);
        assert!(matches!(check(None, 0), Err(Forbidden::NotArmed { .. })), "{request:?}");
        assert_eq!(check(Some(&armed(Access::Chaos)), 999), Ok(()), "{request:?}");
        assert!(matches!(check(Some(&armed(Access::Chaos)), 1_000), Err(Forbidden::NotArmed { .. })), "{request:?}");
    }
    let crash = access::check(&ControlRequest::Crash, Access::Chaos, BOTH_KEYS, Some(&armed(Access::Operator)), 0);
    assert!(
        matches!(crash, Err(Forbidden::NotArmed { needed: Access::Chaos })),
        "arming for operator access should not allow a crash"
    );
    let submit = ControlRequest::Submit { command: Bytes::new() };
    assert_eq!(access::check(&submit, Access::Operator, BOTH_KEYS, None, 0), Ok(()));
}

#[test]
fn session_unlock_rejects_insufficient_access_and_invalid_duration() {
    let arm = |access, ms, reason: &str, has| policy::arm(access, ms, reason, has, BOTH_KEYS, 5);
    assert_eq!(
        arm(Access::Chaos, 10, " a drill ", Access::Chaos).map(|armed| (armed.until_ms, armed.reason)),
        Ok((15, "a drill".into()))
    );
    assert!(arm(Access::Chaos, 10, "", Access::Operator).is_err());
    assert!(arm(Access::Operator, 10, "", Access::Viewer).is_err());
    assert!(arm(Access::Viewer, 10, "", Access::Viewer).is_err());
    assert!(arm(Access::Operator, 0, "", Access::Operator).is_err());
    assert!(arm(Access::Operator, ARM_MS_MAX, "", Access::Operator).is_ok());
    assert!(arm(Access::Operator, ARM_MS_MAX + 1, "", Access::Operator).is_err());
    assert!(arm(Access::Operator, 10, &"x".repeat(300), Access::Operator).is_err());
}

#[test]
fn authentication_proof_depends_on_token_nonces_session_and_access() {
    let claim = Claim { console_nonce: [1; 32], node_nonce: [2; 32], session: 3, access: Access::Operator };
    let good = proof(&token(2), &claim);
    let name = |claim: &Claim, hmac: &[u8]| tokens().check(claim, hmac).map(|holder| holder.name.clone());
    assert_eq!(name(&claim, &good).as_deref(), Some("otto"));
    for other in [
        Claim { console_nonce: [9; 32], ..claim },
        Claim { node_nonce: [9; 32], ..claim },
        Claim { session: 4, ..claim },
        Claim { access: Access::Viewer, ..claim },
        Claim { access: Access::Chaos, ..claim },
    ] {
        assert_eq!(name(&other, &good), None, "{other:?}");
    }
    for at in 0..good.len() {
        let mut altered = good.clone();
        altered[at] ^= 1;
        assert_eq!(name(&claim, &altered), None);
    }
    for wrong in [&[][..], &good[..31], &[&good[..], &[0]].concat()] {
        assert_eq!(name(&claim, wrong), None);
    }
    assert_eq!(name(&claim, &proof(&token(1), &claim)), None, "a viewer token should not grant operator access");
}

#[test]
fn docs_list_every_refusal_code() {
    let text = include_str!("../../../docs/reference/formats.md");
    let rows = RefusalCode::ALL.map(|code| format!("| `{code}` | {} |\n", code.description()));
    let table = format!("| `code` | meaning |\n| --- | --- |\n{}\n", rows.concat());
    assert!(text.contains(&table), "docs/reference/formats.md should have this table:\n{table}");
}

#[test]
fn docs_list_every_exit_code() {
    let source = include_str!("../../cli/exit.rs");
    let text = include_str!("../../../docs/reference/exit-codes.md");
    let codes =
        source.lines().filter_map(|line| line.trim().split_once(" = ")?.1.strip_suffix(',')?.parse::<u8>().ok());
    // Skip codes 2 to 4. They belong to the `check` command, and are documented in a separate
    // section.
    let missing: Vec<_> =
        codes.filter(|code| !(2..=4).contains(code) && !text.contains(&format!("| {code} | "))).collect();
    assert!(missing.is_empty(), "docs/reference/exit-codes.md lacks the exit codes {missing:?}");
}

#[test]
fn token_file_parses_without_leaking_secrets() {
    let path = std::path::Path::new("tokens");
    let hex = token(7).to_hex();
    let good = format!("# mine\n\n viewer  vera {hex}\nchaos cora.x-1_ {}\n", hex.to_uppercase());
    let read = Tokens::parse(path, &good).unwrap();
    assert_eq!(read.holders().len(), 2);
    assert_eq!(read.for_access(Access::Viewer).map(|holder| holder.name.as_str()), Some("vera"));
    assert_eq!(read.for_access(Access::Operator).map(|holder| holder.name.as_str()), Some("cora.x-1_"));
    for bad in [
        format!("viewer {hex}"),
        format!("boss vera {hex}"),
        format!("{hex} vera viewer"),
        format!("viewer ve/ra {hex}"),
        format!("viewer vera {hex}0"),
        format!("viewer vera g{}", hex.split_at(1).1),
        format!("viewer vera {hex} more"),
        String::new(),
    ] {
        let error = Tokens::parse(path, &bad).expect_err(&bad).to_string();
        assert!(!error.contains("070707"), "{error}");
    }
    assert_ne!(Token::random(), Token::random());
    assert_eq!(
        Token::from_hex(&Token::random().to_hex()).map(|token| format!("{token:?}")),
        Some("Token(secret)".into())
    );
}

/// An example command for each operation in the console's command language.
const EVERY_OPERATION: [&str; 47] = [
    "read key",
    "wait leader",
    "status",
    "why",
    "submit SET key value",
    "load 5/s",
    "transfer n1",
    "step-down",
    "member add n6",
    "crash n1",
    "restart n1",
    "freeze n1",
    "pause n1",
    "thaw n1",
    "unpause n1",
    "snapshot",
    "isolate n1",
    "partition 1,2/3",
    "cut n1",
    "delay n1 5ms",
    "loss n1 5%",
    "duplicate n1 5%",
    "reorder n1 5%",
    "corrupt n1 5%",
    "bandwidth n1 5kB/s",
    "slow-disk n1 5ms",
    "stall-disk n1",
    "fill-disk n1",
    "fail-disk n1",
    "skew-clock n1 2",
    "flip-byte n1 log",
    "heal",
    "stop",
    "resume",
    "pace real",
    "rules paper",
    "disarm",
    "step",
    "rewind 1s",
    "branch",
    "compare main",
    "break term>=2",
    "campaign n1",
    "crash-after n1 1",
    "hold n1",
    "release",
    "quit",
];

#[test]
fn documented_access_table_matches_policy() {
    let grammar = Grammar::default();
    let first = |line: &str| line.split(' ').next().unwrap_or_default().to_owned();
    let listed = |word: &String| word == "arm" || EVERY_OPERATION.iter().any(|line| first(line) == *word);
    let missing: Vec<_> = grammar.help().map(|(usage, _)| first(usage)).filter(|word| !listed(word)).collect();
    assert!(missing.is_empty(), "the list above lacks {missing:?}");

    let of = |line: &str| policy::required_for(&grammar.parse(line).unwrap());
    let mut table = String::from("| access | operations | must be armed |\n| --- | --- | --- |\n");
    for (access, armed) in ALL.into_iter().flat_map(|access| [(access, false), (access, true)]) {
        let allowed = |line: &&&str| (of(line).access, of(line).armed) == (access, armed);
        let words: Vec<_> = EVERY_OPERATION.iter().filter(allowed).map(|line| format!("`{}`", first(line))).collect();
        if !words.is_empty() {
            let row = [access.to_string(), words.join(", "), if armed { "yes" } else { "no" }.to_owned()];
            table = table + "| " + &row.join(" | ") + " |\n";
        }
    }
    assert!(matches!(grammar.parse("arm drill"), Ok(Operation::Arm { .. })));

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/access.md");
    let document = std::fs::read_to_string(path).unwrap();
    let (before, rest) = document.split_once("| access | operations |").unwrap();
    let (_, after) = rest.split_once("\n\n").unwrap();
    let wanted = format!("{before}{table}\n{after}");
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(path, wanted).unwrap();
    } else {
        assert!(document == wanted, "BLESS=1 writes this table to docs/reference/access.md:\n{table}");
    }
}
