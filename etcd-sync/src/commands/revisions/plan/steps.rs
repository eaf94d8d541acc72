//! The commands that raise the revision on the standby's etcd hosts.

use clap::ValueEnum;
use etcd_sync_core::distribution::{Distribution, EtcdHost, Pki};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::band::BAND;
use serde::Serialize;

use super::RevisionsRefusal;

/// How the standby's etcd runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Layout {
    /// A static pod created by kubeadm.
    Kubeadm,
    /// Embedded in k3s.
    K3s,
    /// A static pod created by RKE2.
    Rke2,
    /// The systemd service etcd, with its data in or below /var/lib/etcd.
    Systemd,
}

/// A member of the standby's etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: u64,
    pub name: String,
    pub peer_urls: Vec<String>,
    /// `false` for a learner.
    pub votes: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// The members on whose hosts the step runs, in order. Empty means the current host.
    pub on: Vec<String>,
    /// The description of the step.
    pub what: &'static str,
    /// The commands to run as root.
    pub commands: Vec<String>,
}

impl Step {
    pub fn place(&self) -> String {
        match &self.on[..] {
            [] => "Here".to_owned(),
            on => format!("On {}", on.join(", then ")),
        }
    }
}

/// A working directory outside etcd's data directory. The commands of kubeadm's layout name it too.
const WORK_DIR: &str = "/root/etcd-band";

impl From<Distribution> for Layout {
    fn from(distribution: Distribution) -> Layout {
        match distribution {
            Distribution::Kubeadm => Layout::Kubeadm,
            Distribution::K3s => Layout::K3s,
            Distribution::Rke2 => Layout::Rke2,
        }
    }
}

impl Layout {
    pub fn host(self) -> EtcdHost {
        match self.distribution() {
            Some(distribution) => distribution.data().etcd.clone(),
            None => EtcdHost {
                data: "/var/lib/etcd".to_owned(),
                service: Some("etcd".to_owned()),
                containers: None,
                stop: vec!["systemctl stop etcd".to_owned()],
                start: "systemctl start --no-block etcd".to_owned(),
            },
        }
    }

    /// A shell word that expands to the CA certificate, a client certificate and its key.
    pub fn certificates(self) -> Option<String> {
        let Pki { directory, ca, cert, key, .. } = &self.distribution()?.data().pki;
        Some(format!("{directory}/{{{ca},{cert},{key}}}"))
    }

    fn distribution(self) -> Option<Distribution> {
        Distribution::ALL.into_iter().find(|distribution| Layout::from(*distribution) == self)
    }
}

/// Lists the steps that raise the standby's `revision` by `bump`. `marked` is whether the restore is already announced.
/// Fails if a member has not fully joined.
pub fn steps(
    layout: Layout,
    members: &[Member],
    revision: Revision,
    bump: Revision,
    marked: bool,
) -> Result<Vec<Step>, RevisionsRefusal> {
    if let Some(joining) = members.iter().find(|member| !member.votes || member.name.is_empty()) {
        let name = if joining.name.is_empty() { joining.peer_urls.join(",") } else { joining.name.clone() };
        return Err(RevisionsRefusal::Joining(name));
    }
    let EtcdHost { data, containers, stop, start, .. } = layout.host();
    let mut members: Vec<&Member> = members.iter().collect();
    members.sort_by_key(|member| &member.name);
    let all: Vec<String> = members.iter().map(|member| member.name.clone()).collect();
    let lines = |lines: &[&str]| lines.iter().map(|&line| line.to_owned()).collect::<Vec<_>>();
    let [stop_what, start_what, proof_what] = match layout {
        Layout::Systemd => [
            "stop etcd",
            "start etcd again, without waiting between hosts",
            "when etcd answers, verify the result (expect exit code 0)",
        ],
        Layout::Kubeadm | Layout::K3s | Layout::Rke2 => [
            "stop the API server and etcd",
            "start both again, without waiting between hosts",
            "when the API server answers, verify the result (expect exit code 0)",
        ],
    };
    let mut steps = Vec::new();
    if !marked {
        let commands = lines(&["etcd-sync revisions --prepare"]);
        steps.push(Step {
            on: vec![],
            what: "announce the restore to the synchronizer (valid for one hour)",
            commands,
        });
    }
    let commands = lines(&["etcdutl snapshot restore --help | grep bump-revision"]);
    steps.push(Step {
        on: all.clone(),
        what: "check that etcdutl is installed. It is part of the etcd release; use the same version as your etcd",
        commands,
    });
    let mut commands = vec![format!("mkdir -p -m 700 {WORK_DIR}")];
    commands.extend(stop);
    if let Some(pattern) = containers {
        commands.push(format!("pkill -f '{pattern}' || true"));
        commands.push(format!("while pgrep -f '{pattern}'; do sleep 1; done"));
    }
    steps.push(Step { on: all.clone(), what: stop_what, commands });
    if let Some((last, others)) = members.split_last() {
        // The member that stops last has all the data.
        let mut commands = vec![format!("cp {data}/member/snap/db {WORK_DIR}/db")];
        // Check the database's revision. No other step would detect the stale database of a member that was down for a
        // long time.
        commands.push(format!(
            "[ \"$(etcdutl snapshot status {WORK_DIR}/db -w json | sed 's/.*\"revision\":\\([0-9]*\\).*/\\1/')\" -ge \
             {revision} ] && echo complete || echo 'STOP: this member is behind. Start all members and let it catch \
             up first'"
        ));
        commands.extend(others.iter().map(|member| format!("scp {WORK_DIR}/db {}:{WORK_DIR}/db", address(member))));
        let step_title = match others {
            [] => "copy the database",
            _ => "copy the database of this member, which stopped last, to all hosts",
        };
        steps.push(Step { on: vec![last.name.clone()], what: step_title, commands });
    }
    let cluster = initial_cluster(members.iter().copied());
    let token = cluster_token(revision, bump);
    for member in &members {
        // The restore and the moves are one command, because an etcd that starts without data creates an empty cluster.
        // The copied database is deleted, so that it cannot be restored again later.
        let restore = format!(
            "etcdutl snapshot restore {WORK_DIR}/db --skip-hash-check --bump-revision={bump} --mark-compacted --name={} \
             --initial-cluster={cluster} --initial-cluster-token={token} --initial-advertise-peer-urls={} --data-dir={data}/band \
             && mv -T {data}/member {data}/member-before && mv -T {data}/band/member {data}/member \
             && chown -R --reference={data}/member-before {data}/member && rm {WORK_DIR}/db",
            member.name,
            member.peer_urls.join(",")
        );
        steps.push(Step { on: vec![member.name.clone()], what: "restore the database", commands: vec![restore] });
    }
    steps.push(Step { on: all.clone(), what: start_what, commands: vec![start] });
    steps.push(Step { on: vec![], what: proof_what, commands: lines(&["etcd-sync revisions"]) });
    // `rmdir` fails if the manifests were not moved back, whereas `rm -r` would delete them.
    let commands = vec![format!("rmdir {WORK_DIR} && rm -r {data}/member-before {data}/band")];
    steps.push(Step { on: all, what: "after a successful verification, remove the old data", commands });
    Ok(steps)
}

/// The value of `--initial-cluster`.
pub fn initial_cluster<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    let entries = |member: &'a Member| member.peer_urls.iter().map(move |url| format!("{}={url}", member.name));
    members.into_iter().flat_map(entries).collect::<Vec<_>>().join(",")
}

/// A new cluster token, so that a member that was not restored cannot join with its old data.
pub fn cluster_token(revision: Revision, bump: Revision) -> String {
    format!("band-{}", (revision + bump) / BAND)
}

/// The host in a member's peer URL, as scp takes it.
pub fn address(member: &Member) -> &str {
    let url = member.peer_urls.first().map_or("", String::as_str);
    let host = url.split_once("://").map_or(url, |(_, rest)| rest);
    host.rsplit_once(':').map_or(host, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str) -> Member {
        let number = name.trim_start_matches("cp-");
        Member { id: 1, name: name.into(), peer_urls: vec![format!("https://10.0.0.{number}:2380")], votes: true }
    }

    fn all(steps: &[Step]) -> Vec<&str> {
        steps.iter().flat_map(|step| &step.commands).map(String::as_str).collect()
    }

    #[test]
    fn all_members_restore_the_database_of_the_last_stopped_member() {
        let members = ["cp-2", "cp-1", "cp-3"].map(member);
        let steps = steps(Layout::Kubeadm, &members, 203, BAND, true).unwrap();
        let commands = all(&steps);
        assert!(commands.contains(&"scp /root/etcd-band/db 10.0.0.1:/root/etcd-band/db"), "{commands:#?}");
        assert!(!commands.contains(&"etcd-sync revisions --prepare"));
        let restores: Vec<_> = commands.iter().filter(|command| command.contains("--name=")).collect();
        assert_eq!(restores.len(), 3);
        assert_eq!(
            *restores[1],
            "etcdutl snapshot restore /root/etcd-band/db --skip-hash-check --bump-revision=1000000000000 --mark-compacted --name=cp-2 \
             --initial-cluster=cp-1=https://10.0.0.1:2380,cp-2=https://10.0.0.2:2380,cp-3=https://10.0.0.3:2380 \
             --initial-cluster-token=band-1 --initial-advertise-peer-urls=https://10.0.0.2:2380 --data-dir=/var/lib/etcd/band \
             && mv -T /var/lib/etcd/member /var/lib/etcd/member-before && mv -T /var/lib/etcd/band/member /var/lib/etcd/member \
             && chown -R --reference=/var/lib/etcd/member-before /var/lib/etcd/member && rm /root/etcd-band/db"
        );
    }

    #[test]
    fn single_member_k3s_stops_the_service_and_needs_no_scp() {
        let steps = steps(Layout::K3s, &[member("cp-1")], 203, BAND, false).unwrap();
        let commands = all(&steps);
        assert_eq!(commands[0], "etcd-sync revisions --prepare");
        assert!(commands.contains(&"systemctl stop k3s") && !commands.iter().any(|command| command.contains("scp")));
    }

    #[test]
    fn rke2_ends_its_containers_after_the_service_and_before_the_copy() {
        let steps = steps(Layout::Rke2, &[member("cp-1")], 203, BAND, true).unwrap();
        let commands = all(&steps);
        let order =
            ["systemctl stop rke2-server", "pkill ", "while pgrep ", "cp /var/lib/rancher/rke2/server/db/etcd/"]
                .map(|start| commands.iter().position(|command| command.starts_with(start)).unwrap());
        assert!(order.is_sorted(), "{commands:#?}");
    }

    #[test]
    fn revision_bump_is_refused_with_an_error_naming_the_learner_member() {
        let learner = Member { votes: false, ..member("cp-2") };
        let refused = steps(Layout::Kubeadm, &[member("cp-1"), learner], 203, BAND, true);
        assert_eq!(refused, Err(RevisionsRefusal::Joining("cp-2".into())));
    }
}
