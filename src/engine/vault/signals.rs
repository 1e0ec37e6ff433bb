//! Vault's table of signals.  By default, only the active member serves its telemetry.

use std::time::Duration;

use hyper::Method;

use crate::engine::polled::pulse::IdleCall;
use crate::engine::signals::{DISK_STALLS, IDLE_CALL, SLOW_DISK, STALL};
use crate::engine::telemetry::Endpoint;
use crate::engine::telemetry::signals::{APPENDS, FIGURES, LATEST_STALLS, OVERLOADED, RESOURCES, SYMPTOMS, metric};
use crate::model::signal::{Aggregation, Corroboration, Fault, Form, MS, Signal, SignalTable};
use crate::model::{Cause, steps};

/// Rate limits do not apply to this path. The other calls to Vault are small, so this one is made
/// rarely and without a body. It reads the cluster's name from storage, but does not wait for commits.
/// It asks for a status that a proxy passes on, as [`super::member::HEALTH`] does.
pub(super) const PULSE: IdleCall = IdleCall {
    method: Method::HEAD,
    path: "/v1/sys/health?standbyok=true&perfstandbyok=true&uninitcode=299&sealedcode=299&drsecondarycode=299\
        &removedcode=299&haunhealthycode=299",
    interval: Duration::from_secs(2),
};

pub(super) static TELEMETRY: Endpoint = Endpoint {
    path: "/v1/sys/metrics",
    table: &TABLE,
    needs: "it needs a token that can read sys/metrics",
    skipped_periods: 5,
};

const AUDIT: Fault = Fault {
    cause: Cause::FailedRequests,
    step: "Vault serves no request that its audit devices cannot log, so {logs}",
};
const SERVER_ERRORS: Fault = Fault { cause: Cause::FailedRequests, step: steps::LOGS };
const RATE_LIMIT: Fault = Fault {
    cause: Cause::Throttled,
    step: "find the clients that exceed a quota in `{client} list sys/quotas/rate-limit`, or raise it",
};
const LEASE_LIMIT: Fault = Fault {
    cause: Cause::Throttled,
    step: "find the clients that exceed a quota in `{client} list sys/quotas/lease-count`, or raise it",
};
const LEASES: Fault = Fault {
    cause: Cause::Backlog,
    step: "find the clients that log in or request secrets in a loop, and shorten their TTLs or give them batch tokens",
};
const IRREVOCABLE: Fault = Fault {
    cause: Cause::Backlog,
    step: "list them with `{client} read sys/leases type=irrevocable`, repair their backend, and revoke them again",
};

const ROWS: &[Signal] = &[
    // A standby's disk shows in how long the leader waits for it, if its heartbeats are prompt.
    Signal::new(APPENDS, Form::Level(3), 150.0 * MS, SLOW_DISK, "it takes {} to store new entries")
        .times_peers(4.0)
        .with(Corroboration::Excluding(0)),
    Signal::new(
        APPENDS.taking(Aggregation::Above(STALL)),
        Form::Total,
        2.0,
        DISK_STALLS,
        "storing entries took over a second in {} period{s} of ten seconds",
    )
    .times_peers(4.0)
    .with(Corroboration::Excluding(0)),
    Signal::new(
        metric("core.handle_request", Aggregation::Count),
        Form::Rate,
        200.0,
        OVERLOADED,
        "it serves requests at {}",
    )
    .with(Corroboration::WithDelay),
    Signal::new(
        metric("audit.log_request_failure", Aggregation::Sum),
        Form::Rate,
        0.1,
        AUDIT,
        "audit entries fail, at {}",
    ),
    // Vault also answers some mistakes of clients with this status, so a few of them prove nothing.
    Signal::new(
        metric("core.response_status_code", Aggregation::Sum).only(&[("code", &["500"])]).share(),
        Form::Level(100),
        0.5,
        SERVER_ERRORS,
        "{} of its requests end with an internal error",
    ),
    Signal::new(
        metric("quota.rate_limit.violation", Aggregation::Sum),
        Form::Rate,
        1.0,
        RATE_LIMIT,
        "a rate limit rejects requests, at {}",
    ),
    Signal::new(
        metric("quota.lease_count.violation", Aggregation::Sum),
        Form::Rate,
        1.0,
        LEASE_LIMIT,
        "a limit on leases rejects requests, at {}",
    ),
    // Vault itself logs a warning from this number on.
    Signal::new(
        metric("expire.num_leases", Aggregation::Gauge),
        Form::Level(1),
        256_000.0,
        LEASES,
        "it holds {} leases",
    ),
    Signal::new(
        metric("expire.num_irrevocable_leases", Aggregation::Gauge),
        Form::Level(1),
        100.0,
        IRREVOCABLE,
        "{} leases cannot be revoked",
    ),
];

pub(super) static TABLE: SignalTable = SignalTable {
    rows: &[IDLE_CALL, RESOURCES, ROWS, SYMPTOMS],
    figures: FIGURES,
    blind_spots: &["free disk space", LATEST_STALLS, "restarts of standbys between two runs"],
    keeps_history: false,
};
