//! The one seam between a session and the diagnosis.
//!
//! With the feature `console`, a session keeps the history of the cluster, forecasts each fault and
//! evaluates the signals. The library needs none of that, so without the feature the same calls do
//! nothing, and the module `diagnosis` is not compiled.

#[cfg(feature = "console")]
mod full;
#[cfg(not(feature = "console"))]
mod none;
#[cfg(feature = "console")]
mod signals;

#[cfg(feature = "console")]
pub(super) use full::{Analysis, NoService, best_successor, health, is_quiet, why};
#[cfg(not(feature = "console"))]
pub(super) use none::{Analysis, NoService, best_successor, health, is_quiet, why};

use crate::model::ClusterEventKind;
use crate::util::time::ClusterTime;

/// An event that the analysis has inferred, for the hub to number and send.
pub(super) struct Inferred {
    pub(super) at: ClusterTime,
    pub(super) kind: ClusterEventKind,
}
