//! Compiles and tests the example engine in `toy.rs`, to which the guide in `engine/mod.rs` refers.

mod toy;

use std::sync::Arc;

use super::dial::Dialer;
use super::polled::http::{Interceptor, PendingCall, Reply};
use super::{EngineOptions, attach};
use crate::diagnosis;
use crate::support::wait::until_async;

const MEMBERS: [(&str, &str); 3] =
    [("toy-a", "127.0.0.1:9001"), ("toy-b", "127.0.0.1:9002"), ("toy-c", "127.0.0.1:9003")];

/// Responds like a healthy cluster, without opening any connection.
struct MockServers;

impl Interceptor for MockServers {
    fn intercept<'a>(&'a self, address: &'a str, _: &'a str, _: PendingCall<'a>) -> PendingCall<'a> {
        let (id, _) = MEMBERS.into_iter().find(|member| member.1 == address).expect("only members should be polled");
        let state = serde_json::json!({
            "id": id, "leader": "toy-a", "term": 2, "commit": 7, "last_index": 7, "last_term": 2, "members": MEMBERS,
        });
        Box::pin(std::future::ready(Ok(Reply { body: state.to_string().into(), ..Reply::default() })))
    }
}

#[tokio::test(start_paused = true)]
async fn example_engine_discovers_healthy_cluster_from_one_address() {
    let options = EngineOptions {
        addresses: vec![MEMBERS[1].1.to_owned()],
        interceptor: Some(Arc::new(MockServers)),
        ..EngineOptions::default()
    };
    let (session, _guard) = attach(toy::ENGINE.attach_spec(options)).await.expect("the mock should respond");
    until_async("three healthy members", || {
        let view = session.view.borrow();
        diagnosis::verdict(&view).is_healthy() && diagnosis::count_up(&view) == Some(3)
    })
    .await;
}

#[test]
fn suggested_commands_never_bypass_a_proxy() {
    for engine in super::ENGINES {
        for url in ["socks5://ann:hidden@proxy.test:1080", "http://ann:hidden@proxy.test:3128"] {
            for address in ["10.0.0.1:1", "127.0.0.1:1"] {
                let dialer = Dialer::Proxy(Arc::new(url.parse().unwrap()));
                let options = EngineOptions { addresses: vec![address.into()], dialer, ..EngineOptions::default() };
                let commands: Vec<_> = (engine.advice)(&options).into_iter().filter_map(|it| it.command).collect();
                assert!(!commands.is_empty());
                for command in commands.iter().filter(|command| !command.starts_with("raft-tui ")) {
                    // Go ignores the shared variables for loopback addresses, and for those in `NO_PROXY`.
                    let has_own_variable = engine.proxy.own_variables.iter().any(|name| command.starts_with(name));
                    let has_shared_variable =
                        command.starts_with("NO_PROXY= no_proxy= HTTP") && address != "127.0.0.1:1";
                    let is_routed = (has_own_variable || has_shared_variable) && command.contains("@proxy.test");
                    assert!((is_routed || command.starts_with("# ")) && !command.contains("hidden"), "{command}");
                }
            }
        }
    }
}
