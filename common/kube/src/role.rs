//! The ConfigMap that publishes a cluster's role to programs without etcd credentials.

use std::time::Duration;

use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use tokio::time::{sleep, timeout};

/// The name of the ConfigMap.
pub const NAME: &str = "etcd-sync-role";

/// Maximum age of an observation that allows writes.
pub const AGE_MAX: Duration = Duration::from_secs(90);

/// A cluster's role at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// `none`, `standby`, `primary`, `demoted:<run>`, or `unknown` for any other value in etcd.
    pub role: String,
    /// The time of the read from etcd.
    pub observed_at: Timestamp,
}

impl Observation {
    /// Reads the ConfigMap's data; `None` if it is incomplete or malformed. Without an observation, nothing may be written.
    pub fn parse(config_map: &ConfigMap) -> Option<Observation> {
        let data = config_map.data.as_ref()?;
        Some(Observation { role: data.get("role")?.clone(), observed_at: data.get("observedAt")?.parse().ok()? })
    }

    /// Whether a controller may write replicated objects. False if the observation is too old or dated far in the
    /// future.
    pub fn allows_writes(&self, now: Timestamp) -> bool {
        matches!(self.role.as_str(), "none" | "primary") && self.is_recent(now)
    }

    pub fn is_recent(&self, now: Timestamp) -> bool {
        now.duration_since(self.observed_at).unsigned_abs() <= AGE_MAX
    }
}

/// Polls the role with `read`, and passes each result to `report`. After `limit` without a successful read, it cancels the
/// pending read, reports `None` and continues.
pub async fn follow<T, E, F: Future<Output = Result<T, E>>>(
    read: impl Fn() -> F,
    interval: Duration,
    limit: Duration,
    mut report: impl FnMut(Option<Result<T, E>>),
) -> ! {
    loop {
        let attempts = async {
            loop {
                match read().await {
                    Ok(role) => return role,
                    Err(error) => report(Some(Err(error))),
                }
                sleep(interval).await;
            }
        };
        let role = timeout(limit, attempts).await.ok();
        report(role.map(Ok));
        sleep(interval).await;
    }
}

/// Reads the published role; `None` if the ConfigMap is missing or malformed.
pub async fn read(client: Client, namespace: &str) -> Result<Option<Observation>, kube::Error> {
    let found = Api::<ConfigMap>::namespaced(client, namespace).get_opt(NAME).await?;
    Ok(found.as_ref().and_then(Observation::parse))
}

/// Creates or updates the ConfigMap, and returns the published observation. `latest` is called after the ConfigMap was read, so
/// that a slow request cannot overwrite the newer observation of another replica.
pub async fn publish(
    client: Client,
    namespace: &str,
    latest: impl Fn() -> Option<Observation>,
) -> Result<Option<Observation>, kube::Error> {
    let api = Api::<ConfigMap>::namespaced(client, namespace);
    let found = api.get_opt(NAME).await?;
    let Some(observation) = latest() else { return Ok(None) };
    let data = [("role", observation.role.clone()), ("observedAt", format!("{:.0}", observation.observed_at))];
    let data = Some(data.into_iter().map(|(key, value)| (key.to_owned(), value)).collect());
    match found {
        Some(found) => api.replace(NAME, &PostParams::default(), &ConfigMap { data, ..found }).await?,
        None => {
            let metadata = ObjectMeta { name: Some(NAME.to_owned()), ..ObjectMeta::default() };
            api.create(&PostParams::default(), &ConfigMap { metadata, data, ..ConfigMap::default() }).await?
        }
    };
    Ok(Some(observation))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(role: &str, observed_at: &str) -> bool {
        let data = [("role".to_owned(), role.to_owned()), ("observedAt".to_owned(), observed_at.to_owned())];
        let config_map = ConfigMap { data: Some(data.into()), ..ConfigMap::default() };
        Observation::parse(&config_map).is_some_and(|seen| seen.allows_writes("2026-01-02T03:01:30Z".parse().unwrap()))
    }

    #[test]
    fn writes_are_allowed_only_if_role_was_recently_observed_as_primary_or_none() {
        assert!(allows("primary", "2026-01-02T03:00:00Z") && allows("none", "2026-01-02T03:01:31Z"));
        for role in ["standby", "demoted:r1", "unknown", ""] {
            assert!(!allows(role, "2026-01-02T03:01:30Z"), "{role}");
        }
        for time in ["2026-01-02T02:59:59Z", "2026-01-02T03:03:01Z", "yesterday"] {
            assert!(!allows("primary", time), "{time}");
        }
        assert_eq!(Observation::parse(&ConfigMap::default()), None);
    }
}
