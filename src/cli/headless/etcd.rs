//! Operations on etcd from the command line: `ctl`, `snapshot save` and `upgrade-check`. Each
//! prints its plan, checks what the user has allowed, and then prints the result of each step.

use std::io::Write;

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;

use super::snapshot::{SnapshotArguments, SnapshotCommand};
use super::spool::Spool;
use super::{AFTER_SIGNAL, Endpoints, Headless, Output, OutputArguments, end_of_signals};
use crate::cli::contexts::TargetError;
use crate::cli::errors::{NotAllowed, NotReached, with_causes};
use crate::cli::target::{ClusterTarget, TokenChoice};
use crate::cli::{Exit, engine_args};
use crate::engine::etcd::operate::{EtcdError, EtcdOperation, EtcdOperator, EtcdPlan, StepResult};
use crate::engine::kind::EngineKind;
use crate::model::Access;
use crate::model::grammar::{Grammar, GrammarError};
use crate::server::control::tokens::is_valid_name;
use crate::transport::address::{self, Purpose};
use crate::util::text::{nearest, sanitize_str};

pub const UPGRADE_EXAMPLE: &str = "Examples:
  raft-tui upgrade-check --endpoints etcd://10.0.0.1:2379 --dry-run
  raft-tui upgrade-check --preset kubeadm --access operator --arm 'before 3.6'

Exit codes: 0 the stored membership is correct; 1 it is not; 77 not allowed.";

const USAGE: &str = "on etcd, write `transfer NAME`, `step-down`, `member add NAME PEER-URL`, `member promote NAME`, \
                     `member remove NAME`, `member replace OLD NAME PEER-URL`, `defrag` or `reclaim`";

const WRONG_MEMBERS: &str =
    "Do not upgrade to 3.6 yet: it would load these members. Upgrade to the latest 3.5, and check again.";

/// The flags of a subcommand that downloads etcd's data.
#[derive(Clone, Debug, Default, Args)]
pub struct PlanArguments {
    /// etcd: confirm the operation, with a reason to print in the plan
    #[arg(long, value_name = "REASON")]
    pub arm: Option<String>,

    /// etcd: print the plan without running it
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Clone, Debug, Args)]
pub struct UpgradeCheckArguments {
    #[command(flatten)]
    pub plan: PlanArguments,
    #[command(flatten)]
    pub output: OutputArguments,
    #[command(flatten)]
    pub endpoints: Endpoints,
}

pub(super) struct EtcdRequest {
    operation: EtcdOperation,
    plan: PlanArguments,
    output: Output,
    yes: bool,
    confirm: Option<String>,
}

#[derive(Serialize)]
struct Document<'a> {
    version: u32,
    ok: bool,
    dry_run: bool,
    reason: Option<&'a str>,
    #[serde(flatten)]
    plan: &'a EtcdPlan,
    results: &'a [StepResult],
}

/// `None` for an operation that has no plan, such as `status`.
fn parse(line: &str) -> Result<Option<EtcdOperation>, GrammarError> {
    let wrong = |sentence: &str| GrammarError { sentence: sentence.to_owned(), at: 0 };
    let new_member = |name: &str, url: &str| {
        let url = url.trim_end_matches('/');
        let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        let is_valid =
            is_valid_name(name) && address.is_some_and(|address| address::check(address, Purpose::Advertise).is_ok());
        is_valid
            .then(|| (name.to_owned(), url.to_owned()))
            .ok_or_else(|| wrong("a new member needs a name and its peer URL, as in `cp-4 https://10.0.0.4:2380`"))
    };
    Ok(Some(match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["transfer", name] => EtcdOperation::Transfer(Some(name.into())),
        ["step-down"] => EtcdOperation::Transfer(None),
        ["member", "add", name, url] | ["member", "add", name, url, "learner"] => {
            new_member(name, url).map(|(name, peer_url)| EtcdOperation::Add { name, peer_url })?
        }
        ["member", "promote", name] => EtcdOperation::Promote(name.into()),
        ["member", "remove", name] => EtcdOperation::Remove(name.into()),
        ["member", "replace", old, name, url] => {
            new_member(name, url).map(|(name, peer_url)| EtcdOperation::Replace { old: old.into(), name, peer_url })?
        }
        ["defrag"] => EtcdOperation::Defragment,
        ["reclaim"] => EtcdOperation::Reclaim,
        ["transfer" | "step-down" | "member" | "defrag" | "reclaim", ..] => return Err(wrong(USAGE)),
        [word] if Grammar::default().parse(word).is_err() && nearest(word, &["defrag", "reclaim"]).is_some() => {
            return Err(wrong(USAGE));
        }
        _ => return Ok(None),
    }))
}

fn print(plan: &EtcdPlan, reason: Option<&str>, out: &mut dyn Write) -> std::io::Result<()> {
    let reason = reason.map(|reason| format!(" ({})", sanitize_str(reason))).unwrap_or_default();
    writeln!(out, "Plan for {}{reason}:{}", plan.cluster, if plan.steps.is_empty() { " nothing to do" } else { "" })?;
    for (number, step) in (1..).zip(&plan.steps) {
        writeln!(out, "  {number}. {}\n     {}", step.text, step.etcdctl)?;
    }
    writeln!(out, "Before: {}\nAfter:  {}", plan.before, plan.after)?;
    plan.notes.iter().map(String::as_str).chain(plan.risk).try_for_each(|note| writeln!(out, "Note: {note}"))?;
    out.flush()
}

fn with_exit_code(error: EtcdError) -> anyhow::Error {
    match error {
        EtcdError::Unreachable(why) => NotReached(why).into(),
        other => other.into(),
    }
}

impl EtcdRequest {
    /// The operation on etcd that a subcommand asks for, if it does.
    pub(super) fn of(command: &Headless) -> anyhow::Result<Option<Self>> {
        let is_etcd = || command.endpoints().0.find().is_ok_and(|found| found.engine() == Some(EngineKind::Etcd));
        let new = |operation, plan: &PlanArguments, output: OutputArguments| Self {
            operation,
            plan: plan.clone(),
            output: output.output,
            yes: false,
            confirm: None,
        };
        Ok(match command {
            Headless::UpgradeCheck(it) => Some(new(EtcdOperation::UpgradeCheck, &it.plan, it.output)),
            Headless::Snapshot(SnapshotArguments { what: SnapshotCommand::Save(it) })
                if is_etcd() || it.plan.dry_run =>
            {
                anyhow::ensure!(
                    it.via.is_none(),
                    TargetError::Setting("--via is not supported on etcd, where a healthy follower is chosen".into())
                );
                Some(new(
                    EtcdOperation::SaveSnapshot { file: it.file.clone(), replaces: it.force },
                    &it.plan,
                    it.output,
                ))
            }
            Headless::Ctl(it) if is_etcd() => parse(&it.operation.join(" "))?.map(|operation| {
                let plan = PlanArguments { arm: it.arm.clone(), dry_run: it.dry_run };
                Self { yes: it.yes, confirm: it.confirm.clone(), ..new(operation, &plan, it.output) }
            }),
            _ => None,
        })
    }

    /// Names all missing flags at once.
    fn check_allowed(&self, plan: &EtcdPlan, found: &ClusterTarget) -> Result<(), NotAllowed> {
        let only_reads = matches!(self.operation, EtcdOperation::SaveSnapshot { .. } | EtcdOperation::UpgradeCheck);
        let needs_name = self.operation == EtcdOperation::Reclaim || found.cluster.production && !only_reads;
        let confirm = format!("--confirm {}", plan.cluster);
        let flags = [
            ("--access operator", found.engine_access(TokenChoice::For(Access::Operator)).is_ok()),
            ("--arm REASON", self.plan.arm.is_some()),
            ("--yes", self.yes || plan.risk.is_none()),
            (&confirm, !needs_name || self.confirm.as_ref() == Some(&plan.cluster)),
        ];
        let missing: Vec<_> = flags.into_iter().filter(|(_, is_given)| !is_given).map(|(flag, _)| flag).collect();
        if missing.is_empty() {
            Ok(())
        } else {
            Err(NotAllowed(format!("nothing was done: add {} to run this plan", missing.join(" "))))
        }
    }

    pub(super) fn run(mut self, endpoints: &Endpoints, out: &mut dyn Write) -> anyhow::Result<Exit> {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting the runtime")?;
        let mut spool = None;
        if let (EtcdOperation::SaveSnapshot { file, .. }, false) = (&mut self.operation, self.plan.dry_run) {
            *file = spool.insert(Spool::new(file)?).file();
        }
        let exit = runtime.block_on(self.operate(endpoints, out))?;
        spool.map_or(Ok(()), |spool| spool.drain()).map(|()| exit)
    }

    async fn operate(&self, endpoints: &Endpoints, out: &mut dyn Write) -> anyhow::Result<Exit> {
        let found = endpoints.find()?;
        let not_etcd =
            || TargetError::Setting("this command requires etcd: start the address with etcd:// or etcd+tls://".into());
        let (scheme, addresses) = engine_args::parse_endpoints(&found.cluster.endpoints)?
            .filter(|(scheme, _)| scheme.engine == EngineKind::Etcd)
            .ok_or_else(not_etcd)?;
        let options = engine_args::options(&found.cluster, scheme, addresses)?;
        let (mut operator, mut plan) = EtcdOperator::plan(options, &self.operation).await.map_err(with_exit_code)?;
        plan.notes.extend(found.cluster.production.then(|| "this cluster is in production".to_owned()));
        let (is_text, dry_run, reason) = (self.output == Output::Table, self.plan.dry_run, self.plan.arm.as_deref());
        if is_text {
            print(&plan, reason, out)?;
        }
        if !dry_run {
            self.check_allowed(&plan, &found)?;
        }
        let (end, mut results, mut failure) = (end_of_signals(AFTER_SIGNAL, Exit::Failed)?, Vec::new(), None);
        for (number, step) in (1..).zip(&plan.steps).filter(|_| !dry_run) {
            let result = tokio::select! {
                result = operator.run(step) => result,
                () = end.came() => Err(EtcdError::Failed("interrupted; the step may still take effect".into())),
            };
            match result
                .map_err(with_exit_code)
                .with_context(|| format!("stopped at step {number} of {}", plan.steps.len()))
            {
                Ok(result) => {
                    is_text.then(|| writeln!(out, "{number}/{} {}", plan.steps.len(), result.text)).transpose()?;
                    results.push(result);
                }
                Err(error) => {
                    results.push(StepResult::new(false, with_causes(&error)));
                    failure = Some(error);
                    break;
                }
            }
        }
        let document = Document {
            version: 1,
            ok: results.iter().all(|it| it.ok),
            dry_run,
            reason,
            plan: &plan,
            results: &results,
        };
        match self.output {
            Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&document)?)?,
            Output::Jsonl => writeln!(out, "{}", serde_json::to_string(&document)?)?,
            Output::Table if !document.ok && failure.is_none() => writeln!(out, "{WRONG_MEMBERS}")?,
            Output::Table => {}
        }
        failure.map_or(Ok(if document.ok { Exit::Fine } else { Exit::Failed }), Err)
    }
}
