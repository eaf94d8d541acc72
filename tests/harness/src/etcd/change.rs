//! Changes to a cluster's membership and configuration.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::member::Member;
use super::{Cluster, START_TIMEOUT};
use crate::certs::Certs;
use crate::compare::await_until;
use crate::exact::WAIT_TIMEOUT;
use crate::ports;
use crate::process::Process;

impl Cluster {
    /// Replaces [`super::ClusterOptions::extra_args`] and restarts all members.
    pub async fn restart_with(&mut self, extra_args: &[&str]) -> Result<()> {
        self.setup.options.extra_args = extra_args.iter().map(|&arg| arg.to_owned()).collect();
        self.restart_all().await
    }

    /// Partitions a member from the other two, by restarting them with a different peer CA. They keep the quorum, and
    /// the member still accepts clients. It rejoins when it is restarted. Requires TLS between the peers.
    pub async fn isolate_member(&mut self, index: usize) -> Result<()> {
        ensure!(self.setup.peer_certs.is_some() && self.members.len() == 3, "it needs three members with TLS");
        let folder = tempfile::tempdir_in(&self.setup.folder).context("make a folder")?.keep();
        self.setup.peer_certs = Some(Certs::create(&folder)?);
        self.reset_client();
        self.restart_members(&[(index + 1) % 3, (index + 2) % 3]).await
    }

    /// Kills all members but the first, and waits until that one has no leader. A read that arrives earlier hangs
    /// until it times out, so the member would look silent.
    pub async fn lose_quorum(&self) -> Result<()> {
        (1..self.members.len()).try_for_each(|index| self.kill_member(index))?;
        await_until("the first member has no leader", WAIT_TIMEOUT, || async {
            Ok((self.metric("etcd_server_has_leader").await? > 0.0).then(|| "it still has one".to_owned()))
        })
        .await
    }

    /// Starts the cluster again without any data, under the same ID.
    pub async fn wipe(&self) -> Result<()> {
        self.kill_all()?;
        for member in &self.members {
            std::fs::remove_dir_all(member.data_dir(&self.setup)).context("remove a member's data")?;
        }
        self.reset_client();
        self.start_members().await
    }

    /// Adds an empty member, as when a single-host kubeadm cluster grows.
    pub async fn add_member(&mut self) -> Result<()> {
        let new = self.join(format!("m{}", self.members.len())).await?;
        self.members.push(new);
        // Election timeouts depend on the number of members.
        self.setup.options.members = self.members.len();
        self.reset_client();
        Ok(())
    }

    /// Adds a member that stays a learner.
    pub async fn add_learner(&mut self) -> Result<()> {
        let (name, scheme) = (format!("m{}", self.members.len()), self.setup.peer_scheme());
        let learner = Member::joining(name, &ports::free(4)?, &self.peers(), scheme);
        let urls = format!("--peer-urls={}", learner.peer_url(scheme));
        self.etcdctl(&["member", "add", &learner.name, &urls, "--learner"]).await?;
        learner.spawn(&self.setup)?;
        self.members.push(learner);
        self.await_learner(self.members.len() - 1).await
    }

    /// Delays each `fdatasync` of a member, until the result is dropped. Requires `no_fsync: false` and strace.
    pub async fn slow_down_disk(&self, index: usize, delay: Duration) -> Result<Process> {
        let id = self.process_id(index)?;
        let mut command = Command::new("strace");
        command.args(["--follow-forks", "--quiet=all", "--output=/dev/null", "--trace=fdatasync"]);
        command.arg(format!("--inject=fdatasync:delay_enter={}", delay.as_micros())).arg(format!("--attach={id}"));
        let strace = Process::spawn("strace", command)?;
        // With several members, a write need not wait for this one.
        if self.members.len() > 1 {
            return Ok(strace);
        }
        await_until("a write is slow", WAIT_TIMEOUT, || async {
            let began = Instant::now();
            self.put("slow-disk", "").await?;
            Ok((began.elapsed() < delay).then(|| format!("it took {:?}", began.elapsed())))
        })
        .await?;
        Ok(strace)
    }

    /// Removes a member, and adds an empty learner at the same addresses, as kubeadm does for a reinstalled node.
    pub async fn replace_with_learner(&mut self, index: usize) -> Result<()> {
        let id = self.member_id(index).await?;
        self.avoid_member(Some(index));
        self.kill_member(index)?;
        self.put("elected", "").await?;
        self.etcdctl(&["member", "remove", &id]).await?;
        let member = &self.members[index];
        std::fs::remove_dir_all(member.data_dir(&self.setup)).context("remove a member's data")?;
        let urls = format!("--peer-urls={}", member.peer_url(self.setup.peer_scheme()));
        self.etcdctl(&["member", "add", &member.name, &urls, "--learner"]).await?;
        self.members[index].cluster_to_join = Some(self.peers());
        let spawned = self.members[index].spawn(&self.setup);
        // Later starts have the member's data, or begin a new cluster.
        self.members[index].cluster_to_join = None;
        spawned?;
        self.await_learner(index).await
    }

    /// Makes a learner a voting member, once it has caught up.
    pub async fn promote_learner(&self, index: usize) -> Result<()> {
        let id = self.member_id(index).await?;
        await_until("the learner is promoted", WAIT_TIMEOUT, || async {
            Ok(self.etcdctl(&["member", "promote", &id]).await.err().map(|error| error.to_string()))
        })
        .await?;
        self.members[index].await_health(&self.setup, START_TIMEOUT).await
    }

    /// Waits for a learner's status, because it never reports itself healthy.
    async fn await_learner(&self, index: usize) -> Result<()> {
        await_until("the learner answers", WAIT_TIMEOUT, || async {
            Ok(self.etcdctl_at(index, &["endpoint", "status"]).await.err().map(|error| error.to_string()))
        })
        .await
    }

    async fn member_id(&self, index: usize) -> Result<String> {
        let list = self.etcdctl(&["member", "list"]).await?;
        let peer_url = self.members[index].peer_url(self.setup.peer_scheme());
        // The columns are: ID, status, name, peer URLs, client URLs, is learner.
        let line = list.lines().find(|line| line.split(", ").nth(3) == Some(&peer_url));
        Ok(line.context("the member is not listed")?.split(", ").next().unwrap_or_default().to_owned())
    }

    /// The value of `--initial-cluster` for the present members.
    fn peers(&self) -> String {
        let peers =
            self.members.iter().map(|member| format!("{}={}", member.name, member.peer_url(self.setup.peer_scheme())));
        peers.collect::<Vec<_>>().join(",")
    }

    async fn join(&self, name: String) -> Result<Member> {
        let scheme = self.setup.peer_scheme();
        let new = Member::joining(name, &ports::free(4)?, &self.peers(), scheme);
        let urls = format!("--peer-urls={}", new.peer_url(scheme));
        self.etcdctl(&["member", "add", &new.name, &urls]).await?;
        new.spawn(&self.setup)?;
        new.await_health(&self.setup, START_TIMEOUT).await.context("start the new member")?;
        Ok(new)
    }

    /// Replaces a member with a new, empty one, and waits until all are healthy. Requires
    /// `--strict-reconfig-check=false`, because etcd otherwise rejects membership changes in quick succession.
    pub async fn replace_member(&mut self, index: usize) -> Result<()> {
        let id = self.member_id(index).await?;
        let new = self.join(format!("{}-new", self.members[index].name)).await?;
        // Use another member, because the removed one stops before it responds.
        let surviving_index = (index + 1) % self.members.len();
        self.etcdctl_at(surviving_index, &["member", "remove", &id]).await?;
        let old = std::mem::replace(&mut self.members[index], new);
        old.kill()?;
        self.reset_client();
        // Wait for a possible election, because the removed member may have been the leader.
        for member in &self.members {
            member.await_health(&self.setup, START_TIMEOUT).await.context("go on without the old member")?;
        }
        Ok(())
    }
}
