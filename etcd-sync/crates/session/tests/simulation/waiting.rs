//! The live copy of an object whose value starts to wait.

use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::side::Side;
use etcd_sync_session::BrakeLimits;

use crate::objects;
use crate::pair::{Pair, put};

const CLAIM: &str = "/registry/persistentvolumeclaims/apps/data";

#[test]
fn object_that_replaced_a_local_one_is_removed_once_it_is_deferred() {
    let claim = |bound, serial| Op::Put { key: CLAIM.into(), value: objects::claim("data", bound, serial), lease: 0 };
    let mut pair = Pair::with(BrakeLimits::OFF, ["/registry/configmaps/apps/first".to_owned()]);
    pair.standby.write(vec![put(CLAIM, false)]);
    pair.primary.write(vec![claim(true, 1)]);
    while pair.watch(Side::Primary) || pair.commit() {}
    // The watch reports the local object, but not yet the copy that replaced it.
    assert!(pair.watch(Side::Standby));
    pair.primary.write(vec![claim(false, 2)]);
    while pair.watch(Side::Primary) || pair.commit() {}
    pair.wait(5_000);
    assert!(pair.standby.get(&pair.keys().waiting_entry(CLAIM.as_bytes())).is_some());
    assert_eq!(pair.count(CLAIM), 0);
}
