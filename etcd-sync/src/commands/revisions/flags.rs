//! The flags of `revisions`.

use clap::{Args, ValueEnum};
use common_runtime::flags::Switch;

use crate::flags::output::TableOutput;

/// `etcd-sync revisions`.
#[derive(Clone, Copy, Debug, Args)]
pub struct RevisionsArgs {
    /// Announce a restore of the standby's etcd.
    ///
    /// For the next hour, the synchronizer expects the standby's etcd to be restored with higher revisions.
    #[arg(long, switch = false)]
    pub prepare: bool,

    /// How the standby's etcd runs: kubeadm, k3s or systemd.
    ///
    /// Default: systemd if only plain keys are synchronized, otherwise kubeadm.
    #[arg(long, value_name = "NAME")]
    pub layout: Option<EtcdLayout>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,
}

/// How an etcd runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum EtcdLayout {
    /// A static pod created by kubeadm.
    Kubeadm,
    /// Embedded in k3s.
    K3s,
    /// The systemd service etcd, with its data in /var/lib/etcd.
    Systemd,
}
