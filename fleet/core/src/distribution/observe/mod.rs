//! Describes deployed objects as they are in the child: their health, and their drift from the parent's versions.

mod drift;
mod expired_job;
mod health;
mod release;

pub use expired_job::{expired_job_status, succeeded_job_status};
pub use health::{HealthContext, class_of_unused_claim};
pub(crate) use release::exact_version;
pub use release::release_drift;
use serde_json::{Value, json};

use super::model::{Feed, ObjectStatus, Observation};

/// The size limit of the object list in a status. A Description's spec can take most of etcd's limit for one object.
const MAX_OBJECTS_BYTES: usize = 48 << 10;

/// The status of an object that exists.
pub fn object_status(object: Feed, wanted: &Value, live: &Value, context: &HealthContext) -> ObjectStatus {
    let (health, reason) = health::of(&object, live, context);
    let replica_status = health::replicas(&object, live);
    ObjectStatus { replica_status, drift: drift::paths(wanted, live), ..ObjectStatus::new(object, health, reason) }
}

/// Builds an observation from the objects that have a problem, replica counts or a reason, truncated to the size limit.
pub fn summarize(mut objects: Vec<ObjectStatus>) -> Observation {
    objects.retain(|object| !object.is_ready() || object.replica_status.is_some() || !object.reason.is_empty());
    objects.sort_by_key(ObjectStatus::rank);
    let mut bytes = 0;
    let first_omitted = objects.iter().position(|object| {
        bytes += json!(object).to_string().len();
        bytes > MAX_OBJECTS_BYTES
    });
    let omitted = objects.split_off(first_omitted.unwrap_or(objects.len()));
    Observation { is_truncated: !omitted.iter().all(ObjectStatus::is_ready), objects, ..Observation::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::distribution::model::Health;

    #[test]
    fn summary_lists_unhealthy_objects_first_and_flags_their_truncation() {
        let object = |health| ObjectStatus {
            replica_status: Some(Default::default()),
            ..ObjectStatus::new(Feed::default(), health, "")
        };
        let mut objects = vec![object(Health::Current); 1000];
        objects.push(object(Health::Failed));
        let observation = summarize(objects);
        assert!(observation.objects.len() < 1000 && !observation.is_truncated);
        assert_eq!(observation.objects[0].health, Health::Failed);
        assert!(summarize(vec![object(Health::NotFound); 1000]).is_truncated);
    }
}
