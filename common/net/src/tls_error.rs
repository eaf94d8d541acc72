//! Finds the TLS error behind a failed request.

use std::error::Error;
use std::io;

use rustls::AlertDescription;

/// Returns the error of rustls among an error and its sources.
pub fn find<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    if let Some(found) = error.downcast_ref() {
        return Some(found);
    }
    match error.downcast_ref::<io::Error>() {
        // The source of an I/O error is not the error that it wraps, but the source of that one.
        Some(error) => find(error.get_ref()?),
        None => find(error.source()?),
    }
}

/// Whether this client refused the server's certificate.
pub fn is_server_certificate_refused(error: &(dyn Error + 'static)) -> bool {
    matches!(find(error), Some(rustls::Error::InvalidCertificate(_)))
}

/// Whether either side refused the other's certificate, or the lack of one.
pub fn is_certificate_refused(error: &(dyn Error + 'static)) -> bool {
    match find(error) {
        Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented) => true,
        Some(rustls::Error::AlertReceived(alert)) => CERTIFICATE_ALERTS.contains(alert),
        _ => false,
    }
}

/// The alerts with which a server refuses a client certificate (RFC 8446, section 6.2).
const CERTIFICATE_ALERTS: [AlertDescription; 7] = [
    AlertDescription::BadCertificate,
    AlertDescription::CertificateExpired,
    AlertDescription::CertificateRequired,
    AlertDescription::CertificateRevoked,
    AlertDescription::CertificateUnknown,
    AlertDescription::UnknownCA,
    AlertDescription::UnsupportedCertificate,
];

#[cfg(test)]
mod tests {
    use rustls::CertificateError;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot connect")]
    struct Wrapper(#[source] io::Error);

    fn classify(cause: impl Error + Send + Sync + 'static) -> (bool, bool) {
        let error = Wrapper(io::Error::other(io::Error::other(cause)));
        (is_server_certificate_refused(&error), is_certificate_refused(&error))
    }

    #[test]
    fn refusals_are_found_inside_nested_io_errors() {
        assert_eq!(classify(rustls::Error::from(CertificateError::UnknownIssuer)), (true, true));
        assert_eq!(classify(rustls::Error::AlertReceived(AlertDescription::UnknownCA)), (false, true));
        assert_eq!(classify(rustls::Error::AlertReceived(AlertDescription::InternalError)), (false, false));
    }

    #[test]
    fn the_word_certificate_in_a_message_is_no_refusal() {
        assert_eq!(classify(io::Error::other("cannot resolve certificates.example.com")), (false, false));
    }
}
