//! The flags of `revisions`.

use clap::{Args, ValueEnum};

use crate::flags::output::TableOutput;

/// `etcd-sync revisions`.
#[derive(Clone, Copy, Debug, Args)]
pub struct RevisionsArgs {
    /// Let the synchronizer expect that the standby's etcd is restored with higher revisions within the next hour
    #[arg(long)]
    pub prepare: bool,

    /// How the standby's etcd runs; default: systemd if only plain keys are synchronized, else kubeadm
    #[arg(long, value_name = "NAME")]
    pub layout: Option<EtcdLayout>,

    /// Form of the output on stdout
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,
}

/// How an etcd runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum EtcdLayout {
    /// As a static pod, as kubeadm makes it.
    Kubeadm,
    /// Inside of k3s.
    K3s,
    /// As the service etcd, with its data in /var/lib/etcd.
    Systemd,
}
