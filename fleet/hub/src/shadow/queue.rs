//! Limits the requests in progress, which bounds the memory for their objects.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use common_apiserver::status::{Result, Status};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

const REQUESTS_MAX: usize = 8;
/// One user's stalled uploads must not block the others.
const USER_REQUESTS_MAX: usize = 3;
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The permits of all users, and of each user who has a request.
pub struct Queue {
    all: Semaphore,
    users: Mutex<HashMap<String, Arc<Semaphore>>>,
}

impl Default for Queue {
    fn default() -> Queue {
        Queue { all: Semaphore::new(REQUESTS_MAX), users: Mutex::default() }
    }
}

impl Queue {
    /// Waits for the permits that a request holds while it runs.
    pub async fn enter(&self, user: &str) -> Result<(OwnedSemaphorePermit, SemaphorePermit<'_>)> {
        let permits = async { Some((self.of_user(user).acquire_owned().await.ok()?, self.all.acquire().await.ok()?)) };
        tokio::time::timeout(WAIT_MAX, permits).await.ok().flatten().ok_or_else(|| {
            Status::too_many_requests(format!(
                "the limit is {REQUESTS_MAX} requests at once, and {USER_REQUESTS_MAX} per user; try again later"
            ))
        })
    }

    fn of_user(&self, user: &str) -> Arc<Semaphore> {
        let mut users = self.users.lock().unwrap_or_else(PoisonError::into_inner);
        users.retain(|_, permits| Arc::strong_count(permits) > 1);
        Arc::clone(users.entry(user.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(USER_REQUESTS_MAX))))
    }
}
