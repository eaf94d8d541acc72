//! The certificates and flags of a hub's CONNECT listener.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use anyhow::Result;
use tempfile::TempDir;

use crate::certs::Authority;
use crate::ports;

/// An address for `--connect-listen`, with one CA for the server and its clients.
#[derive(Debug)]
pub struct ConnectListener {
    pub address: SocketAddr,
    authority: Authority,
    folder: TempDir,
}

impl ConnectListener {
    /// Reserves a port and issues the server's certificate.
    pub fn new(ip: IpAddr) -> Result<ConnectListener> {
        let folder = tempfile::tempdir()?;
        let authority = Authority::create(&folder.path().join("ca.crt"))?;
        authority.issue_at(
            &[ip],
            "etcd-sync-hub",
            None,
            &folder.path().join("hub.crt"),
            &folder.path().join("hub.key"),
        )?;
        Ok(ConnectListener { address: SocketAddr::new(ip, ports::free(1)?[0]), authority, folder })
    }

    pub fn ca_file(&self) -> PathBuf {
        self.folder.path().join("ca.crt")
    }

    pub fn hub_flags(&self) -> Vec<String> {
        let folder = self.folder.path().display();
        vec![
            "--feature-gates=SocketConnection=true".to_owned(),
            format!("--connect-listen={}", self.address),
            format!("--connect-tls-cert-file={folder}/hub.crt"),
            format!("--connect-tls-key-file={folder}/hub.key"),
            format!("--connect-client-ca-file={folder}/ca.crt"),
        ]
    }

    /// The files of a client certificate for a cluster, and of its key.
    pub fn identity(&self, cluster_id: &str) -> Result<(PathBuf, PathBuf)> {
        let [cert, key] = ["crt", "key"].map(|ending| self.folder.path().join(format!("{cluster_id}.{ending}")));
        if !cert.exists() {
            self.authority.issue(cluster_id, None, &cert, &key)?;
        }
        Ok((cert, key))
    }

    /// The flags of a program whose primary is this cluster.
    pub fn client_flags(&self, cluster_id: &str) -> Result<Vec<String>> {
        let (cert, key) = self.identity(cluster_id)?;
        Ok(vec![
            format!("--primary-proxy=https://{}", self.address),
            format!("--primary-proxy-cacert={}", self.ca_file().display()),
            format!("--primary-proxy-cert={}", cert.display()),
            format!("--primary-proxy-key={}", key.display()),
        ])
    }
}
