//! A seeded loop on a real control plane: install an application, make a mistake, and run only the printed commands.
//! Afterwards every kind must list, the claim must be bound to its disk, and `helm upgrade` must work.

mod application;
mod edits;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Output, run_command};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::{ControlPlane, PlaneOptions};
use etcd_sync_harness::link::Link;
use etcd_sync_harness::soak;
use serde_json::json;

use self::application::Application;

#[derive(Clone, Copy, Debug)]
enum Mistake {
    Uninstall,
    UninstallKeepingHistory,
    /// The claim is in use, so the namespace takes longer to terminate than the pause between two bursts.
    DeleteBusyNamespace,
    /// One `kubectl delete` of a retained volume, its claim and their namespace.
    DeleteManifest,
    DeleteClaimInUse,
    /// The Secret is deleted, and a tool generates another one.
    RegenerateSecret,
    Edit,
}

const MISTAKES: [Mistake; 7] = [
    Mistake::Uninstall,
    Mistake::UninstallKeepingHistory,
    Mistake::DeleteBusyNamespace,
    Mistake::DeleteManifest,
    Mistake::DeleteClaimInUse,
    Mistake::RegenerateSecret,
    Mistake::Edit,
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn printed_commands_undo_random_mistakes_and_leave_a_working_application() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let plane = ControlPlane::start("primary", &link.primary, PlaneOptions::default()).await?;
    // A live Secret shows that the API server can read unencrypted ones.
    plane.kubectl(&["create", "secret", "generic", "other", "--namespace=default"]).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let mut random = Random::new(soak::seed()?);
    let mut remaining = MISTAKES.repeat(soak::rounds(1, 5));
    while !remaining.is_empty() {
        let mistake = remaining.swap_remove(random.range(0..remaining.len()));
        println!("{mistake:?}");
        let application = Application::install(&plane, format!("shop-{}", remaining.len())).await?;
        let before = application.identities().await?;
        let operator = Operator { link: &link, application: &application, before: link.primary.revision().await? };
        let round = async {
            operator.make_and_undo(mistake).await?;
            application.verify(&before).await
        };
        Box::pin(round).await.with_context(|| format!("{mistake:?}\n{}", daemon.tail()))?;
    }
    Ok(())
}

struct Operator<'a> {
    link: &'a Link,
    application: &'a Application<'a>,
    /// The primary's revision before the mistake.
    before: i64,
}

impl Operator<'_> {
    async fn make_and_undo(&self, mistake: Mistake) -> Result<()> {
        let application = self.application;
        let name = &application.name;
        match mistake {
            Mistake::Uninstall => application.shell(&format!("helm uninstall {name} -n {name}")).await?,
            Mistake::UninstallKeepingHistory => {
                application.shell(&format!("helm uninstall {name} -n {name} --keep-history")).await?
            }
            Mistake::DeleteManifest => {
                let retain = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}});
                application.api().patch(&application.volume(), &retain).await?;
                application.shell(&format!("kubectl delete pv/{name} pvc/app ns/{name} -n {name}")).await?
            }
            Mistake::DeleteBusyNamespace => {
                self.delete_in_use(&format!("/api/v1/namespaces/{name}"), Duration::from_secs(11)).await?
            }
            Mistake::DeleteClaimInUse => self.delete_in_use(&application.claim(), Duration::ZERO).await?,
            Mistake::RegenerateSecret => return self.regenerate_secret().await,
            Mistake::Edit => return edits::make_and_revert(self).await,
        };
        let output = self.run_printed().await?;
        ensure!(output.code == Some(0) && output.contains_text("admission"), "{output:?}");
        ensure!(!output.contains_text("volumes are gone"), "{output:?}");
        Ok(())
    }

    /// Deletes an object while a finalizer holds the claim, as a running pod would, and follows the advice.
    async fn delete_in_use(&self, path: &str, delay: Duration) -> Result<String> {
        let api = self.application.api();
        let claim = self.application.claim();
        api.patch(&claim, &json!({"metadata": {"finalizers": ["example.com/in-use"]}})).await?;
        api.delete(path).await?;
        await_true("the claim is terminating", WAIT_TIMEOUT, || async {
            Ok(api.need(&claim).await?["metadata"]["deletionTimestamp"].is_string())
        })
        .await?;
        let printed = self.follow(&self.run_printed().await?).await?;
        ensure!(api.need(&self.application.volume()).await?["spec"]["persistentVolumeReclaimPolicy"] == "Retain");
        tokio::time::sleep(delay).await;
        api.patch(&claim, &json!({"metadata": {"finalizers": null}})).await?;
        await_true("the object is gone", WAIT_TIMEOUT, || async { Ok(api.get(path).await?.is_none()) }).await?;
        Ok(printed)
    }

    async fn regenerate_secret(&self) -> Result<()> {
        let name = &self.application.name;
        let script = format!("kubectl -n {name} delete secret app && kubectl -n {name} create secret generic app");
        self.application.shell(&script).await?;
        let to = format!("--to=revision:{}", self.before);
        self.follow(&self.restore(&[&to, "--kind=secret"]).await?).await?;
        let output = self.restore(&[&to, "--kind=secret"]).await?;
        ensure!(output.code == Some(0), "{output:?}");
        Ok(())
    }

    /// Runs the kubectl command that an incomplete restore has printed.
    async fn follow(&self, output: &Output) -> Result<String> {
        let command = output.stdout.lines().map(str::trim).find(|line| line.starts_with("kubectl "));
        self.application.shell(command.filter(|_| output.code == Some(1)).with_context(|| format!("{output:?}"))?).await
    }

    /// Runs the one command that `rewind list` prints.
    async fn run_printed(&self) -> Result<Output> {
        let listed = self.rewind("list", &[&format!("--since=revision:{}", self.before)]).await?;
        let commands = listed.stdout.lines().filter_map(|line| line.trim().strip_prefix("etcd-sync rewind restore "));
        let [command] = commands.collect::<Vec<_>>()[..] else { anyhow::bail!("not exactly one command: {listed:?}") };
        self.restore(&command.split(' ').collect::<Vec<_>>()).await
    }

    async fn restore(&self, flags: &[&str]) -> Result<Output> {
        let folder = tempfile::tempdir()?;
        let backup = format!("--backup={}/replaced.jsonl", folder.path().display());
        self.rewind("restore", &[flags, &["--yes", "--credentials=restore", &backup]].concat()).await
    }

    async fn rewind(&self, command: &str, flags: &[&str]) -> Result<Output> {
        self.link.await_checkpoint_reaches(self.link.primary.revision().await?, WAIT_TIMEOUT).await?;
        let output =
            run_command(&[vec!["rewind".to_owned(), command.to_owned()], self.link.flags(flags)].concat()).await?;
        // The output of a failed test therefore has the whole story.
        println!("{}{}", output.stdout, output.stderr);
        Ok(output)
    }
}
