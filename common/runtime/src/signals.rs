//! Records SIGTERM and SIGINT, and carries them across a restart in place.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use nix::sys::signal::{SigSet, Signal};
use signal_hook::flag;

const SIGNALS: [Signal; 2] = [Signal::SIGTERM, Signal::SIGINT];

/// Set by the signal handler itself. Tokio reports a signal later, when the process may already have been replaced.
static RECEIVED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

static ARE_RECORDED: AtomicBool = AtomicBool::new(false);

/// Records the signals from now on. They no longer end the process.
pub(crate) fn record() -> io::Result<()> {
    ARE_RECORDED.store(true, Ordering::SeqCst);
    SIGNALS.into_iter().try_for_each(|signal| flag::register(signal as i32, Arc::clone(&RECEIVED)).map(drop))
}

pub(crate) fn are_recorded() -> bool {
    ARE_RECORDED.load(Ordering::SeqCst)
}

pub(crate) fn was_received() -> bool {
    RECEIVED.load(Ordering::SeqCst)
}

/// Blocks the signals in this thread, so that they stay pending during its `exec`. If another thread receives one
/// before that, the process exits successfully.
pub(crate) fn block_for_exec() -> io::Result<()> {
    for signal in SIGNALS {
        flag::register_conditional_shutdown(signal as i32, 0, Arc::new(true.into()))?;
    }
    Ok(SigSet::from_iter(SIGNALS).thread_block()?)
}

/// Receives the signals that [`block_for_exec`] has left pending. Call it before starting a thread, because threads and child
/// processes inherit the signal mask.
pub(crate) fn unblock_after_exec() -> io::Result<()> {
    if SigSet::thread_get_mask()?.contains(Signal::SIGTERM) {
        record()?;
        SigSet::from_iter(SIGNALS).thread_unblock()?;
    }
    Ok(())
}
