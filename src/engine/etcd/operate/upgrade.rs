//! Finds members that would load the wrong roles after an upgrade to etcd 3.6.
//!
//! Up to 3.5, a member loads the membership from its v2 store. From 3.6 on, it loads it from the
//! `members` bucket of its database. Some 3.5 releases did not update that bucket.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;

use serde::Deserialize;

use super::survey::Survey;
use crate::engine::etcd::bolt;
use crate::model::narrate::safe;

/// The lowest etcd patch release from which each upgrade is supported. For example, `("3.5", 32,
/// "3.6")` means that an upgrade to 3.6 needs at least 3.5.32.
const LEAST_PATCH: [(&str, u32, &str); 2] = [("3.5", 32, "3.6"), ("3.6", 11, "3.7")];

#[derive(Deserialize)]
struct StoredMember {
    id: u64,
    #[serde(default, rename = "isLearner")]
    is_learner: bool,
}

pub(super) fn notes(survey: &Survey) -> Vec<String> {
    let too_old = |version: &str| {
        let (minor, patch) = version.rsplit_once('.')?;
        let (_, least, next) = LEAST_PATCH.iter().find(|(known, ..)| *known == minor)?;
        (patch.parse::<u32>().ok()? < *least)
            .then(|| format!("upgrade {} to {minor}.{least} or later before you go to {next}", safe(version)))
    };
    let versions: std::collections::BTreeSet<_> =
        survey.members.iter().filter_map(|it| too_old(&it.status.version)).collect();
    versions.into_iter().chain(["data in the v2 store cannot be checked from outside".into()]).collect()
}

/// Describes how the members stored in a snapshot differ from the current members.
pub(super) fn differences(snapshot: &File, survey: &Survey) -> io::Result<Vec<String>> {
    let parse = |json: &Vec<u8>| serde_json::from_slice(json).map(|it: StoredMember| (it.id, it.is_learner));
    let mut stored: BTreeMap<_, _> = bolt::values(snapshot, "members")?.iter().map(parse).collect::<Result<_, _>>()?;
    let role = |is_learner| if is_learner { "learner" } else { "voter" };
    let mut found = Vec::new();
    for member in &survey.members {
        let name = &member.name;
        let real = role(member.is_learner);
        match stored.remove(&member.id).map(role) {
            None => found.push(format!("the {real} {name} is not stored")),
            Some(stored) if stored != real => found.push(format!("the {real} {name} is stored as a {stored}")),
            Some(_) => {}
        }
    }
    found.extend(stored.keys().map(|id| format!("{id:x} is stored, but is no longer a member")));
    Ok(found)
}
