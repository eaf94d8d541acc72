//! Records the objects that a step has read, so that the step is repeated only after one of them changes.

use std::sync::Arc;

use crate::api::Key;
use crate::object::Object;
use crate::watches::Watch;

/// The objects that were read, including those that were absent.
#[derive(Default)]
pub struct Inputs(Vec<(Arc<Watch>, Key, Option<String>)>);

impl Inputs {
    /// Reads a cached object, and records its version.
    pub fn read(&mut self, watch: &Arc<Watch>, key: &Key) -> Option<Arc<Object>> {
        let object = watch.get(key);
        self.0.push((watch.clone(), key.clone(), object.as_ref().map(|object| object.version().to_owned())));
        object
    }

    /// Whether no object has changed since it was read.
    pub fn are_current(&self) -> bool {
        self.0.iter().all(|(watch, key, version)| watch.get(key).as_deref().map(Object::version) == version.as_deref())
    }
}
