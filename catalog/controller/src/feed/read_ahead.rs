//! Reads a list ahead of its decoding, so that the API server prepares the next page while this one is stored.

use tokio::sync::{Semaphore, SemaphorePermit, mpsc};

use crate::remote::{Error, List};

/// The bytes that the lists of all clusters may read ahead together. A page of 500 pods has about half as many.
const BYTES_MAX: u32 = 6 << 20;

/// The charge for a small object, which also limits their number.
const OBJECT_BYTES_MIN: u32 = 256;

/// The memory for objects that are read and not yet decoded.
pub struct ReadAhead(Semaphore);

/// The JSON of an object, with its share of that memory.
pub type Listed<'a> = (Vec<u8>, SemaphorePermit<'a>);

impl Default for ReadAhead {
    fn default() -> ReadAhead {
        ReadAhead(Semaphore::new(BYTES_MAX as usize))
    }
}

impl ReadAhead {
    /// Sends the objects of a list, until it ends or the receiver is dropped. `own` has one permit, so that the list advances
    /// even while a blocked cluster holds all shared memory.
    pub async fn read<'a>(
        &'a self,
        list: &mut List<'_>,
        own: &'a Semaphore,
        sender: mpsc::UnboundedSender<Listed<'a>>,
    ) -> Result<(), Error> {
        while let Some(object) = list.next().await? {
            let bytes = u32::try_from(object.len()).unwrap_or(BYTES_MAX).clamp(OBJECT_BYTES_MIN, BYTES_MAX);
            let permit = tokio::select! {
                biased;
                shared = self.0.acquire_many(bytes) => shared,
                own = own.acquire() => own,
            };
            if sender.send((object, permit.expect("the semaphores are never closed"))).is_err() {
                break;
            }
        }
        Ok(())
    }
}
