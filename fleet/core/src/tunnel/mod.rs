//! The limits and decisions of the tunnel. Points in time are durations since an origin that the caller chooses.

mod registry;
mod target;
mod unread;

use std::time::Duration;

pub use registry::{Registry, TunnelId, TunnelRefusal};
pub use target::{InvalidTarget, Target};
pub use unread::{FULL_WINDOW_TIMEOUT, Overflow, STALL_TIMEOUT, UNREAD_BYTES_MAX, Unread, UnreadPolicy};

/// The highest sustained rate for each cluster and kind of traffic.
pub const REQUESTS_PER_SECOND: u32 = 200;

/// The burst size, in seconds of traffic at the sustained rate.
pub const BURST_SECONDS: u32 = 2;

/// Open streams per tunnel.
pub const STREAMS_MAX: usize = 256;

/// The number of streams per tunnel reserved for [`Traffic::Connect`].
pub const STREAMS_RESERVED: usize = 64;

/// The largest WebSocket message.
pub const MESSAGE_BYTES_MAX: usize = 32 << 10;

/// The flow-control window of one stream.
pub const STREAM_WINDOW_BYTES: u32 = 4 << 20;

/// The flow-control window that all streams of a tunnel share.
pub const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// The time between two pings.
pub const PING_INTERVAL: Duration = Duration::from_secs(5);

/// A tunnel is closed if nothing is received for this long.
pub const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);

/// The time in which a tunnel must answer a ping, or be replaced by a new one for its cluster.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The time that the agent has to connect to a target.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The origin of a request. Each has its own rate limit, so that users of the proxy cannot keep replication from connecting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Traffic {
    /// The CONNECT listener, which carries replication.
    Connect,
    /// The subresource `sockets/proxy`.
    Proxy,
}
