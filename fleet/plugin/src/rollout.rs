//! Shows, pauses and resumes the staged rollout of a Subscription.

use std::ffi::OsString;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::{ArgAction, Parser, Subcommand};
use common_runtime::flags::duration;
use common_runtime::{clock, stdout};
use common_text::escape;
use common_text::names::is_dns_subdomain;
use etcd_sync_fleet_core::distribution::model::{RolloutPhase, RolloutStatus};
use etcd_sync_fleet_core::distribution::names::{
    PAUSE_ANNOTATION, REFRESH_ANNOTATION, RETRY_ANNOTATION, SKIP_ANNOTATION, requested_refresh,
};
use etcd_sync_fleet_core::distribution::planner::Subscription;
use tokio::time::sleep;

use crate::cli::Cli;
use crate::kubectl;

const RESOURCE: &str = "subscriptions.apps.clusternet.io";
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for the hub's answer with `--watch=false`.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which a final phase must last if the hub cannot be asked for a refresh.
const CONFIRMATION_TIME: Duration = Duration::from_secs(3);

/// Show, pause or resume the staged rollout of a Subscription
#[derive(Parser)]
#[command(name = "kubectl clusternet rollout", bin_name = "kubectl clusternet rollout", no_binary_name = true)]
struct Args {
    #[command(subcommand)]
    command: Command,
    /// Namespace of the Subscription
    #[arg(short, long, global = true)]
    namespace: Option<String>,
    /// Time limit of each request, as in kubectl
    #[arg(long, global = true, value_name = "DURATION")]
    request_timeout: Option<String>,
}

#[derive(Subcommand)]
enum Command {
    /// Show the progress until the rollout is complete (exit code 0) or has stopped (1)
    Status {
        /// Subscription, as NAME or subs/NAME
        #[arg(value_parser = subscription_name)]
        name: String,
        /// Wait for the end. With --watch=false, print the progress once
        #[arg(short, long, default_value_t = true, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        watch: bool,
        /// Longest time to wait; 0s means no limit
        #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration("0s", "30d"))]
        timeout: Duration,
    },
    /// Start no further clusters
    Pause {
        /// Subscription, as NAME or subs/NAME
        #[arg(value_parser = subscription_name)]
        name: String,
    },
    /// Continue a paused rollout, or give the failed clusters of a stopped one more time
    Resume {
        /// Subscription, as NAME or subs/NAME
        #[arg(value_parser = subscription_name)]
        name: String,
        /// Continue without the clusters that have failed, are silent or have a problem
        #[arg(long)]
        skip: bool,
    },
}

/// One Subscription in the parent.
struct Target<'a> {
    /// kubectl's flags for the connection and the namespace.
    flags: Vec<OsString>,
    name: &'a str,
}

/// The request for a status that is newer than the command. An edit of a feed or an override does not change the
/// Subscription's generation, so the stored status can describe the previous rollout.
#[derive(Clone, Copy, PartialEq)]
enum Refresh {
    NotRequested,
    Requested,
    Answered,
    /// The user may not annotate the Subscription.
    Impossible,
}

/// Runs the command, and returns its exit code.
pub async fn run(cli: &Cli) -> Result<u8> {
    let args = match Args::try_parse_from(&cli.arguments) {
        Ok(args) => args,
        Err(error) => return Ok(error.print().map(|()| u8::from(error.use_stderr()))?),
    };
    let own_flags = [("namespace", &args.namespace), ("request-timeout", &args.request_timeout)];
    let own_flags =
        own_flags.into_iter().filter_map(|(flag, value)| Some(format!("--{flag}={}", value.as_ref()?).into()));
    let (Command::Status { name, .. } | Command::Pause { name } | Command::Resume { name, .. }) = &args.command;
    let target = Target { flags: cli.connection.iter().cloned().chain(own_flags).collect(), name };
    match args.command {
        Command::Status { watch, timeout, .. } => target.show(watch, timeout).await?,
        Command::Pause { .. } => target.pause().await?,
        Command::Resume { skip, .. } => target.resume(skip).await?,
    }
    Ok(0)
}

impl Target<'_> {
    async fn show(&self, watch: bool, timeout: Duration) -> Result<()> {
        let started = Instant::now();
        let mut shown = String::new();
        let mut shown_at = started;
        let mut refresh = Refresh::NotRequested;
        loop {
            let Subscription { metadata, status, .. } = self.read().await?;
            let is_current = status.observed_generation == metadata.generation;
            let mut rollout = status.rollout.filter(|_| is_current);
            let mut is_unconfirmed = false;
            if let Some(ended) = rollout.as_ref().filter(|rollout| outcome(rollout).is_some()) {
                refresh = self.advance_refresh(refresh, ended, &requested_refresh(&metadata.annotations)).await?;
                is_unconfirmed = refresh == Refresh::Requested;
            }
            rollout.take_if(|_| is_unconfirmed);
            let text = match &rollout {
                Some(rollout) => describe(rollout),
                None if is_unconfirmed && started.elapsed() < CONFIRMATION_TIME => String::new(),
                None if is_unconfirmed => "Waiting for the hub to read the latest feeds and overrides\n".to_owned(),
                None if is_current && !status.reason.is_empty() => format!("Blocked: {}\n", escape(&status.reason)),
                None => "Waiting for the hub to report this version of the Subscription\n".to_owned(),
            };
            if text != shown {
                stdout::print(&text);
                shown = text;
                shown_at = Instant::now();
            }
            let is_believed = refresh == Refresh::Answered || !watch || shown_at.elapsed() >= CONFIRMATION_TIME;
            if let Some(result) = rollout.as_ref().and_then(outcome).filter(|_| is_believed) {
                return result;
            }
            if watch {
                ensure!(timeout.is_zero() || started.elapsed() < timeout, "the rollout did not end within --timeout");
            } else if is_unconfirmed {
                ensure!(started.elapsed() < ANSWER_TIMEOUT, "the hub has not confirmed the status; check that it runs");
            } else {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Requests a refresh, or checks for its answer. Another user's later request is as good as this command's.
    async fn advance_refresh(&self, refresh: Refresh, rollout: &RolloutStatus, requested: &str) -> Result<Refresh> {
        match refresh {
            Refresh::Answered | Refresh::Impossible => Ok(refresh),
            Refresh::Requested if !requested.is_empty() => {
                let is_answered = rollout.observed_refresh.as_deref() == Some(requested);
                Ok(if is_answered { Refresh::Answered } else { Refresh::Requested })
            }
            Refresh::Requested | Refresh::NotRequested => self.request_refresh().await,
        }
    }

    async fn request_refresh(&self) -> Result<Refresh> {
        match self.annotate(&[&format!("{REFRESH_ANNOTATION}={}", clock::now_ms())]).await {
            Ok(()) => Ok(Refresh::Requested),
            Err(error) if self.may_annotate().await => Err(error),
            Err(_) => {
                eprintln!(
                    "Warning: this status may be older than the last edit of a feed. To have it confirmed, get the \
                     permission to patch the Subscription."
                );
                Ok(Refresh::Impossible)
            }
        }
    }

    async fn may_annotate(&self) -> bool {
        kubectl::output(&self.flags, &["auth", "can-i", "patch", &format!("{RESOURCE}/{}", self.name)]).await.is_ok()
    }

    async fn pause(&self) -> Result<()> {
        self.read().await?;
        self.annotate(&[&format!("{PAUSE_ANNOTATION}=true")]).await?;
        stdout::print("Pause requested. Clusters that have started will finish.\n");
        Ok(())
    }

    async fn resume(&self, skip: bool) -> Result<()> {
        let Subscription { metadata, status, .. } = self.read().await?;
        let token = status
            .rollout
            .filter(|it| it.phase == RolloutPhase::Stopped || (skip && !it.resume_token.is_empty()))
            .map(|it| it.resume_token);
        if token.is_none() && !metadata.annotations.contains_key(PAUSE_ANNOTATION) {
            stdout::print("The rollout is neither paused nor stopped.\n");
            return Ok(());
        }
        let annotation = if skip { SKIP_ANNOTATION } else { RETRY_ANNOTATION };
        let changes = Vec::from_iter(
            token.map(|token| format!("{annotation}={token}")).into_iter().chain([format!("{PAUSE_ANNOTATION}-")]),
        );
        self.annotate(&Vec::from_iter(changes.iter().map(String::as_str))).await?;
        stdout::print("Resumption requested. `kubectl clusternet rollout status` shows the result.\n");
        Ok(())
    }

    async fn read(&self) -> Result<Subscription> {
        let output = kubectl::output(&self.flags, &["get", RESOURCE, self.name, "--output=json"]).await?;
        let subscription: Subscription = serde_json::from_slice(&output).context("cannot parse the Subscription")?;
        let spec = subscription.spec.as_ref().context("the spec of the Subscription is malformed; correct it")?;
        ensure!(
            spec.rollout.is_some(),
            "the Subscription has no spec.rollout, so all its clusters change at once; see `kubectl get subs`"
        );
        Ok(subscription)
    }

    async fn annotate(&self, changes: &[&str]) -> Result<()> {
        kubectl::output(&self.flags, &[&["annotate", "--overwrite", RESOURCE, self.name], changes].concat())
            .await
            .map(drop)
    }
}

/// The result of `status`, or `None` while the rollout goes on.
fn outcome(rollout: &RolloutStatus) -> Option<Result<()>> {
    match rollout.phase {
        RolloutPhase::Stopped => Some(Err(anyhow!("the rollout has stopped"))),
        _ if rollout.stages.iter().all(|stage| stage.clusters == 0) => Some(Err(anyhow!(
            "the rollout has no cluster; compare spec.subscribers with `kubectl get mcls -A --show-labels`"
        ))),
        RolloutPhase::Complete => Some(Ok(())),
        RolloutPhase::Progressing | RolloutPhase::Paused => None,
    }
}

fn describe(RolloutStatus { phase, message, stages, .. }: &RolloutStatus) -> String {
    let stages = stages.iter().map(|it| format!("  {}: {} of {} updated\n", escape(&it.name), it.updated, it.clusters));
    format!("{phase:?}: {}\n{}", escape(message), String::from_iter(stages))
}

fn subscription_name(text: &str) -> Result<String, &'static str> {
    let name = match text.split_once('/') {
        Some(("sub" | "subs" | "subscription" | "subscriptions" | RESOURCE, name)) => name,
        Some(_) => return Err("expected a Subscription; for a workload in a child, add --cluster-id"),
        None => text,
    };
    is_dns_subdomain(name).then(|| name.to_owned()).ok_or("expected a name that `kubectl get subs` shows")
}
