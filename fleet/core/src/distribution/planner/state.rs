//! The state of a Subscription that must survive a restart of the hub, and its form in the record.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::brake::UninstallBrake;
use super::division::Division;
use super::rollout::Rollout;
use crate::distribution::model::Raw;

/// The parts of the state. One that is not stored starts again from what the clusters have.
pub struct State {
    pub brake: UninstallBrake,
    pub division: Option<Division>,
    pub rollout: Option<Rollout>,
}

impl State {
    /// Reads the data of the record.
    pub fn decode(data: Option<&Value>) -> State {
        fn read<T: DeserializeOwned>(data: Option<&Value>, key: &str) -> Option<T> {
            serde_json::from_value::<Raw>(data?[key].clone()).ok()?.parse()
        }
        State {
            brake: read(data, "brake").unwrap_or_default(),
            division: read(data, "division"),
            rollout: read(data, "rollout"),
        }
    }

    /// Builds the data of the record.
    pub fn encode(&self) -> Value {
        let parts =
            [("brake", json!(self.brake)), ("division", json!(self.division)), ("rollout", json!(self.rollout))];
        Value::from_iter(
            parts.into_iter().filter(|(_, part)| !part.is_null()).map(|(key, part)| (key, json!(Raw::of(&part)))),
        )
    }
}
