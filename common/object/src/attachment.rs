//! Makes a VolumeAttachment independent of its PersistentVolume.
//!
//! Tags are those of k8s.io/api v0.36.3, `storage/v1` and `core/v1`. The attacher reads either form of the source: see
//! `csiDetach` in github.com/kubernetes-csi/external-attacher.

use serde_json::json;

use crate::wire::{Message, edit_at, fields_at_path};
use crate::{Encoding, PROTOBUF, document};

/// Replaces the name of the volume in a decrypted VolumeAttachment with what a CSI attacher needs from that volume.
/// Returns `None` if the volume has no CSI source.
pub fn with_inline_volume(attachment: &[u8], volume: &[u8]) -> Option<Vec<u8>> {
    if Encoding::of(attachment)? != Encoding::Protobuf {
        let volume = document::parse(volume)?;
        let spec = json!({"csi": volume.pointer("/spec/csi")?, "accessModes": volume.pointer("/spec/accessModes")?});
        let mut attachment = document::parse(attachment)?;
        *attachment.pointer_mut("/spec/source")? = json!({"inlineVolumeSpec": spec});
        return serde_json::to_vec(&attachment).ok();
    }
    // The envelope has the object in its field 2, and the object has its spec in field 2.
    let volume = volume.strip_prefix(PROTOBUF)?;
    let csi = fields_at_path(volume, &[2, 2, 2, 22]).pop()?;
    let mut spec = Message::default().bytes(2, Message::default().bytes(22, csi));
    for access_mode in fields_at_path(volume, &[2, 2, 3]) {
        spec = spec.bytes(3, access_mode);
    }
    let source = Message::default().bytes(2, spec);
    let envelope = edit_at(&attachment[PROTOBUF.len()..], &[2, 2, 2], |_| source.as_ref().to_vec())?;
    Some([PROTOBUF, &envelope].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::header;

    #[test]
    fn only_a_csi_volume_is_inlined() {
        let attachment = br#"{"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment", "metadata": {},
            "spec": {"nodeName": "a", "source": {"persistentVolumeName": "data"}}}"#;
        assert_eq!(header(attachment).unwrap().bound_to, "data");
        let volume = br#"{"spec": {"csi": {"volumeHandle": "h"}, "accessModes": ["ReadWriteOnce"], "claimRef": {}}}"#;
        let inlined = document::parse(&with_inline_volume(attachment, volume).unwrap()).unwrap();
        let spec = json!({"csi": {"volumeHandle": "h"}, "accessModes": ["ReadWriteOnce"]});
        assert_eq!(inlined["spec"], json!({"nodeName": "a", "source": {"inlineVolumeSpec": spec}}));
        assert_eq!(with_inline_volume(attachment, br#"{"spec": {"nfs": {}, "accessModes": []}}"#), None);
    }
}
