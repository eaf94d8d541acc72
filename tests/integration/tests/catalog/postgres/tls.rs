//! TLS modes, server certificates and client certificates.

use std::fs;

use anyhow::{Result, ensure};
use etcd_sync_catalog_store::{Access, StorageArgs, Store};
use etcd_sync_harness::postgres::Postgres;
use tokio::process::Command;

use super::comparison::{Case, Clients, ensure_none};

const RULES: &str = "hostssl all client all cert
    hostssl all scram all scram-sha-256
    hostssl all unencrypted all reject
    host all all all md5";

const USERS: &str = "CREATE USER client SUPERUSER; CREATE USER unencrypted SUPERUSER PASSWORD '{password}';
    SET password_encryption = 'scram-sha-256'; CREATE USER scram SUPERUSER PASSWORD '{password}'";

const UNTRUSTED: &str = "!set sslrootcert to a file with the server's CA";
const WRONG_NAME: &str = "!add the host to the certificate's subjectAltName";
const UNSUPPORTED_FORM: &str = "!add its own certificate to sslrootcert";
const VERIFIED: &str = "sslmode=verify-full sslrootcert=root.crt";

const WITHOUT_TLS: &[Case] = &[
    ("sslmode=prefer sslrootcert=root.crt", "plain"),
    ("sslmode=require", "!does not support TLS"),
    (VERIFIED, "!does not support TLS"),
    ("PGREQUIRESSL=1 | postgres://", "!does not support TLS"),
    ("postgres://?ssl=true", "!does not support TLS"),
    ("user=scram channel_binding=require", "!channel binding"),
];

/// Without `sslmode`, psql would log in to a server that declines TLS.
const FILES_REQUIRE_TLS: &[Case] = &[
    ("sslrootcert=root.crt", "!does not support TLS"),
    ("PGSSLROOTCERT=root.crt | postgres://", "!does not support TLS"),
    ("HOME=home | postgres://", "!does not support TLS"),
    ("sslcert=client.crt sslkey=client.key", "!does not support TLS"),
];

const SETTINGS_AS_IN_PSQL: &[Case] = &[
    ("postgres://", "TLSv1.3"),
    ("sslmode=disable sslrootcert=missing", "plain"),
    ("sslmode=require", "TLS"),
    ("sslmode=require sslrootcert=root.crt host=127.0.0.1", "TLS"),
    ("postgres://?sslmode=require&sslrootcert=other.crt", UNTRUSTED),
    ("sslmode=require sslrootcert=root.key", "!holds no certificate"),
    ("sslmode=verify-ca sslrootcert=bundle.crt host=127.0.0.1", "TLS"),
    ("PGHOST= | sslmode=verify-ca sslrootcert=root.crt hostaddr=127.0.0.1", "TLS"),
    ("SSL_CERT_FILE=root.crt | sslmode=verify-ca", "!need a root certificate"),
    ("SSL_CERT_FILE=root.crt | sslmode=verify-full sslrootcert=other.crt", UNTRUSTED),
    (VERIFIED, "TLS"),
    ("PGSSLMODE=verify-full PGSSLROOTCERT=root.crt | host=127.0.0.1", WRONG_NAME),
    ("HOME=home | sslmode=verify-full hostaddr=127.0.0.1 host=db.example.com", WRONG_NAME),
    ("HOME=home | sslmode=verify-full user=client", "/CN=client"),
    ("HOME=revoking | sslmode=require", "!Revoked"),
    ("sslmode=require sslrootcert=root.crt sslcrl=empty.crl", "TLS"),
    ("sslmode=verify-ca sslrootcert=root.crt sslcrl=revoked.crl host=127.0.0.1", "!Revoked"),
    ("sslmode=require sslrootcert=root.crt sslcrl=other.crl", "!put a current revocation list"),
    ("sslmode=require ssl_max_protocol_version=TLSv1.2 sslsni=0", "TLSv1.2"),
    ("user=scram channel_binding=require", "scram"),
    ("channel_binding=require", "!channel binding"),
    ("user=client sslmode=require", "!client certificate"),
    ("user=client sslcert=client.crt sslkey=client.key", "/CN=client"),
    ("user=client sslcert=client.crt sslkey=encrypted.key sslpassword=phrase", "/CN=client"),
    ("user=client sslcert=client.crt sslkey=encrypted.key sslpassword=wrong", "!does not decrypt"),
    ("user=client sslcert=client.crt sslkey=root.key", "!does not belong"),
];

/// Deliberate differences, and parameters that psql 15 lacks.
const SETTINGS_UNLIKE_PSQL: &[Case] = &[
    ("sslmode=allow", "TLS"),
    // A failure of TLS leads neither to a second attempt without it, nor to the pooler, which has none.
    ("sslrootcert=other.crt", UNTRUSTED),
    ("sslrootcert=other.crt host=127.0.0.1,localhost port={pooler},{primary}", "!does not support TLS"),
    ("sslmode=prefer sslrootcert=other.crt", UNTRUSTED),
    ("sslmode=prefer sslrootcert=other.crt host=localhost,127.0.0.1 port={primary},{pooler}", UNTRUSTED),
    ("sslmode=prefer user=unencrypted", "!pg_hba.conf"),
    ("sslmode=require sslrootcert=missing", "!cannot use sslrootcert"),
    ("sslcert=missing", "!cannot use sslcert"),
    ("sslmode=require sslcrl=revoked.crl", "!need a root certificate"),
    ("sslmode=require sslrootcert=root.crt sslcrl=root.crt", "!holds no revocation list"),
    ("sslmode=require sslrootcert=root.crt sslcrl=version-1.crl", "!lists of version 2"),
    ("SSL_CERT_FILE=root.crt | sslrootcert=system", "TLS"),
    ("SSL_CERT_FILE=root.crt | sslrootcert=system host=127.0.0.1", WRONG_NAME),
    ("SSL_CERT_FILE=root.crt | sslmode=verify-full", "trusts the system's CAs"),
    ("SSL_CERT_FILE=other.crt | sslrootcert=system", UNTRUSTED),
    ("HOME=home | sslcertmode=disable user=client", "!client certificate"),
    ("user=client sslcert=client.crt sslkey=public.key", "/CN=client"),
    ("user=client sslcert=client.crt sslkey=encrypted.key", "!has a passphrase"),
];

/// The server's certificates, each with its cases.
const CERTIFICATES: &[(&str, &[Case])] = &[
    (
        "self-signed",
        &[
            ("sslmode=require", "TLS"),
            ("postgres://?sslmode=verify-full&sslrootcert=self-signed.crt", "TLS"),
            ("sslmode=verify-ca sslrootcert=self-signed.crt ssl_max_protocol_version=TLSv1.2", "TLSv1.2"),
            ("sslmode=verify-ca sslrootcert=self-signed-name.crt", UNSUPPORTED_FORM),
            ("SSL_CERT_FILE=self-signed.crt | sslrootcert=system", UNSUPPORTED_FORM),
        ],
    ),
    (
        "self-signed-name",
        &[
            ("sslmode=verify-full sslrootcert=self-signed-name.crt", "TLS"),
            ("sslmode=verify-full sslrootcert=self-signed-name.crt host=127.0.0.1", WRONG_NAME),
            ("sslmode=verify-ca sslrootcert=self-signed-name.crt host=127.0.0.1", "TLS"),
        ],
    ),
    ("self-signed-expired", &[("sslmode=verify-ca sslrootcert=self-signed-expired.crt", "!Expired")]),
    (
        "below-middle",
        &[
            (VERIFIED, UNTRUSTED),
            ("sslmode=verify-full sslrootcert=bundle.crt", "TLS"),
            ("sslmode=verify-full sslrootcert=middle.crt", "TLS"),
        ],
    ),
    ("expired", &[(VERIFIED, "!Expired"), ("sslmode=require", "TLS")]),
    ("common-name", &[(VERIFIED, WRONG_NAME), ("sslmode=verify-ca sslrootcert=root.crt", "TLS")]),
    (
        "version-1",
        &[
            ("sslmode=require", "TLS"),
            (VERIFIED, UNSUPPORTED_FORM),
            ("sslmode=verify-full sslrootcert=version-1.crt", "TLS"),
        ],
    ),
];

const STORAGE_CONFIG: &str =
    "type: postgres\ndsn: ''\nhost: localhost\ndatabase: postgres\nuser: client\nsslMode: verify-full
sslRootCertFile: root.crt\nsslCertFile: client.crt\nsslKeyFile: encrypted.key\nparams: {sslpassword: phrase}";

#[tokio::test]
async fn tls_settings_are_applied_or_refused() -> Result<()> {
    let (server, mut clients) = start().await?;
    let mut differences = clients.compare(WITHOUT_TLS).await?;
    differences.extend(clients.check("--database", FILES_REQUIRE_TLS).await?);

    serve(&server, &clients, "server").await?;
    let pooler = server.start_pooler().await?;
    clients.placeholders.push(("{pooler}", pooler.port.to_string()));
    differences.extend(clients.compare(SETTINGS_AS_IN_PSQL).await?);
    differences.extend(clients.check("--database", SETTINGS_UNLIKE_PSQL).await?);

    fs::write(clients.directory().join("good.yaml"), STORAGE_CONFIG)?;
    fs::write(clients.directory().join("other.yaml"), STORAGE_CONFIG.replace("root.crt", "other.crt"))?;
    let files = [("good.yaml", "/CN=client"), ("other.yaml", UNTRUSTED)];
    differences.extend(clients.check("--storage-config", &files).await?);
    ensure_none(&differences)
}

#[tokio::test]
async fn server_certificate_needs_a_valid_chain_or_a_pin() -> Result<()> {
    let (server, clients) = start().await?;
    let mut differences = Vec::new();
    for &(name, cases) in CERTIFICATES {
        serve(&server, &clients, name).await?;
        let found = clients.check("--database", cases).await?;
        differences.extend(found.iter().map(|difference| format!("{name}: {difference}")));
    }
    ensure_none(&differences)
}

#[tokio::test]
async fn replaced_root_file_is_read_for_the_next_connection() -> Result<()> {
    let (server, clients) = start().await?;
    serve(&server, &clients, "server").await?;
    let roots = clients.directory().join("root.crt");
    let url = format!("{}?sslmode=verify-ca&sslrootcert={}&application_name=open", server.url(), roots.display());
    let store = Store::open(&StorageArgs::url(url), Access::Read).await?;

    serve(&server, &clients, "self-signed").await?;
    let end = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = 'open'";
    Postgres::sql(&server.url(), end)?;
    ensure!(store.ping().await.is_err_and(|error| error.to_string().contains("invalid peer certificate")));

    fs::copy(clients.directory().join("self-signed.crt"), roots)?;
    Ok(store.ping().await?)
}

/// Starts a server without TLS, and creates the certificates in the clients' directory.
async fn start() -> Result<(Postgres, Clients)> {
    let server = Postgres::start().await?;
    let clients = Clients::new(&server).await?;
    let script = include_str!("certificates.sh");
    let output = Command::new("bash").args(["-c", script]).current_dir(clients.directory()).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Postgres::sql(&server.url(), &clients.expand(USERS))?;
    Ok((server, clients))
}

/// Makes the server use TLS with this certificate.
async fn serve(server: &Postgres, clients: &Clients, name: &str) -> Result<()> {
    let certificate = format!("{name}.crt");
    let key = format!("{name}.key");
    for file in ["root.crt", &certificate, &key] {
        server.write(file, &fs::read_to_string(clients.directory().join(file))?)?;
    }
    server.write("pg_hba.conf", RULES)?;
    server
        .set(&[("ssl", "on"), ("ssl_ca_file", "root.crt"), ("ssl_key_file", &key), ("ssl_cert_file", &certificate)])
        .await
}
