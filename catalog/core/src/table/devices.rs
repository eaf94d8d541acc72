//! The tables of dynamic resource allocation.

use serde_json::Value;

use super::column::{AGE, Column, NAME, Object};
use super::text::{NONE, count, items, join, text};

pub(super) const CLAIM: &[Column] = &[
    NAME,
    Column::new("State", "The claim's state.", |o| {
        let deleted = o.is_deleted();
        let allocated = !o.status["allocation"].is_null();
        let reserved = allocated && !items(&o.status["reservedFor"]).is_empty();
        let states = [
            (deleted, "deleted"),
            (!deleted && !allocated, "pending"),
            (allocated, "allocated"),
            (reserved, "reserved"),
        ];
        join(states.into_iter().filter_map(|(applies, state)| applies.then_some(state))).into()
    }),
    AGE,
];

pub(super) const SLICE: &[Column] = &[
    NAME,
    Column::new("Node", "The node with the devices.", |o| text(&o.spec["nodeName"]).into()),
    DRIVER,
    Column::new("Pool", "The pool of the devices.", |o| text(&o.spec["pool"]["name"]).into()),
    AGE,
];

pub(super) const TAINT_RULE: &[Column] = &[
    NAME,
    Column::new("Key", "The taint's key.", |o| text(&o.spec["taint"]["key"]).into()),
    Column::new("Value", "The taint's value.", |o| text(&o.spec["taint"]["value"]).into()),
    Column::new("Effect", "The taint's effect.", |o| text(&o.spec["taint"]["effect"]).into()),
    Column::new("TimeAdded", "The time since the taint was added.", |o| match &o.spec["taint"]["timeAdded"] {
        Value::Null => "".into(),
        time => o.since(time).into(),
    }),
    AGE,
];

pub(super) const POOL_STATUS_REQUEST: &[Column] = &[
    NAME,
    DRIVER,
    Column::new("Total", "All devices.", |o| sum(o, |pool| count(&pool["totalDevices"]))),
    Column::new("Available", "Free devices.", |o| sum(o, |pool| count(&pool["availableDevices"]))),
    Column::new("Allocated", "Devices in use.", |o| sum(o, |pool| count(&pool["allocatedDevices"]))),
    Column::new("Unavailable", "Unusable devices.", |o| sum(o, |pool| count(&pool["unavailableDevices"]))),
    Column::new("Errors", "Invalid pools.", |o| sum(o, |pool| pool["validationError"].is_string().into())),
    Column::new("Pools", "Matching pools.", |o| count(&o.status["poolCount"]).into()).typed("integer"),
    Column::new("Status", "The request's state.", |o| {
        let listed = items(&o.status["pools"]).len() as i64;
        let all = count(&o.status["poolCount"]);
        match outcome(o)["type"].as_str().unwrap_or("Pending") {
            "Complete" if listed < all => format!("Complete ({listed}/{all} pools)").into(),
            status => status.into(),
        }
    }),
    Column::new("Completed", "The time since the completion.", |o| match outcome(o) {
        condition if condition["type"] == "Complete" => o.since(&condition["lastTransitionTime"]).into(),
        _ => NONE.into(),
    }),
];

const DRIVER: Column = Column::new("Driver", "The driver of the devices.", |o| text(&o.spec["driver"]).into());

/// The condition that ended a request; null if it is pending.
fn outcome<'a>(request: &Object<'a>) -> &'a Value {
    let has_ended =
        |condition: &&Value| condition["status"] == "True" && matches!(text(&condition["type"]), "Complete" | "Failed");
    items(&request.status["conditions"]).iter().find(has_ended).unwrap_or(&Value::Null)
}

fn sum(request: &Object<'_>, term: fn(&Value) -> i64) -> Value {
    if request.status.is_null() || outcome(request)["type"] == "Failed" {
        return "-".into();
    }
    items(&request.status["pools"]).iter().map(term).sum::<i64>().to_string().into()
}
