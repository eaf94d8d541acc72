//! The running watches, and the limits on their number.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use common_apiserver::status::{Result, Status};
use etcd_sync_catalog_core::kind::GroupResource;
use tokio::sync::Notify;

const WATCHES_MAX: usize = 1_000;
const WATCHES_PER_USER_MAX: usize = 250;

/// All running watches.
#[derive(Default)]
pub struct Registry {
    registrations: Mutex<Vec<Weak<Registration>>>,
    added: Notify,
}

/// A registered watch. It counts against the watch limits until it is dropped.
pub struct Registration {
    user: String,
    /// The watched resource.
    pub resource: GroupResource,
    /// The watched cluster; `None` for several.
    pub cluster: Option<String>,
}

impl Registry {
    /// Adds a watch, unless a limit is reached.
    pub fn register(&self, user: &str, resource: &GroupResource, cluster: Option<&str>) -> Result<Arc<Registration>> {
        let mut all = self.registrations.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|one| one.strong_count() > 0);
        let user_watch_count = all.iter().filter_map(Weak::upgrade).filter(|one| one.user == user).count();
        for (count, limit, whose) in
            [(user_watch_count, WATCHES_PER_USER_MAX, "one user"), (all.len(), WATCHES_MAX, "all users")]
        {
            if count >= limit {
                let message =
                    format!("the limit of {limit} watches for {whose} is reached; end some, or try again later");
                return Err(Status::too_many_requests(message));
            }
        }
        let user = user.to_owned();
        let cluster = cluster.map(str::to_owned);
        let registration = Arc::new(Registration { user, resource: resource.clone(), cluster });
        all.push(Arc::downgrade(&registration));
        self.added.notify_one();
        Ok(registration)
    }

    /// The watches that run now.
    pub fn running(&self) -> Vec<Arc<Registration>> {
        self.registrations.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(Weak::upgrade).collect()
    }

    /// Waits until a watch may have been added.
    pub async fn added(&self) {
        self.added.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_count_is_limited_per_user_and_globally() {
        let registry = Registry::default();
        let register = |user: usize| registry.register(&user.to_string(), &GroupResource::default(), None).ok();
        let mut running = Vec::from_iter((0..300).filter_map(|_| register(0)));
        assert_eq!(running.len(), WATCHES_PER_USER_MAX);
        running.extend((1..1_000).filter_map(register));
        assert_eq!(running.len(), WATCHES_MAX);
        running.pop();
        assert!(register(0).is_none() && register(1).is_some());
    }
}
