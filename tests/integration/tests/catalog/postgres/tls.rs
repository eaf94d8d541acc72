//! TLS modes, server certificates and client certificates, compared with psql.

use std::fs;

use anyhow::{Result, ensure};
use etcd_sync_catalog_store::{Access, StorageArgs, Store};
use etcd_sync_harness::postgres::Postgres;
use tokio::process::Command;

use super::comparison::{Case, Clients, ensure_none};

const RULES: &str = "hostssl all client all cert
    hostssl all scram all scram-sha-256
    hostssl all unencrypted all reject
    hostnossl all client,encrypted all reject
    host all encrypted,unencrypted all trust
    host all all all md5";

const USERS: &str = "CREATE USER client SUPERUSER; CREATE USER encrypted SUPERUSER; CREATE USER unencrypted SUPERUSER;
    SET password_encryption = 'scram-sha-256'; CREATE USER scram SUPERUSER PASSWORD '{password}'";

const UNTRUSTED: &str = "!does not lead to a trusted root CA";
const VERIFIED: &str = "sslmode=verify-full sslrootcert=root.crt";

const WITHOUT_TLS: &[Case] = &[
    ("sslmode=prefer sslrootcert=root.crt", "plain"),
    ("sslmode=require", "!the server has no TLS"),
    ("PGREQUIRESSL=1 | postgres://", "!the server has no TLS"),
    ("postgres://?ssl=true", "!the server has no TLS"),
    ("user=scram channel_binding=require", "!channel binding"),
];

const VERSION_1: &[Case] = &[
    ("postgres://", "TLSv1.3"),
    ("sslmode=disable sslrootcert=root.crt", "plain"),
    ("sslmode=allow", "plain"),
    ("sslmode=allow user=encrypted", "TLS"),
    ("sslmode=allow user=encrypted sslrootcert=other.crt", UNTRUSTED),
    ("sslmode=prefer user=unencrypted", "plain"),
    ("sslmode=prefer sslrootcert=root.crt", "TLS"),
    ("sslmode=prefer sslrootcert=other.crt", "without TLS, because"),
    ("sslmode=require", "TLS"),
    ("sslmode=require user=unencrypted", "!pg_hba.conf"),
    ("sslmode=require sslrootcert=root.crt host=127.0.0.1", "TLS"),
    ("postgres://?sslmode=require&sslrootcert=other.crt", UNTRUSTED),
    ("sslmode=require sslrootcert=missing", "is not verified"),
    ("sslmode=require sslrootcert=root.key", "!holds no certificate"),
    ("sslmode=verify-ca sslrootcert=bundle.crt host=127.0.0.1", "TLS"),
    ("SSL_CERT_FILE=root.crt | sslmode=verify-ca", "!does not exist"),
    ("SSL_CERT_FILE=root.crt | sslmode=verify-ca sslrootcert=other.crt", UNTRUSTED),
    ("sslmode=verify-full", UNTRUSTED),
    ("sslmode=verify-full sslrootcert=missing", "!does not exist"),
    (VERIFIED, "TLS"),
    ("sslmode=verify-full sslrootcert=version-1.crt", UNTRUSTED),
    ("PGSSLMODE=verify-full PGSSLROOTCERT=root.crt | host=127.0.0.1", "!is for \"localhost\""),
    ("PGHOST= | sslmode=verify-full sslrootcert=root.crt hostaddr=127.0.0.1", "!needs the server's name"),
    ("HOME=home | sslmode=verify-full user=client", "/CN=client"),
    ("HOME=revoking | sslmode=require", "!is revoked"),
    ("sslmode=require sslrootcert=root.crt sslcrl=empty.crl", "TLS"),
    ("sslmode=require sslrootcert=root.crt sslcrl=revoked.crl", "!is revoked"),
    ("sslmode=require sslrootcert=root.crt sslcrl=other.crl", "!no current revocation list"),
    ("sslmode=require sslrootcert=root.crt sslcrl=missing", "ignoring the revocation list"),
    ("sslmode=require sslrootcert=root.crt sslcrldir=lists", "!is revoked"),
    ("sslmode=require sslcrl=revoked.crl", "ignoring sslcrl"),
    ("sslmode=require ssl_max_protocol_version=TLSv1.2 sslsni=0", "TLSv1.2"),
    ("ssl_min_protocol_version=TLSv1.3 ssl_max_protocol_version=TLSv1.2", "!raise it"),
    ("user=scram channel_binding=require", "scram"),
    ("channel_binding=require", "!channel binding"),
    ("user=client sslmode=require", "!client certificate"),
    ("user=client sslcert=client.crt sslkey=client.key", "/CN=client"),
    ("user=client sslcert=client.crt sslkey=sec1.key", "/CN=client"),
    ("user=client sslcert=client.crt sslkey=der.key", "/CN=client"),
    ("user=client sslcert=client-rsa.crt sslkey=pkcs1.key", "/CN=client"),
    ("user=client sslcert=client.crt sslkey=aes.key sslpassword=phrase", "/CN=client"),
    ("user=client sslcert=client.crt sslkey=des.key sslpassword=phrase", "/CN=client"),
    ("user=client sslcert=client.crt sslkey=aes.key sslpassword=wrong", "!does not decrypt"),
    ("user=client sslcert=client.crt sslkey=root.key", "!does not belong"),
    ("user=client sslcert=client-chain.crt sslkey=client-chain.key sslrootcert=bundle.crt", "/CN=client"),
    ("sslcert=client-chain.crt sslkey=client-chain.key", "!cannot connect"),
    ("sslcert=missing", "no client certificate is sent"),
];

/// The server's certificates, each with its cases.
const CERTIFICATES: &[(&str, &[Case])] = &[
    (
        "self-signed",
        &[
            ("sslmode=require", "TLS"),
            ("postgres://?sslmode=verify-full&sslrootcert=self-signed.crt", "TLS"),
            ("sslmode=verify-ca sslrootcert=self-signed.crt ssl_max_protocol_version=TLSv1.2", "TLSv1.2"),
            (VERIFIED, UNTRUSTED),
        ],
    ),
    (
        "names",
        &[
            ("HOME=home | sslmode=verify-full host=127.0.0.1 user=scram channel_binding=require", "scram"),
            ("HOME=home | sslmode=verify-full hostaddr=127.0.0.1 host=::1", "TLS"),
            ("HOME=home | sslmode=verify-full hostaddr=127.0.0.1 host=A.db.example.com", "TLS"),
            ("HOME=home | sslmode=verify-full hostaddr=127.0.0.1 host=a.b.db.example.com", "!not for"),
            ("HOME=home | sslmode=verify-full hostaddr=127.0.0.1 host=common.example.com", "!not for"),
            ("sslmode=verify-full sslrootcert=other.crt", UNTRUSTED),
            ("sslmode=verify-full sslrootcert=expired-root.crt", "!has expired"),
            ("sslmode=verify-full sslrootcert=renewed.crt sslcrl=same-name.crl", "TLS"),
            ("sslmode=require sslrootcert=root.crt sslcrl=names.crl", "!is revoked"),
            ("sslmode=require sslrootcert=root.crt sslcrl=names-v1.crl", "!is revoked"),
            ("sslmode=require sslrootcert=root.crt sslcrl=root.crl", "!is revoked"),
        ],
    ),
    ("address", &[("HOME=home | sslmode=verify-full host=127.0.0.1", "TLS"), (VERIFIED, "!not for")]),
    ("old-chain", &[("sslmode=verify-full sslrootcert=old-root.crt hostaddr=127.0.0.1 host=db.example.com", "TLS")]),
    (
        "chain",
        &[
            (VERIFIED, "TLS"),
            ("sslmode=verify-ca sslrootcert=limited.crt", UNTRUSTED),
            ("sslmode=verify-ca sslrootcert=middle.crt sslcrl=empty.crl", UNTRUSTED),
            ("sslmode=verify-ca sslrootcert=root.crt sslcrl=empty.crl", "!no current revocation list"),
        ],
    ),
    ("alone", &[(VERIFIED, UNTRUSTED), ("sslmode=verify-full sslrootcert=bundle.crt", "TLS")]),
    ("expired", &[(VERIFIED, "!has expired"), ("sslmode=require", "TLS")]),
    ("for-clients", &[(VERIFIED, "!not meant for servers")]),
    ("for-netscape-clients", &[(VERIFIED, "!not meant for servers")]),
    (
        "with-list",
        &[
            ("sslmode=require sslrootcert=root.crt sslcrl=first.crl", "TLS"),
            ("sslmode=require sslrootcert=root.crt sslcrl=second.crl", "!no current revocation list"),
            ("sslmode=require sslrootcert=root.crt sslcrl=authorities.crl", "!no current revocation list"),
            ("sslmode=require sslrootcert=root.crt sslcrl=critical.crl", "!no current revocation list"),
            ("sslmode=require sslrootcert=root.crt sslcrl=damaged.crl", "ignoring the revocation list"),
        ],
    ),
    (
        "signs-no-lists",
        &[("sslmode=require sslrootcert=signs-no-lists.crt sslcrl=signs-no-lists.crl", "!no current revocation list")],
    ),
    ("critical", &[(VERIFIED, "!unknown critical")]),
    ("below-leaf", &[(VERIFIED, "!is no CA"), ("sslmode=verify-ca sslrootcert=names.crt", "!is no CA")]),
    ("below-version-1", &[(VERIFIED, "!is no CA"), ("sslmode=verify-ca sslrootcert=version-1.crt", "!is no CA")]),
    (
        "below-limit",
        &[
            (VERIFIED, "!may not have CAs below it"),
            ("sslmode=verify-ca sslrootcert=middle.crt", "!may not have CAs below it"),
            ("sslmode=verify-ca sslrootcert=deep-bundle.crt", "!may not have CAs below it"),
        ],
    ),
    ("permitted", &[("sslmode=verify-ca sslrootcert=root.crt", "TLS")]),
    ("forbidden", &[("sslmode=verify-ca sslrootcert=root.crt", "!nameConstraints")]),
    ("v3-chain", &[(VERIFIED, "TLS")]),
    ("v3-self-signed", &[("sslmode=verify-full sslrootcert=v3-self-signed.crt", "TLS"), (VERIFIED, UNTRUSTED)]),
    ("v3-expired", &[(VERIFIED, "!has expired")]),
    ("v3-signs-lists", &[(VERIFIED, "!not meant for servers")]),
    ("v3-below-key-usage", &[(VERIFIED, "!is no CA")]),
    (
        "v3-below-limit",
        &[
            ("sslmode=verify-ca sslrootcert=middle.crt", "!may not have CAs below it"),
            ("sslmode=verify-ca sslrootcert=deep-bundle.crt", "!may not have CAs below it"),
        ],
    ),
    ("v3-forbidden", &[("sslmode=verify-ca sslrootcert=root.crt", "!nameConstraints")]),
    (
        "v3-unusual-names",
        &[
            ("HOME=home | sslmode=verify-full hostaddr=127.0.0.1 host=db.svc", "TLS"),
            ("HOME=home | sslmode=verify-full host=127.0.0.1", "TLS"),
            ("HOME=home | sslmode=verify-full hostaddr=127.0.0.1 host=localhost.", "!not for"),
        ],
    ),
    ("authority", &[(VERIFIED, "TLS")]),
    ("sha-1", &[("sslmode=verify-full sslrootcert=sha-1.crt", "TLS")]),
    (
        "policy",
        &[
            (VERIFIED, "TLS"),
            ("sslmode=verify-full sslrootcert=other.crt", UNTRUSTED),
            ("sslmode=require sslrootcert=root.crt sslcrl=policy.crl", "!is revoked"),
        ],
    ),
    ("spelling", &[(VERIFIED, "TLS")]),
    ("constraints", &[(VERIFIED, "TLS")]),
    ("forbidden-uri", &[(VERIFIED, "!nameConstraints")]),
    ("rollover", &[(VERIFIED, "TLS")]),
    ("long", &[(VERIFIED, "TLS")]),
    ("version-1", VERSION_1),
];

/// Cases that cannot be compared with psql 15: parameters of later libpq releases, and deliberate differences.
const BEYOND_PSQL_15: &[Case] = &[
    ("SSL_CERT_FILE=root.crt | sslrootcert=system", "TLS"),
    ("SSL_CERT_FILE=root.crt | sslrootcert=system host=127.0.0.1", "!not for"),
    ("SSL_CERT_FILE=root.crt | sslmode=verify-full", "trusts the system's CAs"),
    ("sslrootcert=system", UNTRUSTED),
    ("HOME=home | sslcertmode=disable user=client", "!client certificate"),
    ("user=client sslcert=client.crt sslkey=public.key", "/CN=client"),
    ("user=client sslcert=client.crt sslkey=public.key", "change its mode"),
];

const STORAGE_CONFIG: &str =
    "type: postgres\ndsn: ''\nhost: localhost\ndatabase: postgres\nuser: client\nsslMode: require
sslRootCertFile: root.crt\nsslCertFile: client.crt\nsslKeyFile: aes.key\nparams: {sslpassword: phrase}";

#[tokio::test]
async fn tls_works_as_in_psql() -> Result<()> {
    let server = Postgres::start().await?;
    let clients = Clients::new(&server).await?;
    let script = include_str!("certificates.sh");
    let output = Command::new("bash").args(["-c", script]).current_dir(clients.directory()).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Postgres::sql(&server.url(), &clients.expand(USERS))?;
    let read = |name: &str| fs::read_to_string(clients.directory().join(name));
    server.write("pg_hba.conf", RULES)?;
    server.write("root.crt", &read("root.crt")?)?;
    let serve = async |name: &str| {
        let [certificate, key] = ["crt", "key"].map(|extension| format!("{name}.{extension}"));
        server.write(&certificate, &read(&certificate)?)?;
        server.write(&key, &read(&key)?)?;
        server
            .set(&[("ssl", "on"), ("ssl_ca_file", "root.crt"), ("ssl_key_file", &key), ("ssl_cert_file", &certificate)])
            .await
    };

    let mut differences = clients.compare(WITHOUT_TLS).await?;
    for &(name, cases) in CERTIFICATES {
        serve(name).await?;
        differences.extend(clients.compare(cases).await?.iter().map(|difference| format!("{name}: {difference}")));
    }
    differences.extend(clients.check("--database", BEYOND_PSQL_15).await?);
    fs::write(clients.directory().join("good.yaml"), STORAGE_CONFIG)?;
    fs::write(clients.directory().join("other.yaml"), STORAGE_CONFIG.replace("root.crt", "other.crt"))?;
    differences
        .extend(clients.check("--storage-config", &[("good.yaml", "/CN=client"), ("other.yaml", UNTRUSTED)]).await?);
    // Unlike psql, the catalog needs no root CA above a trusted intermediate one.
    for name in ["alone", "chain", "v3-chain"] {
        serve(name).await?;
        differences
            .extend(clients.check("--database", &[("sslmode=verify-full sslrootcert=middle.crt", "TLS")]).await?);
    }
    // The fallback would accept this chain, but webpki has reported a bad signature for a CA with the same name.
    serve("constraints").await?;
    differences.extend(clients.check("--database", &[("sslmode=verify-ca sslrootcert=renewed.crt", UNTRUSTED)]).await?);
    ensure_none(&differences)?;

    // An open store reads the replaced CA file when it connects again.
    let roots = clients.directory().join("root.crt");
    let url = format!("{}?sslmode=verify-ca&sslrootcert={}&application_name=open", server.url(), roots.display());
    let store = Store::open(&StorageArgs::url(url), Access::Read).await?;
    serve("self-signed").await?;
    let end = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = 'open'";
    Postgres::sql(&server.url(), end)?;
    ensure!(store.ping().await.is_err_and(|error| error.to_string().contains("cannot verify")));
    fs::write(roots, read("self-signed.crt")?)?;
    Ok(store.ping().await?)
}
