//! Snapshots, and clusters made from them.

use std::path::Path;

use anyhow::{Context, Result};

use super::member::Member;
use super::{Cluster, ClusterOptions};

impl Cluster {
    /// Saves a snapshot of the first running member.
    pub async fn snapshot_save(&self, path: &Path) -> Result<()> {
        let running = self.used_members().find(|&index| self.members[index].running()).context("no member runs")?;
        let path = path.to_str().context("the snapshot's path is not UTF-8")?;
        self.etcdctl_at(running, &["snapshot", "save", path]).await.map(drop)
    }

    /// Starts a new cluster (another cluster id) from a snapshot. Authentication is part of a snapshot:
    /// `options.auth` must say whether it was on.
    pub async fn restore(snapshot: &Path, options: ClusterOptions) -> Result<Cluster> {
        Cluster::retry_start(&options, Some(snapshot)).await
    }

    /// Restores a snapshot with the same addresses and cluster ID, so the revision goes backwards. Restarts all
    /// members.
    pub async fn restore_in_place(&self, snapshot: &Path) -> Result<()> {
        self.restore_in_place_with(snapshot, &[]).await
    }

    /// Like [`Cluster::restore_in_place`], with extra flags for `etcdutl snapshot restore`, such as `--bump-revision`.
    pub async fn restore_in_place_with(&self, snapshot: &Path, flags: &[&str]) -> Result<()> {
        self.kill_all()?;
        for member in &self.members {
            std::fs::remove_dir_all(member.data_dir(&self.setup)).context("remove a member's data")?;
        }
        self.restore_data(snapshot, flags).await?;
        // Discard the client's auth token. etcd blocks a request with an old token until the Raft log reaches the
        // token's index, which may never happen after a restore.
        self.reset_client();
        self.start_members().await.context("start the restored members")
    }

    /// Restores a different snapshot on each member, so that they silently diverge. The snapshots should be similar,
    /// because a member exits if it cannot apply a change.
    pub async fn restore_diverged(&self, snapshots: &[&Path]) -> Result<()> {
        self.kill_all()?;
        for (member, snapshot) in self.members.iter().zip(snapshots) {
            std::fs::remove_dir_all(member.data_dir(&self.setup)).context("remove a member's data")?;
            self.restore_member(member, snapshot, &[]).await?;
        }
        self.reset_client();
        self.start_members().await.context("start the restored members")
    }

    pub(super) async fn restore_data(&self, snapshot: &Path, flags: &[&str]) -> Result<()> {
        for member in &self.members {
            self.restore_member(member, snapshot, flags).await?;
        }
        Ok(())
    }

    async fn restore_member(&self, member: &Member, snapshot: &Path, flags: &[&str]) -> Result<()> {
        let mut args = vec![
            "snapshot".to_owned(),
            "restore".to_owned(),
            snapshot.display().to_string(),
            format!("--name={}", member.name),
            format!("--data-dir={}", member.data_dir(&self.setup).display()),
            format!("--initial-cluster={}", self.setup.initial_cluster),
            format!("--initial-cluster-token={}", self.setup.token),
            format!("--initial-advertise-peer-urls={}", member.peer_url(self.setup.peer_scheme())),
        ];
        args.extend(flags.iter().map(|&flag| flag.to_owned()));
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        self.etcdutl(&args).await.context("restore a member's data").map(drop)
    }
}
