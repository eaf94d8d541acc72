//! An address that moves like a domain name: new connections go to the new site, and open ones stay with the old site.

use anyhow::Result;
use etcd_sync_harness::fleet::Site;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Forwards connections until the test's runtime ends.
pub struct MovingAddress {
    pub url: String,
    target: watch::Sender<String>,
}

impl MovingAddress {
    pub async fn start(site: &Site) -> Result<MovingAddress> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("https://localhost:{}", listener.local_addr()?.port());
        let (target, current) = watch::channel(site.plane.address());
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let address = current.borrow().clone();
                tokio::spawn(async move {
                    tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(address).await?).await
                });
            }
        });
        Ok(MovingAddress { url, target })
    }

    pub fn move_to(&self, site: &Site) {
        self.target.send_replace(site.plane.address());
    }
}
