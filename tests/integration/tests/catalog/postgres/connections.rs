//! URLs, hosts, passwords and a pooler, compared with psql.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use anyhow::Result;
use etcd_sync_harness::ports;
use etcd_sync_harness::postgres::Postgres;

use super::comparison::{Case, Clients, ensure_none};

const EXCLUDED: &str = "!target_session_attrs excludes";

const CASES: &[Case] = &[
    ("postgresql://127.0.0.1:{closed},localhost:{replica},localhost:{primary}/postgres", "replica"),
    ("postgres://127.0.0.1:{closed},127.0.0.2:{closed}", "!\"127.0.0.2\", port"),
    ("host=unknown.invalid,localhost", "primary"),
    ("host=a,b hostaddr=127.0.0.1,127.0.0.1 port={closed},{replica}", "replica"),
    ("host=a,b hostaddr=127.0.0.1", "!different lengths"),
    ("postgres://localhost:{replica},localhost:{primary}?target_session_attrs=read-write", "primary"),
    ("postgres://localhost:{primary},localhost:{replica}?target_session_attrs=read-only", "replica"),
    ("PGTARGETSESSIONATTRS=read-only | postgres://", EXCLUDED),
    ("target_session_attrs=master", "!invalid value for option `target_session_attrs`"),
    ("port={replica} target_session_attrs=read-write", EXCLUDED),
    ("options='-c default_transaction_read_only=on' target_session_attrs=read-write", EXCLUDED),
    (
        "postgres://?keepalives=1&keepalives_idle=5&keepalives_interval=2&keepalives_count=2&tcp_user_timeout=90000",
        "primary",
    ),
    ("keepalives=0 connect_timeout=100 gssencmode=disable", "primary"),
    ("keepalives_idle=5s", "!invalid value for option `keepalives_idle`"),
    ("gssencmode=require", "!gssencmode"),
    ("krbsrvname=other", "ignoring a connection parameter"),
    ("sslmod=require", "!sslmod"),
    ("postgres://?options=--work-mem%3D7MB%20-c%20application_name%3Dx-c&application_name=a+b%20c", "a+b c 7MB"),
    ("PGOPTIONS=-cwork_mem=9MB | postgres://", "9MB"),
    ("postgres://a%40b:p%3A%2F%25%20%C3%A4@localhost/%70ostgres", "a@b"),
    ("postgres://nobody@localhost:1/none?user=catalog&port={primary}&dbname=postgres", "catalog"),
    ("host={sockets} sslmode=verify-full", "socket"),
    ("postgres://{encoded-sockets}/postgres", "socket"),
    ("password=wrong host=localhost,localhost", "!authentication failed"),
    ("PGPASSWORD= | postgres://", "!password missing"),
    ("PGPASSWORD= | passfile=passwords host=localhost,127.0.0.1 port={closed},{replica}", "replica"),
    ("PGPASSWORD= HOME=home | host=127.0.0.1 port={replica}", "replica"),
    ("PGPASSWORD= PGPASSFILE=public | host=127.0.0.1 port={replica}", "!ignoring the password file"),
    ("HOME=home | service=second", "replica"),
    ("PGSERVICE=third HOME=home | postgres://", "!not defined"),
    ("postgres://127.0.0.1:{pooler}", "primary"),
];

const IPV6: &[Case] = &[("postgres://[::1]:{closed},[::1]:{replica}", "replica ::1"), ("hostaddr=::1", "primary ::1")];

/// Cases that cannot be compared with psql 15: parameters of later libpq releases, server settings in the URL (which
/// Go's driver accepts), and harmless mistakes.
const BEYOND_PSQL_15: &[Case] = &[
    ("postgres://localhost:{closed},localhost:{replica}?load_balance_hosts=random", "replica"),
    ("postgres://127.0.0.1:{pooler}?work_mem=5MB&TimeZone=Asia/Shanghai", "5MB"),
    ("require_auth=scram-sha-256", "!require_auth"),
    ("postgres://?connect_timeout=5s", "using the default timeout"),
    ("postgres://?{password}", "has no value"),
];

const PASSWORDS: &str = "# comment\nlocalhost:*:*:*:wrong\n127.0.0.1:{replica}:*:catalog:{password}\n*:*:*:*:wrong\n";

/// Files with their modes.
const FILES: [(&str, u32, &str); 6] = [
    ("passwords", 0o600, PASSWORDS),
    ("public", 0o644, PASSWORDS),
    ("home/.pgpass", 0o600, PASSWORDS),
    ("home/.pg_service.conf", 0o644, "[first]\nport=1\n[second]\nport={replica}\n"),
    (
        "dsn.yaml",
        0o644,
        "type: postgres\ndsn: host=localhost,localhost port={primary},{replica} target_session_attrs=read-only",
    ),
    (
        "keys.yaml",
        0o644,
        "type: postgres\nhost: localhost,localhost\nport: {replica},{primary}\ndatabase: postgres\n\
         params: {target_session_attrs: read-write, keepalives: 1}",
    ),
];

#[tokio::test]
async fn connection_string_hosts_and_parameters_behave_as_in_psql() -> Result<()> {
    let primary = Postgres::start_with_sockets().await?;
    let mut clients = Clients::new(&primary).await?;
    Postgres::sql(&primary.url(), "CREATE USER \"a@b\" SUPERUSER PASSWORD 'p:/% ä'")?;
    let (replica, pooler) = tokio::try_join!(primary.start_replica(), primary.start_pooler())?;
    let sockets = primary.directory().display().to_string();
    clients.placeholders.extend([
        ("{replica}", replica.port().to_string()),
        ("{pooler}", pooler.port.to_string()),
        ("{closed}", ports::free(1)?[0].to_string()),
        ("{encoded-sockets}", sockets.replace('/', "%2F")),
        ("{sockets}", sockets),
    ]);
    fs::create_dir(clients.directory().join("home"))?;
    for (name, mode, text) in FILES {
        let path = clients.directory().join(name);
        fs::write(&path, clients.expand(text))?;
        fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    }

    let mut differences = clients.compare(CASES).await?;
    if TcpListener::bind("[::1]:0").is_ok() {
        differences.extend(clients.compare(IPV6).await?);
    }
    differences.extend(clients.check("--database", BEYOND_PSQL_15).await?);
    differences.extend(clients.check("--storage-config", &[("dsn.yaml", "replica"), ("keys.yaml", "primary")]).await?);
    // This socket accepts connections, and never answers.
    let silent = TcpListener::bind("127.0.0.1:0")?;
    clients.placeholders.push(("{silent}", silent.local_addr()?.port().to_string()));
    let both_tried = (
        "host=127.0.0.1,127.0.0.2 port={silent} connect_timeout=2",
        "!within 2.0 s): check that it runs, and its address; at",
    );
    differences.extend(clients.compare(&[both_tried]).await?);
    ensure_none(&differences)
}
