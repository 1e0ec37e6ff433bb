//! Tests that a console believes a node only if its certificate names it.

use std::sync::Arc;
use std::time::Duration;

use crate::model::policy::ChaosFlags;
use crate::raft::NodeId;
use crate::server::control::audit::Audit;
use crate::server::control::client::{Connection, ConnectionSpec, ConnectionState};
use crate::server::control::port::{ControlConfig, ControlServer, EventBus, TlsAcceptor};
use crate::support::authority::Authority;
use crate::support::consoles::{FakeNode, server};
use crate::support::scripted::{spec, wait_for_snapshot};
use crate::support::slow_link::SlowLink;

const ADDRESS: &str = "127.0.0.1:7103";
const EXPIRY: Duration = Duration::from_secs(4_000_000_000);

/// Returns how a console's first attempt ends, if n3 presents the valid certificate of `owner`.
async fn connect_to_n3_with_certificate_of(owner: NodeId) -> ConnectionState {
    let authority = Authority::new(EXPIRY);
    authority.sign(owner, EXPIRY);
    let tls = authority.load(owner);

    let node_tls = Arc::clone(&tls);
    let acceptor: TlsAcceptor = Arc::new(move |wire| {
        let tls = Arc::clone(&node_tls);
        Box::pin(async move { tls.accept_console(wire).await })
    });
    let node = Arc::new(FakeNode::default());
    let config = server(node, ChaosFlags::default(), None, Audit::disabled(), EventBus::default());
    let config = ControlConfig { tls_acceptor: Some(acceptor), ..config };
    let net = SlowLink::new(20_000_000, 1 << 20);
    let _server = ControlServer::start(net.clone(), ADDRESS.into(), config).await.unwrap();

    let connection = Connection::open(ConnectionSpec { net, tls: Some(tls), ..spec(ADDRESS.into()) });
    wait_for_snapshot(&connection, |snapshot| snapshot.connection != ConnectionState::Connecting).await.connection
}

#[tokio::test(start_paused = true)]
async fn node_with_the_certificate_of_another_is_refused() {
    assert_eq!(connect_to_n3_with_certificate_of(NodeId(3)).await, ConnectionState::Live);

    // The name of n30 begins like that of n3.
    for other in [NodeId(2), NodeId(30)] {
        let state = connect_to_n3_with_certificate_of(other).await;
        let ConnectionState::Lost { message, .. } = &state else { panic!("{other}: {state:?}") };
        assert!(message.to_string().contains("claims to be n3"), "{other}: {message}");
    }
}
