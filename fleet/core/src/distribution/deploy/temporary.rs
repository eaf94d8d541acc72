//! Recognizes the errors of a deployment that can pass without a change of the spec.

/// Parts of the messages of Helm, of Go's HTTP client and of API servers, in lower case.
const TEMPORARY_CAUSES: &[&str] = &[
    // Another feed may still create the CRD, the Namespace, the ServiceAccount or the webhook's server.
    "no matches for kind",
    "could not find the requested resource",
    "error looking up service account",
    "failed calling webhook",
    "conversion webhook",
    "unable to retrieve the complete list of server apis",
    // A controller or another writer has yet to finish.
    "because it is being terminated",
    "object is being deleted",
    "the object has been modified",
    "status unknown for quota",
    "exceeded quota",
    "another operation (",
    // A server is down or overloaded.
    "cluster unreachable",
    "connection refused",
    "connection reset",
    "i/o timeout",
    "handshake timeout",
    "no such host",
    "no route to host",
    "\": eof",
    "etcdserver: leader changed",
    "etcdserver: request timed out",
    "currently unable to handle",
    "too many requests",
    "500 internal server error",
    "client.timeout exceeded",
    "server misbehaving",
    "network is unreachable",
    "bad gateway",
    "service unavailable",
    "gateway timeout",
];

/// Whether an error message names a temporary cause. Helm has no exit code for them.
pub fn has_temporary_cause(message: &str) -> bool {
    let message = message.to_ascii_lowercase();
    let lacks_namespace = message.contains("namespaces \"") && message.contains("\" not found");
    lacks_namespace || TEMPORARY_CAUSES.iter().any(|cause| message.contains(cause))
}
