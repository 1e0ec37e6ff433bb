//! Incidents and healthy clusters that a seed chooses. See `tests/deployment-table.md`.

mod case;
#[cfg(target_os = "linux")]
mod live;
mod recorded;
mod score;
