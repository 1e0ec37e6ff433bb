//! Tests that need a build of an earlier release.

mod rolling_upgrade;
