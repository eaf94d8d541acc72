//! Publishes Kubernetes Events.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::Client;
use kube::runtime::events::{Event, EventType, Recorder};

/// The API server's size limit for an Event's note.
const NOTE_BYTES_MAX: usize = 1_024;

/// An Event of the type Warning.
pub fn warning(reason: &str, action: &str, note: &str) -> Event {
    Event {
        type_: EventType::Warning,
        reason: reason.into(),
        note: Some(note.into()),
        action: action.into(),
        secondary: None,
    }
}

/// Publishes an Event about `object`, and truncates its note to the API server's limit. `cluster` is a name for messages.
pub async fn publish_event(
    cluster: &str,
    client: Client,
    reporter: &str,
    object: &ObjectReference,
    mut event: Event,
) -> Result<(), common_kube::Error> {
    if let Some(note) = &mut event.note {
        note.truncate(note.floor_char_boundary(NOTE_BYTES_MAX));
    }
    // A shared recorder would merge Events with different notes into a series.
    let recorder = Recorder::new(client, reporter.into());
    common_kube::request(cluster, "publish an Event", recorder.publish(&event, object)).await
}
