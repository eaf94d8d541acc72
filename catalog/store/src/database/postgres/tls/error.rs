//! The reasons why the TLS settings cannot be used.

use std::io;

use common_runtime::pem::PemError;

/// A failure to build the client's TLS configuration. `file` is the parameter, with its path if it has one.
#[derive(Debug, thiserror::Error)]
pub(super) enum SetupError {
    #[error("sslmode=verify-full needs the server's name: set host beside hostaddr")]
    NoHostName,
    #[error("{file} does not exist: this sslmode needs a file with the root certificate")]
    NoRootCertificate { file: String },
    #[error("sslcert has no key: set sslkey")]
    NoKey,
    #[error("cannot use {file}: {problem}")]
    File { file: String, problem: FileError },
    #[error(transparent)]
    Versions(#[from] rustls::Error),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// The reason why a certificate or a key cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Pem(#[from] PemError),
    #[error("it is not a plain file")]
    NotPlainFile,
    #[error("it has a passphrase: set sslpassword")]
    NoPassword,
    #[error("sslpassword does not decrypt it")]
    WrongPassword,
}
