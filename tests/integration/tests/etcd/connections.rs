//! Unusual etcd setups: dead addresses, replaced members, proxies, self-signed certificates and small transaction
//! limits.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use common_etcd::{Error, Etcd, TlsFiles, WatchError, WatchMessage};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_harness::certs::{Authority, self_signed};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_harness::ports;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::tools::EtcdVersion;
use etcd_sync_harness::virtual_ip::VirtualIp;
use etcd_sync_pair::Side;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;

/// Keepalive pings detect the frozen member without the idle timeout.
#[tokio::test]
async fn keepalive_moves_watch_off_frozen_member() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::default()).await?;
    let head = cluster.put(b"/registry/a", b"1").await?;
    let mut options = cluster.store_options(Side::Primary);
    options.watch_silence = Duration::from_secs(3_600);
    let client = Etcd::new(options)?;
    let mut watch = client.watch(KeyRange::prefix(b"/registry/"), head).await?;
    cluster.pause_member(0)?;
    let ended = tokio::time::timeout(WAIT_TIMEOUT, async { while watch.next().await.is_ok() {} }).await;
    cluster.resume_member(0)?;
    Ok(ended?)
}

/// Simulates a member with a hung disk by an idle cluster with the same ID. A proxy routes the first connection there,
/// and later ones to the live cluster.
#[tokio::test]
async fn watch_moves_off_member_that_stopped_applying() -> Result<()> {
    let peer = "http://127.0.0.1:9";
    let extra_args = vec![format!("--initial-advertise-peer-urls={peer}"), format!("--initial-cluster=m0={peer}")];
    let alike =
        || ClusterOptions { token: Some("alike".to_owned()), extra_args: extra_args.clone(), ..Default::default() };
    let (stalled, moving) = tokio::try_join!(Cluster::start(alike()), Cluster::start(alike()))?;
    assert_eq!(stalled.client().cluster_id().await?, moving.client().cluster_id().await?);
    stalled.put(b"/registry/a", b"1").await?;
    for _ in 0..10 {
        moving.put(b"/registry/a", b"2").await?;
    }
    let address =
        |cluster: &Cluster| -> Result<SocketAddr> { Ok(cluster.endpoint(0).trim_start_matches("http://").parse()?) };
    let (first, later) = (address(&stalled)?, address(&moving)?);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let url = format!("http://{}", listener.local_addr()?);
    let proxy = tokio::spawn(async move {
        let (mut to, mut connections) = (first, JoinSet::new());
        while let Ok((mut client, _)) = listener.accept().await {
            connections.spawn(async move { copy_bidirectional(&mut client, &mut TcpStream::connect(to).await?).await });
            to = later;
        }
    });
    let mut options = etcd_sync_pair::options(Side::Primary, vec![url]);
    options.watch_silence = Duration::from_secs(2);
    let client = Etcd::new(options)?;
    let mut watch = client.watch(KeyRange::prefix(b"/registry/"), 0).await?;
    let ended = tokio::time::timeout(WAIT_TIMEOUT, async {
        loop {
            client.identity().await?;
            match watch.next().await {
                Ok(WatchMessage::Progress { revision: 2 }) => {}
                ended => return anyhow::Ok(ended),
            }
        }
    });
    let ended = ended.await??;
    proxy.abort();
    let Err(WatchError::Client(error @ Error::Stalled { revision: 2, head: 11, .. })) = ended else {
        bail!("{ended:?}")
    };
    ensure!(error.to_string().contains("stopped applying"), "{error}");
    Ok(())
}

/// An unresponsive address. Its accept queue is full, so the kernel drops new connections.
#[derive(Debug)]
struct BlackHole {
    address: SocketAddr,
    _listener: TcpListener,
    _queued: Vec<TcpStream>,
}

impl BlackHole {
    async fn open(address: SocketAddr) -> Result<BlackHole> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(address)?;
        let listener = socket.listen(1)?;
        let mut queued = Vec::new();
        while let Ok(connected) = tokio::time::timeout(Duration::from_millis(200), TcpStream::connect(address)).await {
            queued.push(connected?);
        }
        Ok(BlackHole { address, _listener: listener, _queued: queued })
    }
}

/// The name's first address is dead, as with a rescheduled member behind a headless Service, or with broken IPv6.
#[tokio::test]
async fn a_name_with_a_dead_address_connects_through_the_other_one() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions { tls: true, ..ClusterOptions::default() }).await?;
    let port = cluster.endpoint(0).rsplit_once(':').expect("a port").1.parse()?;
    let dead = BlackHole::open((Ipv4Addr::new(127, 0, 0, 9), port).into()).await?;
    let mut options = cluster.store_options(Side::Primary);
    options.endpoints = vec![format!("https://localhost:{port}")];
    options.connect_timeout = Duration::from_secs(2);
    options.addresses.insert("localhost".to_owned(), vec![dead.address.ip(), Ipv4Addr::LOCALHOST.into()]);
    let revision = cluster.put(b"/registry/a", b"1").await?;
    let identity = Etcd::new(options)?.identity().await?;
    assert_eq!(identity.revision, revision);
    Ok(())
}

/// Options for three members that can be replaced in quick succession.
fn replaceable_member_options() -> ClusterOptions {
    let extra_args = vec!["--strict-reconfig-check=false".to_owned()];
    ClusterOptions { extra_args, ..ClusterOptions::three() }
}

#[tokio::test]
async fn a_client_outlives_the_replacement_of_every_member_that_it_was_given() -> Result<()> {
    let mut cluster = Cluster::start(ClusterOptions { tls: true, auth: true, ..replaceable_member_options() }).await?;
    let client = cluster.store(Side::Primary)?;
    let initial_endpoints = cluster.endpoints();
    cluster.put(b"/registry/a", b"1").await?;
    for index in 0..cluster.members() {
        cluster.replace_member(index).await?;
        let new = cluster.endpoint(index);
        await_true("the client knows the new member", WAIT_TIMEOUT, || async {
            // Ignore errors, because the client may still be using the member that was just removed.
            let _ = client.identity().await;
            Ok(client.listed_endpoints().contains(&new))
        })
        .await?;
    }
    assert!(cluster.endpoints().iter().all(|endpoint| !initial_endpoints.contains(endpoint)));
    let revision = cluster.put(b"/registry/a", b"2").await?;
    assert_eq!(client.identity().await?.revision, revision);
    let mut watch = client.watch(KeyRange::prefix(b"/registry/"), revision).await?;
    let message = tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await??;
    ensure!(matches!(message, WatchMessage::Events { .. }), "{message:?}");
    let mut listed = client.listed_endpoints();
    listed.sort();
    let mut endpoints = cluster.endpoints();
    endpoints.sort();
    assert_eq!(listed, endpoints, "those that left are forgotten");
    Ok(())
}

#[tokio::test]
async fn a_running_link_outlives_the_replacement_of_every_member() -> Result<()> {
    let mut link = Link::start(replaceable_member_options(), replaceable_member_options()).await?;
    let daemon = link.daemon(&["--log-level=debug"])?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let initial_endpoints = [link.primary.endpoints(), link.standby.endpoints()].concat();
    for index in 0..3 {
        let mark = daemon.mark();
        tokio::try_join!(link.primary.replace_member(index), link.standby.replace_member(index))?;
        for endpoint in [link.primary.endpoint(index), link.standby.endpoint(index)] {
            let expected_line = format!("the member list names another endpoint endpoint={endpoint}");
            daemon.wait_line_from(mark, &expected_line, WAIT_TIMEOUT).await?;
        }
    }
    link.primary.put(&config_keys(2)[1], "second").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let lines = daemon.lines();
    let warned = lines.iter().filter(|line| line.contains("no configured endpoint works")).count();
    ensure!((2..10).contains(&warned), "said {warned} times that it uses others:\n{}", daemon.tail());
    for endpoint in initial_endpoints {
        let failed = lines.iter().filter(|line| line.contains("WARN endpoint failed") && line.contains(&endpoint));
        let failed = failed.count();
        ensure!(failed <= 4, "{failed} warnings for {endpoint}:\n{}", daemon.tail());
    }
    Ok(())
}

/// A forwarded port or virtual IP may be closed on purpose. The client must not bypass it through the advertised URLs.
#[tokio::test]
async fn client_behind_port_forward_does_not_connect_to_advertised_member_urls() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::default()).await?;
    let port: u16 = cluster.endpoint(0).rsplit_once(':').expect("a port").1.parse()?;
    let mut front = VirtualIp::new();
    front.open(2379, (Ipv4Addr::LOCALHOST, port).into()).await?;
    let mut options = cluster.store_options(Side::Primary);
    options.endpoints = vec![format!("http://{}:2379", front.address())];
    options.request_timeout = Duration::from_secs(2);
    let client = Etcd::new(options)?;
    // More rounds than member discovery needs.
    for _ in 0..8 {
        client.identity().await?;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(client.listed_endpoints(), Vec::<String>::new());
    front.close(2379).await;
    let error = client.identity().await.expect_err("the port is closed").to_string();
    ensure!(error.contains(&format!("{}:2379", front.address())), "{error}");
    Ok(())
}

/// Starts a gRPC proxy for the cluster's first member, and returns it with its URL.
async fn grpc_proxy(cluster: &Cluster, version: EtcdVersion) -> Result<(Process, String)> {
    let [port] = ports::free(1)?[..] else { bail!("one port was asked for") };
    let member = cluster.endpoint(0);
    let mut command = Command::new(version.program("etcd")?);
    command.env_clear().args(["grpc-proxy", "start", &format!("--endpoints={member}")]);
    command.args([format!("--listen-addr=127.0.0.1:{port}"), format!("--advertise-client-url=127.0.0.1:{port}")]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let process = Process::spawn("etcd grpc-proxy", command)?;
    await_true("the proxy listens", WAIT_TIMEOUT, || async {
        Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.is_ok())
    })
    .await?;
    Ok((process, format!("http://127.0.0.1:{port}")))
}

/// The proxy ignores progress requests, so its watches would appear dead on an idle cluster.
#[tokio::test]
async fn grpc_proxy_is_detected_and_refused() -> Result<()> {
    for version in [EtcdVersion::V3_6, EtcdVersion::V3_5] {
        let cluster = Cluster::start(ClusterOptions { version, ..ClusterOptions::default() }).await?;
        let revision = cluster.put(b"/registry/a", b"1").await?;
        let (_proxy, url) = grpc_proxy(&cluster, version).await?;
        let mut options = cluster.store_options(Side::Standby);
        options.endpoints = vec![url.clone()];
        let client = Etcd::new(options.clone())?;
        let error = client.identity().await.expect_err("a proxy is no member");
        let text = error.to_string();
        ensure!(matches!(error, Error::GrpcProxy { .. }) && text.contains(&url), "{text}");
        ensure!(text.contains("etcd grpc-proxy") && text.contains("--standby-endpoints"), "{text}");
        let watched = client.watch(KeyRange::prefix(b"/registry/"), 0).await;
        ensure!(matches!(watched, Err(WatchError::Client(Error::GrpcProxy { .. }))), "{watched:?}");
        // The client skips the proxy if a member is also configured.
        options.endpoints.push(cluster.endpoint(0));
        assert_eq!(Etcd::new(options)?.identity().await?.revision, revision);
    }
    Ok(())
}

/// A cluster whose members serve clients with this certificate and trust those of `trusted`.
async fn start_with_certificate(cert: &Path, key: &Path, trusted: &Path) -> Result<Cluster> {
    let flags = [("cert", cert), ("key", key), ("trusted-ca", trusted)];
    let extra_args = flags.iter().map(|(flag, file)| format!("--{flag}-file={}", file.display())).collect();
    Cluster::start(ClusterOptions { tls: true, extra_args, ..ClusterOptions::default() }).await
}

/// `openssl req -x509` creates a certificate that is its own CA. Small etcd installations often use one.
#[tokio::test]
async fn self_signed_server_certificate_is_diagnosed() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = |name: &str| folder.path().join(name);
    let authority = Authority::create(&file("ca.crt"))?;
    authority.issue("a client", None, &file("client.crt"), &file("client.key"))?;
    for is_authority in [true, false] {
        self_signed("etcd", is_authority, &file("self.crt"), &file("self.key"))?;
        let cluster = start_with_certificate(&file("self.crt"), &file("self.key"), &file("ca.crt")).await?;
        let mut options = cluster.store_options(Side::Primary);
        let (cert, key) = (Some(file("client.crt")), Some(file("client.key")));
        options.tls = Some(TlsFiles { ca: Some(file("self.crt")), cert, key });
        let identity_result = Etcd::new(options)?.identity().await;
        if is_authority {
            let text = identity_result.expect_err("a CA's certificate").to_string();
            ensure!(text.contains("CA:TRUE") && text.contains("CA:FALSE") && text.contains("--cert-file"), "{text}");
            ensure!(text.contains("set --primary-cacert to the certificate that signed it"), "{text}");
        } else {
            identity_result?;
        }
    }
    Ok(())
}

/// etcd accepts any client certificate in its CA file. Otherwise the error names the certificate.
#[tokio::test]
async fn self_signed_client_certificate_works_or_is_diagnosed() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = |name: &str| folder.path().join(name);
    let authority = Authority::create(&file("ca.crt"))?;
    authority.issue("etcd", None, &file("server.crt"), &file("server.key"))?;
    for is_authority in [true, false] {
        self_signed("a client", is_authority, &file("self.crt"), &file("self.key"))?;
        let ca_bundle = [std::fs::read(file("ca.crt"))?, std::fs::read(file("self.crt"))?].concat();
        std::fs::write(file("both.crt"), ca_bundle)?;
        for trusted in ["both.crt", "ca.crt"] {
            let cluster = start_with_certificate(&file("server.crt"), &file("server.key"), &file(trusted)).await?;
            let mut options = cluster.store_options(Side::Primary);
            let (cert, key) = (Some(file("self.crt")), Some(file("self.key")));
            options.tls = Some(TlsFiles { ca: Some(file("ca.crt")), cert, key });
            let client = Etcd::new(options)?;
            if trusted == "both.crt" {
                client.identity().await?;
                continue;
            }
            // Retry, because etcd sometimes closes the connection before the client reads the reason.
            await_until("the error names the client certificate", WAIT_TIMEOUT, || async {
                let text = client.identity().await.expect_err("etcd does not know it").to_string();
                let is_diagnosed = text.contains("self-signed client certificate") && text.contains("--primary-cert");
                Ok((!is_diagnosed).then_some(text))
            })
            .await?;
        }
    }
    Ok(())
}

/// Covers the first sync, streaming, repairs and a resync with deletions.
#[tokio::test]
async fn transactions_shrink_to_fit_standby_operation_limit() -> Result<()> {
    // The smallest supported limit, and a larger one.
    tokio::try_join!(check_with_max_txn_ops(9), check_with_max_txn_ops(16)).map(drop)
}

async fn check_with_max_txn_ops(max: usize) -> Result<()> {
    let standby = ClusterOptions { extra_args: vec![format!("--max-txn-ops={max}")], ..ClusterOptions::default() };
    let link = Link::start(ClusterOptions::default(), standby).await?;
    let keys = config_keys(300);
    let put_all = async |value: &'static str| {
        for part in keys.chunks(100) {
            let put = |key: &Bytes| Op::Put { key: key.clone(), value: value.into(), lease: 0 };
            let success = part.iter().map(put).collect();
            link.primary.client().txn(Txn { success, ..Txn::default() }).await?;
        }
        anyhow::Ok(())
    };
    put_all("first").await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let line = daemon.wait_line("the standby rejected a transaction with too many operations", WAIT_TIMEOUT).await?;
    ensure!(line.contains("WARN"), "{line}");
    put_all("second").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    // Delete keys on the standby. The repair of each key adds a compare to the transaction, which also counts toward
    // the limit.
    let lost = |key: &Bytes| Op::Delete { key: key.clone() };
    let success = keys[..100].iter().map(lost).collect::<Vec<_>>();
    for part in success.chunks(8) {
        link.standby.client().txn(Txn { success: part.to_vec(), ..Txn::default() }).await?;
    }
    await_true("the deleted keys are repaired", WAIT_TIMEOUT, || async { Ok(link.difference().await?.is_empty()) })
        .await?;
    let shrunk = daemon.lines().iter().filter(|line| line.contains("a transaction with too many operations")).count();
    // The limit shrinks to 63, 31, 15 and 8.
    ensure!(shrunk <= 4, "shrunk {shrunk} times:\n{}", daemon.tail());
    // Delete and compact while the daemon is down, to force a resync with deletions.
    daemon.terminate(WAIT_TIMEOUT).await?;
    let success = keys[..100].iter().map(lost).collect();
    link.primary.client().txn(Txn { success, ..Txn::default() }).await?;
    link.primary.put(&keys[0], "third").await?;
    link.primary.compact(link.primary.revision().await?).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let resync_started = daemon.lines().iter().any(|line| line.contains("resync by difference begins"));
    ensure!(resync_started, "{}", daemon.tail());
    Ok(())
}
