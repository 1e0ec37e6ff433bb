//! Turns an operation into steps, and checks that each step is safe in the current cluster state.

use std::cmp::Reverse;
use std::path::PathBuf;

use super::survey::{EtcdMajority, Survey, SurveyedMember};
use super::{EtcdError, EtcdOperation};
use crate::engine::etcd::commands::{LONG_TIMEOUT, etcdctl};
use crate::engine::etcd::messages::Member;
use crate::engine::plan::Concern;
use crate::util::text::{shell_path, shell_word};
use crate::util::units::size;
use crate::util::url::Url;

/// The placeholder ID of a member that a plan will add. etcd never assigns this ID.
pub(super) const NEW: u64 = 0;

pub(super) const FULL_LEARNER: &str =
    "etcd cannot defragment a running learner, so promote it, remove it, or stop it and run `etcdutl defrag`";

/// One step of a plan. The `u64` values are member IDs.
#[derive(Clone, Debug)]
pub(super) enum Step {
    MoveLeader(u64),
    AddLearner { name: String, peer_url: String },
    Promote(u64),
    Remove(u64),
    Compact { revision: i64 },
    Defragment(u64),
    ClearAlarms,
    SaveSnapshot { from: u64, file: PathBuf, shown: PathBuf, replaces: bool },
    CheckStoredMembers(u64),
}

#[derive(Clone, Debug)]
pub struct PlannedStep {
    pub text: String,
    /// The `etcdctl` command that has the same effect as this step.
    pub etcdctl: String,
    pub(super) step: Step,
    /// The members to try in turn if the one that the plan chose fails.
    pub(super) fallbacks: Vec<u64>,
}

#[derive(Clone, Debug)]
pub struct EtcdPlan {
    pub cluster: String,
    pub steps: Vec<PlannedStep>,
    pub before: EtcdMajority,
    pub after: EtcdMajority,
    pub notes: Vec<String>,
    pub removed: Option<u64>,
    /// A risk that the user must accept with `--yes`.
    pub risk: Option<&'static str>,
}

fn refuse_if(is_refused: bool, message: impl FnOnce() -> String) -> Result<(), EtcdError> {
    if is_refused { Err(EtcdError::Refused(message())) } else { Ok(()) }
}

/// Returns the voters that could take over the leadership, the best first.
fn successors(survey: &Survey) -> Vec<u64> {
    let followers = survey.members.iter().filter(|member| member.is_healthy_voter() && !survey.is_leader(member));
    let mut ids: Vec<_> = followers.map(|member| member.id).collect();
    ids.sort_by_key(|id| (!survey.verified.contains(id), survey.concern(*id)));
    ids
}

fn healthy_follower(survey: &Survey) -> Result<u64, EtcdError> {
    successors(survey).first().copied().ok_or_else(|| {
        let message = [vec!["no other voter is healthy enough to lead".to_owned()], survey.problems()].concat();
        EtcdError::Refused(message.join("; "))
    })
}

/// Returns the members from which a snapshot can be taken, the best first. Any voter will do,
/// because a backup matters most when the majority is lost.
fn snapshot_sources(survey: &Survey) -> Vec<u64> {
    let mut members: Vec<_> = survey.members.iter().filter(|member| can_be_saved(member)).collect();
    members.sort_by_key(|member| {
        // A member that has served a read had every committed entry, so only the others differ in age.
        let age = if member.problem.is_some() { Some(Reverse(member.status.raft_applied_index)) } else { None };
        (age, !survey.verified.contains(&member.id), survey.concern(member.id), survey.is_leader(member))
    });
    members.into_iter().map(|member| member.id).collect()
}

/// Returns the other members that could do a step, unless the user has named its member.
fn fallbacks(operation: &EtcdOperation, step: &Step, survey: &Survey, first_leader: Option<u64>) -> Vec<u64> {
    let (chosen, mut others) = match step {
        Step::SaveSnapshot { from, .. } => (*from, snapshot_sources(survey)),
        Step::MoveLeader(id) if !matches!(operation, EtcdOperation::Transfer(Some(_))) && Some(*id) != first_leader => {
            // The user has not accepted the risk of an impaired leader.
            (*id, successors(survey).into_iter().filter(|other| survey.concern(*other) != Concern::Impaired).collect())
        }
        _ => return Vec::new(),
    };
    others.retain(|id| *id != chosen);
    others
}

fn can_be_saved(member: &SurveyedMember) -> bool {
    member.api.is_some() && !member.is_learner && !member.has_suspect_data()
}

/// Returns the voters to compact and defragment, which normally means all of them. During a NOSPACE
/// alarm, writes have stopped anyway, so maintenance goes ahead without the unreachable voters.
fn maintained(survey: &Survey) -> impl Iterator<Item = &SurveyedMember> {
    survey.voters().filter(|voter| voter.api.is_some() || !survey.has_alarm("NOSPACE"))
}

fn removal(survey: &Survey, name: &str) -> Result<Vec<Step>, EtcdError> {
    let member = survey.named(name)?;
    let successor = survey.is_leader(member).then(|| healthy_follower(survey)).transpose()?;
    Ok(successor.map(Step::MoveLeader).into_iter().chain([Step::Remove(member.id)]).collect())
}

/// Plans to defragment the followers, transfer the leadership, and defragment the former leader.
/// Learners cannot be defragmented. An impaired successor gives the leadership back.
fn defragmentation(survey: &Survey) -> Result<Vec<Step>, EtcdError> {
    let leader = survey.leader()?.id;
    let followers = maintained(survey).filter(|member| member.id != leader);
    let mut steps: Vec<_> = followers.map(|member| Step::Defragment(member.id)).collect();
    let successor = successors(survey).first().copied();
    steps.extend(successor.map(Step::MoveLeader));
    steps.push(Step::Defragment(leader));
    if successor.is_some_and(|id| survey.concern(id) == Concern::Impaired)
        && survey.concern(leader) != Concern::Impaired
    {
        steps.push(Step::MoveLeader(leader));
    }
    Ok(steps)
}

fn steps(operation: &EtcdOperation, survey: &Survey) -> Result<Vec<Step>, EtcdError> {
    let add =
        |name: &String, peer_url: &String| vec![Step::AddLearner { name: name.clone(), peer_url: peer_url.clone() }];
    Ok(match operation {
        EtcdOperation::Transfer(Some(name)) if survey.is_leader(survey.named(name)?) => Vec::new(),
        EtcdOperation::Transfer(Some(name)) => vec![Step::MoveLeader(survey.named(name)?.id)],
        EtcdOperation::Transfer(None) => vec![Step::MoveLeader(healthy_follower(survey)?)],
        EtcdOperation::Add { name, peer_url } => add(name, peer_url),
        EtcdOperation::Promote(name) if !survey.named(name)?.is_learner => Vec::new(),
        EtcdOperation::Promote(name) => vec![Step::Promote(survey.named(name)?.id)],
        EtcdOperation::Remove(name) => removal(survey, name)?,
        // Remove the old member first. It may be down, and etcd refuses to add a member while
        // another is down.
        EtcdOperation::Replace { old, name, peer_url } => [removal(survey, old)?, add(name, peer_url)].concat(),
        EtcdOperation::Defragment => defragmentation(survey)?,
        EtcdOperation::Reclaim => {
            let revision = survey.leader()?.status.header.unwrap_or_default().revision;
            [vec![Step::Compact { revision }], defragmentation(survey)?, vec![Step::ClearAlarms]].concat()
        }
        EtcdOperation::SaveSnapshot { file, shown, overwrite: replaces } => {
            vec![Step::SaveSnapshot {
                from: match snapshot_sources(survey).first() {
                    Some(best) => *best,
                    None => survey.leader()?.id,
                },
                file: file.clone(),
                shown: shown.clone(),
                replaces: *replaces,
            }]
        }
        EtcdOperation::UpgradeCheck => {
            survey.members.iter().filter(|it| !it.is_learner).map(|it| Step::CheckStoredMembers(it.id)).collect()
        }
    })
}

fn notes(operation: &EtcdOperation, survey: &Survey) -> Vec<String> {
    let mut notes = survey.problems();
    for SurveyedMember { name, is_learner, api, .. } in &survey.members {
        notes.push(match operation {
            EtcdOperation::Reclaim if api.is_none() => {
                format!("{name} is left out, and may raise NOSPACE again when it returns")
            }
            EtcdOperation::Reclaim if *is_learner => format!("NOSPACE stays if {name} is full: {FULL_LEARNER}"),
            EtcdOperation::Defragment | EtcdOperation::UpgradeCheck if *is_learner => {
                format!("{name} is left out, because a learner refuses the call")
            }
            _ => continue,
        });
    }
    if let EtcdOperation::Add { peer_url, .. } | EtcdOperation::Replace { peer_url, .. } = operation
        && survey
            .members
            .iter()
            .flat_map(SurveyedMember::peer_urls)
            .all(|url| Url::split(&url).scheme != Url::split(peer_url).scheme)
    {
        notes.push("the new peer URL has another scheme than those of all members; check http and https".to_owned());
    }
    if *operation == EtcdOperation::UpgradeCheck {
        notes.extend(super::upgrade::notes(survey));
    }
    let general = [
        (
            *operation == EtcdOperation::Reclaim && !survey.has_alarm("NOSPACE"),
            "there is no NOSPACE alarm; `defrag` frees unused space and keeps the history",
        ),
        (survey.has_alarm("CORRUPT"), "etcd has raised CORRUPT, so only members with the majority's hash are used"),
        (survey.verified.is_empty(), "the hashes of a majority could not be compared"),
        (survey.leadership.is_none(), "no healthy leader was found, so this member may lack the latest writes"),
    ];
    notes.extend(general.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()));
    notes
}

/// Warns if a removal leaves no majority without the impaired voters.
fn dependence_on_impaired(operation: &EtcdOperation, after: &Survey) -> Option<String> {
    if !matches!(operation, EtcdOperation::Remove(_) | EtcdOperation::Replace { .. }) {
        return None;
    }
    let impaired = after.voters().filter(|it| it.is_healthy_voter() && after.concern(it.id) == Concern::Impaired);
    let names: Vec<_> = impaired.map(|member| member.name.as_str()).collect();
    let majority = after.majority();
    (!names.is_empty() && majority.healthy - names.len() < majority.needed)
        .then(|| format!("afterwards every write depends on {}; see the finding above", names.join(" or ")))
}

impl EtcdPlan {
    pub(super) fn new(operation: &EtcdOperation, survey: &Survey) -> Result<Self, EtcdError> {
        let mut projected = survey.clone();
        let mut planned = Vec::new();
        let mut removed = None;
        for step in steps(operation, survey)? {
            if let Step::Remove(id) = step {
                removed = Some(id);
            }
            let after = step.after(&projected)?;
            let fallbacks = fallbacks(operation, &step, &projected, survey.leadership.map(|(id, _)| id));
            planned.push(PlannedStep { fallbacks, ..step.describe(&projected)? });
            projected = after;
        }
        let before = survey.majority();
        let mut notes = notes(operation, survey);
        notes.extend(dependence_on_impaired(operation, &projected));
        let leads_impaired =
            |survey: &Survey| survey.leadership.is_some_and(|(id, _)| survey.concern(id) == Concern::Impaired);
        let defragments = matches!(operation, EtcdOperation::Defragment | EtcdOperation::Reclaim);
        let risk = match operation {
            EtcdOperation::Remove(_) | EtcdOperation::Replace { .. } => Some("a removed member can never return"),
            EtcdOperation::Transfer(None) if leads_impaired(&projected) => {
                Some("every other voter has a finding, so writes may get slower")
            }
            _ if defragments && before.healthy == before.needed => {
                Some("the cluster has no voter to spare, so writes stop during each defragmentation")
            }
            _ if defragments && before.healthy < before.voters => {
                Some("a voter is absent, and keeps its large database")
            }
            _ => None,
        };
        Ok(Self {
            cluster: survey.cluster_name.clone(),
            steps: planned,
            before,
            after: projected.majority(),
            notes,
            removed,
            risk,
        })
    }
}

impl Step {
    pub(super) const fn only_reads(&self) -> bool {
        matches!(self, Self::SaveSnapshot { .. } | Self::CheckStoredMembers(_))
    }

    /// Returns the same step for another member.
    pub(super) fn with_member(mut self, member: u64) -> Self {
        if let Self::MoveLeader(id) | Self::SaveSnapshot { from: id, .. } = &mut self {
            *id = member;
        }
        self
    }

    /// Returns whether the step depends on `voter`. If that voter has failed since the plan was
    /// made, the step must not run.
    pub(super) const fn relies_on(&self, voter: u64) -> bool {
        match self {
            Self::SaveSnapshot { from, .. } => *from == voter,
            Self::Remove(id) => *id != voter,
            _ => true,
        }
    }

    /// Returns the member to which this step's request is sent.
    pub(super) fn receiver<'a>(&self, survey: &'a Survey) -> Result<&'a SurveyedMember, EtcdError> {
        match self {
            Self::Defragment(id) | Self::SaveSnapshot { from: id, .. } | Self::CheckStoredMembers(id) => {
                survey.member(*id)
            }
            _ => survey.leader(),
        }
    }

    /// Returns the expected cluster state after this step. Fails if the step is unsafe.
    pub(super) fn after(&self, survey: &Survey) -> Result<Survey, EtcdError> {
        let mut projected = survey.clone();
        if let Self::SaveSnapshot { from, file, replaces, .. } = self {
            let source = survey.member(*from)?;
            if !can_be_saved(source) {
                source.require_healthy()?;
            }
            refuse_if(!replaces && file.exists(), || {
                format!("{} exists: choose another name, or add --force", file.display())
            })?;
            return Ok(projected);
        }
        survey.leader()?;
        let all_healthy = || survey.voters().try_for_each(SurveyedMember::require_healthy);
        match self {
            Self::MoveLeader(id) => {
                // A transfer to an unhealthy member would block all writes until etcd aborts it.
                let target = survey.member(*id)?;
                target.require_healthy()?;
                refuse_if(target.is_learner, || format!("{} is a learner: promote it first", target.name))?;
                projected.leadership = survey.leadership.map(|(_, term)| (*id, term + 1));
            }
            Self::AddLearner { name, peer_url } => {
                all_healthy()?;
                for it in &survey.members {
                    refuse_if(it.name == *name || it.listed.peer_urls.contains(peer_url), || {
                        format!("the member {} already has that name or URL", it.name)
                    })?;
                    refuse_if(it.is_learner, || format!("{} is still a learner: promote or remove it first", it.name))?;
                }
                projected.members.push(SurveyedMember::absent(
                    &Member { id: NEW, is_learner: true, ..Member::default() },
                    String::new(),
                ));
            }
            Self::Promote(id) => {
                survey.member(*id)?.require_healthy()?;
                projected.members.iter_mut().for_each(|member| member.is_learner &= member.id != *id);
            }
            Self::Remove(id) => {
                // Never remove a healthy voter while another voter's data may be damaged.
                if survey.member(*id)?.is_healthy_voter() {
                    survey.voters().filter(|it| it.has_suspect_data()).try_for_each(SurveyedMember::require_healthy)?;
                }
                projected.members.retain(|member| member.id != *id);
            }
            Self::Compact { .. } | Self::Defragment(_) | Self::ClearAlarms => {
                maintained(survey).try_for_each(SurveyedMember::require_healthy)?;
                refuse_if(survey.has_alarm("CORRUPT"), || {
                    "etcd has raised CORRUPT: stop the damaged member, run `etcdctl alarm disarm`, then replace it"
                        .into()
                })?;
            }
            Self::SaveSnapshot { .. } | Self::CheckStoredMembers(_) => all_healthy()?,
        }
        let majority = projected.majority();
        refuse_if(majority.healthy < majority.needed, || {
            [vec![format!("this would lose the majority, leaving {majority}")], projected.problems()]
                .concat()
                .join("; ")
        })
        .map(|()| projected)
    }

    fn describe(self, survey: &Survey) -> Result<PlannedStep, EtcdError> {
        let SurveyedMember { name: receiver, status, api, .. } = self.receiver(survey)?;
        let name = |id: &u64| survey.member(*id).map(|member| &member.name);
        let [total, used] = [status.db_size, status.db_size_in_use].map(|bytes| size(bytes.unsigned_abs()));
        let (text, command) = match &self {
            Self::MoveLeader(id) => {
                (format!("move the leadership from {receiver} to {}", name(id)?), format!("move-leader {id:x}"))
            }
            Self::AddLearner { name, peer_url } => (
                format!("add {name} as a learner"),
                format!("member add {} --learner --peer-urls {}", shell_word(name), shell_word(peer_url)),
            ),
            Self::Promote(id) => (format!("make {} a voter", name(id)?), format!("member promote {id:x}")),
            Self::Remove(id) => (format!("remove {}", name(id)?), format!("member remove {id:x}")),
            Self::Compact { revision } => (
                format!("delete the history before revision {revision}"),
                format!("compact --physical {revision} {LONG_TIMEOUT}"),
            ),
            Self::Defragment(_) => (
                format!("defragment {receiver} ({total}, {used} in use), which blocks its clients"),
                format!("defrag {LONG_TIMEOUT}"),
            ),
            Self::ClearAlarms => ("clear the NOSPACE alarms".into(), "alarm disarm".into()),
            Self::SaveSnapshot { shown, .. } => (
                format!("download {total} from {receiver}, and verify the checksum"),
                format!("snapshot save {}", shell_path(shown)),
            ),
            Self::CheckStoredMembers(id) => (
                format!("download {total} from {receiver} to a temporary file, and read its stored members"),
                format!("snapshot save member-{id:x}.db"),
            ),
        };
        let etcdctl =
            api.as_ref().map(|api| etcdctl(&api.member.cluster.options, &shell_word(&api.member.address), &command));
        Ok(PlannedStep { text, etcdctl: etcdctl.unwrap_or(command), step: self, fallbacks: Vec::new() })
    }
}
