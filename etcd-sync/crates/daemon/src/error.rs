//! The failures that end the synchronizer. It retries after all others.

use std::io;
use std::net::SocketAddr;

use common_etcd::Replaced;
use common_kms::EncryptionError;
use etcd_sync_pair::direction::DirectionError;

#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error("cannot listen for signals")]
    Signals(#[source] io::Error),
    #[error("cannot listen on {0}: set --listen ADDR:PORT to a free address, or correct --listen-address")]
    Listen(SocketAddr, #[source] io::Error),
    #[error(transparent)]
    Etcd(#[from] common_etcd::Error),
    #[error(transparent)]
    ApiServer(#[from] common_kube::Error),
    #[error(transparent)]
    Encryption(#[from] EncryptionError),
    #[error(transparent)]
    Direction(#[from] DirectionError),
    #[error(transparent)]
    Replaced(#[from] Replaced),
    #[error(transparent)]
    Panic(#[from] tokio::task::JoinError),
}
