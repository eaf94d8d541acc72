//! Graceful shutdown.

use std::io;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::signals;

/// A request to shut down, which any number of tasks can wait for. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Shutdown(watch::Receiver<bool>);

/// Requests the shutdown of a [`Shutdown::child`] when it is dropped.
#[derive(Debug)]
pub struct ShutdownGuard(watch::Sender<bool>);

impl Shutdown {
    /// A shutdown that SIGTERM or SIGINT requests.
    pub fn on_signals() -> io::Result<Shutdown> {
        signals::record()?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let (sender, receiver) = watch::channel(signals::was_received());
        tokio::spawn(async move {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            // Without a receiver, the process is already ending.
            let _ = sender.send(true);
            std::future::pending::<()>().await;
        });
        Ok(Shutdown(receiver))
    }

    /// Creates a child shutdown, triggered by this one or by dropping the guard.
    pub fn child(&self) -> (ShutdownGuard, Shutdown) {
        let (sender, receiver) = watch::channel(false);
        let child = sender.clone();
        let mut parent = self.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = parent.requested() => drop(child.send(true)),
                () = child.closed() => {}
            }
        });
        (ShutdownGuard(sender), Shutdown(receiver))
    }

    /// Whether the shutdown is requested. A pending [`Shutdown::requested`] does not prove the opposite, because waiting
    /// tasks are notified one after another.
    pub fn is_requested(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until the shutdown is requested.
    pub async fn requested(&mut self) {
        // Ignoring the error is safe, because a sender is dropped only after it has requested the shutdown.
        let _ = self.0.wait_for(|requested| *requested).await;
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        // This fails only if nothing waits any more.
        let _ = self.0.send(true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn child_shutdown_is_triggered_by_its_guard_or_parent() {
        let (parent, receiver) = watch::channel(false);
        let shutdown = Shutdown(receiver);
        let (guard, mut first) = shutdown.child();
        let (_guard, mut second) = shutdown.child();
        drop(guard);
        first.requested().await;
        assert!(!*second.0.borrow());
        let _ = parent.send(true);
        second.requested().await;
    }
}
