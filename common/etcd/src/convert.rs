//! Conversions between the types of `common-etcd-core` and etcd's protobuf messages.

use bytes::Bytes;
use common_etcd_core::kv::{Event, KeyRange, KeyValue};
use common_etcd_core::request::{Compare, Op, Txn};

use crate::proto;

/// The lowest possible key. As a range end, it means unbounded.
const ZERO: Bytes = Bytes::from_static(b"\0");

/// `key` and `range_end` of a request. etcd refuses an empty start, and an empty end means a single key.
pub(crate) fn key_and_range_end(range: &KeyRange) -> (Bytes, Bytes) {
    let or_zero = |key: &Bytes| if key.is_empty() { ZERO } else { key.clone() };
    (or_zero(&range.start), or_zero(&range.end))
}

pub(crate) fn key_value(kv: proto::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        value: kv.value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        lease: kv.lease,
    }
}

/// Converts an event and its previous value, if requested. Returns `None` for an event without a key, which etcd never
/// sends.
pub(crate) fn event(event: proto::Event) -> Option<(Event, Option<KeyValue>)> {
    // Copy, so that the queues' byte counts are accurate. A slice would keep the whole response in memory: at least 8
    // KiB with gzip.
    let copy_kv = |kv: proto::KeyValue| {
        let key = Bytes::copy_from_slice(&kv.key);
        let value = Bytes::copy_from_slice(&kv.value);
        KeyValue { key, value, ..key_value(kv) }
    };
    let kv = copy_kv(event.kv?);
    let change = if event.r#type == proto::EVENT_DELETE {
        Event::Delete { key: kv.key, revision: kv.mod_revision }
    } else {
        Event::Put(kv)
    };
    Some((change, event.prev_kv.map(copy_kv)))
}

pub(crate) fn txn(txn: Txn) -> proto::TxnRequest {
    let ops = |ops: Vec<Op>| ops.into_iter().map(op).collect();
    proto::TxnRequest {
        compare: txn.compares.into_iter().map(compare).collect(),
        success: ops(txn.success),
        failure: ops(txn.failure),
    }
}

fn compare(compare: Compare) -> proto::Compare {
    use proto::compare_target::{CREATE, MOD, VALUE};
    let of = |target, key| proto::Compare { target, key, ..Default::default() };
    match compare {
        Compare::Value { key, value } => proto::Compare { value: Some(value), ..of(VALUE, key) },
        Compare::CreateRevision { key, revision } => {
            proto::Compare { create_revision: Some(revision), ..of(CREATE, key) }
        }
        Compare::ModRevision { key, revision } => proto::Compare { mod_revision: Some(revision), ..of(MOD, key) },
    }
}

fn op(op: Op) -> proto::RequestOp {
    let mut request = proto::RequestOp::default();
    match op {
        Op::Put { key, value, lease } => request.put = Some(proto::PutRequest { key, value, lease }),
        Op::Delete { key } => request.delete_range = Some(proto::DeleteRangeRequest { key }),
        Op::Get { key } => request.range = Some(proto::RangeRequest { key, ..Default::default() }),
    }
    request
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    const K: Bytes = Bytes::from_static(b"k");
    const V: Bytes = Bytes::from_static(b"v");

    #[test]
    fn unbounded_range_start_and_end_are_encoded_as_a_zero_byte() {
        assert_eq!(key_and_range_end(&KeyRange::prefix(b"")), (ZERO, ZERO));
        assert_eq!(key_and_range_end(&KeyRange::prefix(b"k")), (K, Bytes::from_static(b"l")));
    }

    /// The expected bytes are derived from etcd's `rpc.proto`.
    #[test]
    fn a_transaction_encodes_as_etcd_expects() {
        let request = txn(Txn {
            compares: vec![
                Compare::Value { key: K, value: V },
                Compare::CreateRevision { key: K, revision: 0 },
                Compare::ModRevision { key: K, revision: 300 },
            ],
            success: vec![Op::Put { key: K, value: V, lease: 7 }, Op::Delete { key: K }],
            failure: vec![Op::Get { key: K }],
        });
        let expected: &[&[u8]] = &[
            b"\x0a\x08\x10\x03\x1a\x01k\x3a\x01v",
            b"\x0a\x07\x10\x01\x1a\x01k\x28\x00",
            b"\x0a\x08\x10\x02\x1a\x01k\x30\xac\x02",
            b"\x12\x0a\x12\x08\x0a\x01k\x12\x01v\x18\x07",
            b"\x12\x05\x1a\x03\x0a\x01k",
            b"\x1a\x05\x0a\x03\x0a\x01k",
        ];
        assert_eq!(request.encode_to_vec(), expected.concat());
    }

    #[test]
    fn a_watch_request_encodes_as_etcd_expects() {
        let create = proto::WatchCreateRequest {
            key: K,
            range_end: ZERO,
            start_revision: 5,
            progress_notify: true,
            prev_kv: true,
            fragment: true,
        };
        let request = proto::WatchRequest { create: Some(create), progress: None };
        assert_eq!(request.encode_to_vec(), b"\x0a\x0e\x0a\x01k\x12\x01\x00\x18\x05\x20\x01\x30\x01\x40\x01");
        let progress = proto::WatchProgressRequest {};
        let request = proto::WatchRequest { create: None, progress: Some(progress) };
        assert_eq!(request.encode_to_vec(), b"\x1a\x00");
    }

    #[test]
    fn watch_response_decodes() {
        // header {cluster 1, revision 9}, watch id 0, fragment, one put with version 4 and lease 2, one delete with the value before.
        let bytes = b"\x0a\x04\x08\x01\x18\x09\x38\x01\
            \x5a\x10\x12\x0e\x0a\x01k\x10\x08\x18\x09\x20\x04\x2a\x01v\x30\x02\
            \x5a\x15\x08\x01\x12\x05\x0a\x01k\x18\x09\x1a\x0a\x0a\x01k\x10\x08\x18\x08\x2a\x01v";
        let response = proto::WatchResponse::decode(&bytes[..]).unwrap();
        assert!(response.fragment && !response.created && !response.canceled);
        assert_eq!(response.header.map(|header| (header.cluster_id, header.revision)), Some((1, 9)));
        let events: Vec<_> = response.events.into_iter().filter_map(event).collect();
        let put = KeyValue { key: K, value: V, create_revision: 8, mod_revision: 9, lease: 2 };
        let before = KeyValue { key: K, value: V, create_revision: 8, mod_revision: 8, lease: 0 };
        assert_eq!(events, [(Event::Put(put), None), (Event::Delete { key: K, revision: 9 }, Some(before))]);
    }

    #[test]
    fn txn_response_decoding_skips_put_and_delete_results() {
        // succeeded; responses: put (tag 2), range (tag 1) with one key, delete (tag 3).
        let bytes = b"\x10\x01\x1a\x02\x12\x00\x1a\x07\x0a\x05\x12\x03\x0a\x01k\x1a\x04\x1a\x02\x10\x01";
        let response = proto::TxnResponse::decode(&bytes[..]).unwrap();
        assert!(response.succeeded);
        let found: Vec<usize> =
            response.responses.iter().filter_map(|op| op.range.as_ref()).map(|range| range.kvs.len()).collect();
        assert_eq!(found, [1]);
    }
}
