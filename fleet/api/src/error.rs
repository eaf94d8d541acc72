//! Errors of the parsers that flags and Secrets share.

/// An invalid setting. Each variant names the form that was expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("expected a namespace: at most 63 lower-case letters, digits and inner dashes")]
    Namespace,
    #[error("expected a UUID, as in the column CLUSTER ID of `kubectl get clsrr`")]
    ClusterId,
    #[error("expected sha256: followed by 64 hexadecimal digits")]
    CaHash,
    #[error("expected an HTTPS URL without credentials, like https://api.example.com:6443")]
    HttpsUrl,
}
