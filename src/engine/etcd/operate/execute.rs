//! The calls that carry out one step of a plan.

use std::time::Duration;

use super::plan::{FULL_LEARNER, Step};
use super::survey::Survey;
use super::{EtcdError, StepResult, snapshot, upgrade};
use crate::engine::etcd::api::{Api, STATUS};
use crate::engine::etcd::calls;
use crate::engine::etcd::messages::{
    AlarmRequest, AlarmResponse, CompactionRequest, MemberAddRequest, MemberId, StatusResponse,
};
use crate::engine::etcd::read::ALARMS_MAX;
use crate::engine::polled::limits::check_count;
use crate::model::exchange::RequestError;
use crate::util::durable::{self, NewFile};
use crate::util::text::shell_word;
use crate::util::units::size;

const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for compaction and defragmentation, which are slow on large databases.
const REWRITE_TIMEOUT: Duration = Duration::from_mins(15);

/// The `action` and `alarm` values of an `AlarmRequest` that clears NOSPACE.
const DEACTIVATE: i32 = 2;
const NOSPACE: i32 = 1;

impl Step {
    pub(super) async fn execute(&self, survey: &Survey) -> Result<StepResult, EtcdError> {
        let receiver = self.receiver(survey)?;
        let name = &receiver.name;
        let api = receiver.api.as_ref().ok_or_else(|| EtcdError::Unreachable(format!("{name} is not responding")))?;
        let call_for_member = async |method, id: u64, result| {
            api.call::<()>(method, &MemberId { id }, CALL_TIMEOUT).await?;
            survey.member(id).map(|member| format!("{} {result}", member.name))
        };
        let text = match self {
            Self::MoveLeader(id) => call_for_member("Maintenance/MoveLeader", *id, "leads").await?,
            Self::Promote(id) => call_for_member("Cluster/MemberPromote", *id, "is a voter").await?,
            Self::Remove(id) => call_for_member("Cluster/MemberRemove", *id, "is removed").await?,
            Self::AddLearner { name, peer_url } => add_learner(api, survey, name, peer_url).await?,
            Self::Compact { revision } => compact(survey, *revision).await?,
            Self::Defragment(_) => {
                api.call::<()>("Maintenance/Defragment", &(), REWRITE_TIMEOUT).await?;
                let after: StatusResponse = api.call(STATUS, &(), CALL_TIMEOUT).await?;
                format!(
                    "{name} went from {} to {}",
                    size(receiver.status.db_size.unsigned_abs()),
                    size(after.db_size.unsigned_abs())
                )
            }
            Self::ClearAlarms => clear_alarms(api, survey).await?,
            Self::SaveSnapshot { file, shown, replaces, .. } => {
                let failed = |source| EtcdError::File { context: format!("writing {}", file.display()), source };
                NewFile::remove_abandoned(file);
                let mut new = NewFile::new(file, durable::PRIVATE).map_err(failed)?;
                let bytes = snapshot::download(api, &mut new).await?;
                let contents = snapshot::contents(new.as_file()).map_err(failed)?;
                new.publish(*replaces).map_err(failed)?;
                let text = format!("saved {} to {} ({contents}); its SHA-256 matches", size(bytes), shown.display());
                return Ok(StepResult { ok: true, text, backup: Some(contents) });
            }
            Self::CheckStoredMembers(_) => {
                let failed = |source| EtcdError::File { context: format!("checking the snapshot of {name}"), source };
                // The snapshot contains all data, so use an unnamed file that cannot outlive the
                // process.
                let mut file = tempfile::tempfile_in(durable::temp_dir()).map_err(failed)?;
                snapshot::download(api, &mut file).await?;
                let found = upgrade::differences(&file, survey).map_err(failed)?;
                if !found.is_empty() {
                    return Ok(StepResult::new(false, format!("on {name}, {}", found.join("; "))));
                }
                format!("{name} stores the right members")
            }
        };
        Ok(StepResult::new(true, text))
    }
}

async fn add_learner(api: &Api, survey: &Survey, name: &str, peer_url: &str) -> Result<String, EtcdError> {
    api.call::<()>(
        "Cluster/MemberAdd",
        &MemberAddRequest { peer_urls: vec![peer_url.to_owned()], is_learner: true },
        CALL_TIMEOUT,
    )
    .await?;
    let others =
        survey.members.iter().flat_map(|it| it.peer_urls().into_iter().map(|url| format!("{}={url}", it.name)));
    let all: Vec<_> = others.chain([format!("{name}={peer_url}")]).collect();
    let [name, peer_url, all] = [name, peer_url, &all.join(",")].map(shell_word);
    Ok(format!(
        "{name} is a learner. Start it with an empty data directory, nothing in any --wal-dir, and these flags, then run `member promote {name}`:\n\
         --name {name} --initial-advertise-peer-urls {peer_url} --initial-cluster-state existing --initial-cluster {all}"
    ))
}

/// Compacts the history, and waits until every voter has finished. Defragmentation must not start
/// before then.
///
/// With the `physical` flag, a member replies only after finishing its own compaction, so the
/// request is sent to each voter. Every request after the first fails with "has been compacted",
/// but only once that member has finished.
async fn compact(survey: &Survey, revision: i64) -> Result<String, EtcdError> {
    for api in survey.voters().filter_map(|member| member.api.as_ref()) {
        match api.call::<()>("KV/Compact", &CompactionRequest { revision, physical: true }, REWRITE_TIMEOUT).await {
            Err(error) if !error.message.contains("has been compacted") => return Err(error.into()),
            _ => {}
        }
    }
    Ok(format!("the history before revision {revision} is deleted"))
}

/// Clears the NOSPACE alarms, unless a database is still nearly full. Other alarms are kept.
async fn clear_alarms(api: &Api, survey: &Survey) -> Result<String, EtcdError> {
    let learners = survey.members.iter().filter(|member| member.is_learner);
    for (member, api) in survey.voters().chain(learners).filter_map(|member| Some((member, member.api.as_ref()?))) {
        let bytes = member.status.db_size.unsigned_abs();
        if let Some(quota) = calls::quota(&api.member).await.filter(|quota| bytes >= quota / 100 * 95) {
            let name = &member.name;
            let bytes = size(bytes);
            let quota = size(quota);
            let advice = if member.is_learner {
                FULL_LEARNER
            } else {
                "delete keys (`raft-tui snapshot inspect` shows the largest prefixes in a snapshot) or raise --quota-backend-bytes"
            };
            return Err(EtcdError::Refused(format!(
                "{name} still uses {bytes} of its quota of {quota}: {advice}, then run `reclaim` again"
            )));
        }
    }
    let AlarmResponse { mut alarms } = api.call("Maintenance/Alarm", &AlarmRequest::default(), CALL_TIMEOUT).await?;
    check_count(alarms.len(), ALARMS_MAX, "alarms").map_err(RequestError::from)?;
    alarms.retain(|raised| raised.alarm == NOSPACE);
    for raised in &alarms {
        api.call::<()>(
            "Maintenance/Alarm",
            &AlarmRequest { action: DEACTIVATE, member_id: raised.member_id, alarm: NOSPACE },
            CALL_TIMEOUT,
        )
        .await?;
    }
    Ok(if alarms.is_empty() { "there was no NOSPACE alarm" } else { "NOSPACE is cleared" }.into())
}
