use std::time::Duration;

use super::*;

/// Resolves a storage configuration with these variables.
fn from_text(text: impl AsRef<[u8]>, variables: &[(&str, &str)]) -> Result<Location, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    from_args(StorageArgs { database: None, storage_config: Some(file.path().to_owned()) }, variables)
}

fn from_args(args: StorageArgs, variables: &[(&str, &str)]) -> Result<Location, String> {
    resolve(&args, &|name| variables.iter().find(|(own, _)| *own == name).map(|(_, value)| (*value).to_owned()))
}

/// A file's name, or `user:password@host:port/database`.
fn describe(location: Result<Location, String>) -> String {
    match location.unwrap() {
        Location::Sqlite(path) => path.display().to_string(),
        Location::Postgres(server) => {
            let hosts: Vec<_> = server.hosts.iter().map(|host| format!("{}:{}", host.name, host.port)).collect();
            let user = server.driver.get_user().unwrap();
            let password = String::from_utf8_lossy(server.driver.get_password().unwrap_or_default());
            format!("{user}:{password}@{}/{}", hosts.join(","), server.driver.get_dbname().unwrap())
        }
    }
}

#[test]
fn database_url_selects_sqlite_file_or_postgres_server() {
    for (url, expected) in [
        ("sqlite:catalog.db", "catalog.db"),
        (" SQLite:///var/a b.db", "/var/a b.db"),
        ("file:test.db?_busy_timeout=5000", "test.db"),
        ("sqlite:file:///a%20b.db", "/a b.db"),
        ("postgres://ann:p%40ss@db:6432/catalog?sslmode=disable", "ann:p@ss@db:6432/catalog"),
        ("postgresql://ann:a/b@c#d?@[::1]:5433/catalog", "ann:a/b@c#d?@::1:5433/catalog"),
        ("postgres://db:1/catalog?user=ann@example.com&password=x", "ann@example.com:x@db:1/catalog"),
        ("postgres://ann@a:1,[::1],%2Frun:3/c", "ann:variable@a:1,::1:5432,/run:3/c"),
        ("postgres://ann@/c?hostaddr=10.0.0.1,::1&port=7", "ann:variable@10.0.0.1:7,::1:7/c"),
        ("postgres://ann:%5C'%20host=x%5C@db:1/c", r"ann:\' host=x\@db:1/c"),
        ("host=a,b port=1,2 user=ann", "ann:variable@a:1,b:2/ann"),
        ("postgres://ann@db:1/catalog", "ann:variable@db:1/catalog"),
    ] {
        assert_eq!(describe(from_args(StorageArgs::url(url), &[("DB_PASSWORD", "variable")])), expected);
    }
    assert_eq!(describe(from_args(StorageArgs::default(), &[])), DEFAULT_FILE);
}

#[test]
fn db_environment_variables_override_or_replace_config_file() {
    let text =
        "type: postgres\nhost: db\nport: 5433\nuser: ann\npassword: 007\ndatabase: catalog\nlog: {stdout: true}\n";
    assert_eq!(describe(from_text(text, &[])), "ann:007@db:5433/catalog");
    assert_eq!(
        describe(from_text(text, &[("DB_PASSWORD", "new"), ("DB_HOST", "other")])),
        "ann:new@other:5433/catalog"
    );
    let dsn = "type: postgres\ndsn: host=db port = 1 user=ann password='a \\'b' dbname=catalog\n";
    assert_eq!(describe(from_text(dsn, &[("DB_PASSWORD", "unused")])), "ann:a 'b@db:1/catalog");
    assert_eq!(describe(from_args(StorageArgs::default(), &[("DB_TYPE", "sqlite3"), ("DB_DSN", "x.db")])), "x.db");
}

#[test]
fn pool_and_server_settings_are_applied() {
    let text = "type: postgres\ndatabase: c\nsslMode: verify-full\nparams: {search_path: own, lock_timeout: 5}\n\
        connPool: {maxIdleConns: 2, maxOpenConns: 7, connMaxLifetime: 1h30m}\n";
    let Ok(Location::Postgres(server)) = from_text(text, &[]) else { panic!("not PostgreSQL") };
    assert_eq!((server.connections_max, server.lifetime), (7, Duration::from_secs(5400)));
    assert_eq!(server.variables, [("lock_timeout".into(), "5".into()), ("search_path".into(), "own".into())]);
    assert_eq!(server.tls.mode, SslMode::VerifyFull);
}

#[test]
fn tcp_parameters_reach_the_driver_with_the_units_of_libpq() {
    let dsn = "host=a,b keepalives_idle=7 keepalives_interval=8 keepalives_count=3 tcp_user_timeout=9000";
    let Ok(Location::Postgres(server)) = from_args(StorageArgs::url(dsn), &[]) else { panic!("not PostgreSQL") };
    assert_eq!(server.driver.get_keepalives_idle(), Duration::from_secs(7));
    assert_eq!(server.driver.get_keepalives_interval(), Some(Duration::from_secs(8)));
    assert_eq!(server.driver.get_keepalives_retries(), Some(3));
    assert_eq!(server.driver.get_tcp_user_timeout(), Some(&Duration::from_secs(9)));
    assert_eq!(server.connect_timeout, Duration::from_secs(5));
}

#[test]
fn url_overrides_service_file_which_overrides_environment() {
    let services = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&services, "[other]\nuser=bob\n# comment\n[own]\nhost=a,b\nport=1\n[last]\nuser=bob\n").unwrap();
    let file = services.path().to_str().unwrap();
    let variables = [("PGSERVICEFILE", file), ("PGHOST", "c"), ("PGUSER", "ann"), ("PGPASSWORD", "x")];
    assert_eq!(describe(from_args(StorageArgs::url("postgres://:2?service=own"), &variables)), "ann:x@a:2,b:2/ann");
}

#[test]
fn config_file_is_parsed_in_common_text_formats() {
    for text in [
        "type: sqlite\ndsn: file:test.db\nlg:\n  stdout: true\n  slowThreshold: 100ms\n",
        "\u{feff}type: sqlite\r\ndsn: file:test.db\r\n",
        "---\ntype: SQLite3 # comment\ndsn: \"file:test.db\"\npassword:\nconnPool:\n---\n",
        "{\"type\": \"sqlite\", \"dsn\": \"test.db\"}",
    ] {
        assert_eq!(describe(from_text(text, &[])), "test.db", "{text:?}");
    }
}

#[test]
fn errors_say_what_is_wrong_without_quoting_a_password() {
    let nested = format!("type: sqlite\ndsn: a\nlog: {}{}", "[".repeat(100), "]".repeat(100));
    let aliases = (0..30).map(|n| format!("a{}: &a{0} [*a{n}, *a{n}]\n", n + 1)).collect::<String>();
    for (text, expected) in [
        ("type: mysql\n", "MySQL is not supported"),
        ("", "the type is missing"),
        ("type: hunter2\n", "the type is unknown"),
        ("type: sqlite\n", "needs a dsn"),
        ("type: sqlite\ndsn: 'file::memory:'\n", "needs the name of a file"),
        ("type: postgres\npassword: hunter2\n", "name of a database"),
        ("type: postgres\npassword: [hunter2\n", "line 2"),
        ("type: postgres\npassword: a\npassword: hunter2\n", "line 3"),
        ("type: postgres\ndsn: hunter2\n", "postgres:// URL"),
        ("type: postgres\ndsn: password=a hunter2 host=b\n", "invalid name"),
        ("type: postgres\ndsn: postgres://ann:hunter2/catalog\n", "percent-encode"),
        ("type: postgres\ndatabase: c\nsslMode: hunter2\n", "verify-full"),
        ("type: postgres\ndsn: postgres://db/c?password=hunter2%00\n", "NUL"),
        ("type: postgres\ndsn: host=a,b,c port=1,2\n", "one for each host"),
        ("type: postgres\ndsn: hostaddr=hunter2\n", "invalid value for option `hostaddr`"),
        ("type: postgres\ndsn: service=hunter2\n", "not defined"),
        ("type: postgres\ndsn: keepalives=hunter2\n", "invalid value for option `keepalives`"),
        ("type: postgres\ndsn: require_auth=hunter2\n", "does not support this value of require_auth"),
        ("type: postgres\ndsn: gssencmode=require\n", "does not support this value of gssencmode"),
        ("type: postgres\ndsn: sslcertmode=require\n", "sslcertmode must be one of"),
        ("type: postgres\ndatabase: c\nsslmode: verify-full\n", "write sslMode"),
        ("type: postgres\ndsn: sslrootcert=system sslmode=verify-ca\n", "needs sslmode=verify-full"),
        ("type: postgres\ndsn: target_session_attrs=primary\n", "use read-write for a primary"),
        ("type: postgres\ndsn: requirepeer=hunter2\n", "does not support this value of requirepeer"),
        ("type: postgres\ndsn: sslcrldir=hunter2\n", "name it in sslcrl"),
        ("type: postgres\ndsn: host=@hunter2\n", "abstract Unix sockets"),
        ("type: postgres\ndsn: sslkey='-----BEGIN PRIVATE KEY-----hunter2'\n", "write the text to a file"),
        ("type: postgres\ndatabase: c\nconnPool: {maxIdleConns: 41}\n", "maxIdleConns"),
        ("type: sqlite\n---\ndsn: hunter2\n", "several YAML documents"),
        (&nested, "64 levels"),
        (&format!("type: sqlite\ndsn: &a {}\nlog: [*a, *a]\n", "x".repeat(400_000)), "1 MiB"),
        (&format!("a0: &a0 x\n{aliases}"), "aliases"),
        (&"#".repeat((1 << 20) + 1), "larger than 1024 KiB"),
    ] {
        let Err(error) = from_text(text, &[]) else { panic!("accepted: {expected}") };
        assert!(error.contains(expected) && !error.contains("hunter2"), "{expected}: {error}");
    }
    let at_the_limit = format!("type: sqlite\ndsn: a.db\n{}", "#".repeat((1 << 20) - 23));
    assert_eq!(describe(from_text(at_the_limit, &[])), "a.db");
}
