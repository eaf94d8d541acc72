//! Loads token and CA files. kube reloads a file when it changes, but cannot normalize it. A file with extra white
//! space or another encoding is therefore read only once.

use std::path::Path;

use common_runtime::input::{TOKEN_BYTES_MAX, read_text};
use common_runtime::pem;
use http::HeaderValue;
use kube::Config;
use kube::config::AuthInfo;
use secrecy::ExposeSecret;

use crate::error::ClientError;

/// Sets the token from a file.
pub(crate) fn use_token(user: &mut AuthInfo, file: &Path) -> Result<(), ClientError> {
    let text = read_text(file, TOKEN_BYTES_MAX).map_err(|source| ClientError::Unreadable(file.to_owned(), source))?;
    match text.trim() {
        "" => return Err(ClientError::TokenEmpty(file.to_owned())),
        token if is_normalized(file, token) => user.token_file = Some(file.display().to_string()),
        token => user.token = Some(token.to_owned().into()),
    }
    Ok(())
}

/// Refuses a token that is not valid in a header, for which kube would panic.
pub(crate) fn check_token(user: &AuthInfo) -> Result<(), ClientError> {
    let is_valid = user.token.as_ref().is_none_or(|token| HeaderValue::from_str(token.expose_secret()).is_ok());
    if is_valid { Ok(()) } else { Err(ClientError::TokenNotAscii) }
}

/// Sets the CA certificates from a file.
pub(crate) fn use_authorities(config: &mut Config, file: &Path) -> Result<(), ClientError> {
    let text = read_pem(file)?;
    let found = pem::certificates(&text).map_err(|source| ClientError::Pem(file.display().to_string(), source))?;
    config.root_cert_file = is_normalized(file, &text).then(|| file.to_owned());
    config.root_cert = Some(found.iter().map(|certificate| certificate.to_vec()).collect());
    Ok(())
}

pub(crate) fn read_pem(file: &Path) -> Result<String, ClientError> {
    pem::read(file).map_err(|source| ClientError::Unreadable(file.to_owned(), source))
}

/// Whether normalization left the file's content unchanged.
fn is_normalized(file: &Path, text: &str) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.len() == text.len() as u64)
}
