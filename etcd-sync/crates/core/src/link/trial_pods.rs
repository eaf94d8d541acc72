//! Trial pods, with which a drill proves that a workload can be scheduled and pulled. Their command does not exist, so
//! they run no code of the application.

use common_text::UnixMs;

pub const LABEL: &str = "etcd-sync.io/trial";
pub const COMMAND: &str = "/etcd-sync-trial-runs-nothing";

const NAME_PREFIX: &str = "etcd-sync-trial-";

/// The name of a trial pod. It has the end of its drill, so that the key shows a pod that a killed drill has left.
pub fn name(expires: UnixMs, number: usize) -> String {
    format!("{NAME_PREFIX}{}-{number}", expires.seconds())
}

/// Whether this is the key of a trial pod whose drill has ended.
pub fn is_expired(pod: &[u8], now: UnixMs) -> bool {
    let name = str::from_utf8(pod).ok().and_then(|key| key.rsplit('/').next()?.strip_prefix(NAME_PREFIX));
    let expires = name.and_then(|rest| rest.split_once('-')?.0.parse::<u64>().ok());
    expires.is_some_and(|expires| expires < now.seconds())
}

/// The condition in CEL under which a pod can run nothing, and has no volume or token.
pub(super) fn rule() -> String {
    format!(
        "has(object.metadata.labels) && '{LABEL}' in object.metadata.labels && !has(object.spec.volumes) && \
         !has(object.spec.initContainers) && object.spec.containers.all(one, has(one.command) && one.command == \
         ['{COMMAND}'])"
    )
}
