//! The agents' tunnels, and the CONNECT listener that lets other programs use them.

mod args;
mod error;
mod listener;
mod tunnels;

use anyhow::Result;
use common_runtime::Shutdown;

pub use self::args::Args;
pub use self::error::TunnelError;
pub use self::tunnels::Tunnels;
use crate::context::Hub;

/// Runs the optional CONNECT listener, and closes the tunnels when leadership is lost. Runs on every replica until
/// shutdown.
pub async fn serve(args: Args, hub: Hub, tunnels: Tunnels, shutdown: Shutdown) -> Result<()> {
    tokio::select! {
        ended = listener::serve(args, &hub, tunnels.clone(), shutdown) => ended,
        () = tunnels.follow_election() => Ok(()),
    }
}
