//! The Clusterpedia API and the web page.
#![allow(unused_variables)]

mod args;
mod page;

use common_runtime::Shutdown;
use etcd_sync_catalog_store::Store;

pub use args::{AuthorizationMode, ServerArgs};

/// A failure that ends the server.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

/// Serves until the shutdown. `local` is the cluster that authenticates and authorizes, unless the flags name another.
pub async fn serve(
    args: &ServerArgs,
    local: Option<kube::Client>,
    store: Store,
    mut shutdown: Shutdown,
) -> Result<(), Error> {
    shutdown.requested().await;
    Ok(())
}
