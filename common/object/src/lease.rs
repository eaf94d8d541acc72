//! Reads and writes the Lease objects of `coordination.k8s.io/v1`.
//!
//! Tags are those of k8s.io/api v0.36.3, `coordination/v1/generated.proto`.

use crate::stored::{Object, unix_seconds};
use crate::wire::{Message, number_at};
use crate::{PROTOBUF, header};

/// The fields of a Lease that decide an election. Times are Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub created: u64,
    pub labels: Vec<(String, String)>,
    /// Empty if the Lease is free.
    pub holder: String,
    pub duration_seconds: Option<u64>,
    pub renewed: Option<u64>,
}

impl Lease {
    /// Decodes a decrypted value. Returns `None` unless it is a Lease.
    pub fn decode(plain: &[u8]) -> Option<Lease> {
        let header = header(plain).ok().filter(|header| header.kind == "Lease")?;
        let object = Object::of(plain)?;
        let renewed = match &object {
            Object::Protobuf(lease) => number_at(lease, &[2, 4], 1),
            Object::Document(lease) => {
                lease["spec"]["renewTime"].as_str().and_then(unix_seconds).map(i64::unsigned_abs)
            }
        };
        Some(Lease {
            namespace: header.namespace,
            name: header.name,
            uid: header.uid,
            created: header.created.unwrap_or(0).unsigned_abs(),
            labels: header.labels,
            holder: object.text(&[2, 1], "/spec/holderIdentity"),
            duration_seconds: object.number(&[2], 2, "/spec/leaseDurationSeconds"),
            renewed,
        })
    }

    /// Encodes the Lease in protobuf, which an API server reads whatever its storage media type. The creation time is
    /// also written as `acquireTime`, because some clients require that field.
    pub fn encode(&self) -> Vec<u8> {
        let time = |seconds| Message::default().number(1, seconds).number(2, 0);
        let mut metadata = Message::default()
            .bytes(1, &self.name)
            .bytes(3, &self.namespace)
            .bytes(5, &self.uid)
            .bytes(8, time(self.created));
        for (key, value) in &self.labels {
            metadata = metadata.bytes(11, Message::default().bytes(1, key).bytes(2, value));
        }
        let mut spec = Message::default().bytes(1, &self.holder);
        if let Some(seconds) = self.duration_seconds {
            spec = spec.number(2, seconds);
        }
        spec = spec.bytes(3, time(self.created));
        if let Some(renewed) = self.renewed {
            spec = spec.bytes(4, time(renewed));
        }
        let object = Message::default().bytes(1, metadata).bytes(2, spec.number(5, 0));
        let type_meta = Message::default().bytes(1, "coordination.k8s.io/v1").bytes(2, "Lease");
        let envelope = Message::default().bytes(1, type_meta).bytes(2, object).bytes(3, "").bytes(4, "");
        [PROTOBUF, envelope.as_ref()].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protobuf_and_json_decode_to_the_same_lease() {
        let json = br#"{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"name": "lock", "namespace": "shop", "uid": "u", "labels": {"a": "b"},
                         "creationTimestamp": "2026-01-01T00:00:00Z"},
            "spec": {"holderIdentity": "pod", "leaseDurationSeconds": 2000000000,
                     "renewTime": "2026-01-01T00:00:07.123456Z"}}"#;
        let lease = Lease::decode(json).unwrap();
        assert_eq!(lease.holder, "pod");
        assert_eq!(lease.duration_seconds, Some(2_000_000_000));
        assert_eq!(lease.renewed, Some(lease.created + 7));
        assert_eq!(Lease::decode(&lease.encode()), Some(lease));
        assert_eq!(Lease::decode(br#"{"kind": "Secret", "metadata": {}}"#), None);
    }
}
