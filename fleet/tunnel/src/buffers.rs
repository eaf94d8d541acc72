//! The watchdog that limits the unread data of a process.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use etcd_sync_fleet_core::tunnel::{UNREAD_BYTES_MAX, UnreadPolicy};
use h2::{RecvStream, SendStream};
use tokio::time::{Instant, interval};
use tracing::warn;

use crate::channel::Channel;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The receive buffers of all streams of a process.
pub struct Buffers {
    started: Instant,
    total: Arc<AtomicUsize>,
    tunnels: AtomicU64,
    watched: Mutex<WatchdogState>,
}

impl Buffers {
    /// Starts the watchdog, which runs until the last reference is dropped.
    pub fn start() -> Arc<Buffers> {
        let buffers = Arc::new(Buffers {
            started: Instant::now(),
            total: Default::default(),
            tunnels: Default::default(),
            watched: Default::default(),
        });
        let weak = Arc::downgrade(&buffers);
        let mut checks = interval(CHECK_INTERVAL);
        tokio::spawn(async move {
            loop {
                checks.tick().await;
                let Some(buffers) = weak.upgrade() else { return };
                buffers.enforce_limits();
            }
        });
        buffers
    }

    /// The amount of data that was received and not read yet.
    pub fn unread_bytes(&self) -> usize {
        self.total.load(Ordering::Relaxed)
    }

    /// Allocates a tunnel ID, which groups the streams that share a connection window.
    pub(crate) fn next_tunnel(&self) -> u64 {
        self.tunnels.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn add(&self, tunnel: u64, send: SendStream<Bytes>, receive: RecvStream) -> Arc<Mutex<Channel>> {
        let channel = Arc::new(Mutex::new(Channel::new(tunnel, send, receive, Arc::clone(&self.total))));
        lock(&self.watched).channels.push(Arc::downgrade(&channel));
        channel
    }

    /// Enforces the total buffer limit immediately, because fast tunnels could far exceed it before the next periodic
    /// check.
    pub(crate) fn on_received(&self) {
        if self.unread_bytes() > UNREAD_BYTES_MAX {
            self.enforce_limits();
        }
    }

    fn enforce_limits(&self) {
        let mut watched = lock(&self.watched);
        watched.channels.retain(|channel| channel.strong_count() > 0);
        let channels: Vec<_> = watched.channels.iter().filter_map(Weak::upgrade).collect();
        let unread: Vec<_> = channels.iter().map(|channel| lock(channel).unread()).collect();
        for (index, limit) in watched.policy.streams_to_reset(self.started.elapsed(), &unread) {
            warn!(unread_bytes = unread[index].bytes, "resetting a tunnel stream: {limit}");
            lock(&channels[index]).reset(limit);
        }
    }
}

#[derive(Default)]
struct WatchdogState {
    channels: Vec<Weak<Mutex<Channel>>>,
    policy: UnreadPolicy,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
