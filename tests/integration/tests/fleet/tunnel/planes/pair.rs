//! A pair whose standby reaches the primary only through the tunnel.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use common_net::Proxy;
use etcd_sync_harness::daemon::{Output, run_program};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{BOOTSTRAP_TOKEN, ConnectListener, NAMESPACE, Program, Site, plane_options};
use etcd_sync_harness::kube::{KubePair, PairOptions};
use etcd_sync_harness::network::Network;
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use etcd_sync_harness::virtual_ip::VirtualIp;
use etcd_sync_harness::{soak, tools};
use etcd_sync_pair::Side;
use tempfile::TempDir;

/// The standby's `--request-timeout`.
pub fn request_timeout() -> Duration {
    soak::seconds(10, 60)
}

/// A primary that runs the agent, and a standby that runs the hub.
pub struct Pair {
    pub hub: Program,
    pub agent: Program,
    pub primary: Site,
    pub standby: Site,
    pub kube: KubePair,
    pub listener: ConnectListener,
    pub cluster_id: String,
    /// The agent's path to the standby's API server.
    pub path: Toxiproxy,
    /// The virtual IP that serves the primary's ports 2379 and 6443.
    pub vip: VirtualIp,
    /// `etcd-sync` in a network namespace that reaches only the standby and the hub.
    pub program: PathBuf,
    pub etcd_flags: Vec<String>,
    pub api_flags: Vec<String>,
    pub proxy_flags: Vec<String>,
    pub folder: TempDir,
    _network: Network,
}

impl Pair {
    pub async fn start() -> Result<Pair> {
        let (network, mut vip, folder) = (Network::new()?, VirtualIp::new(), tempfile::tempdir()?);
        let (ip, token) = (vip.address(), folder.path().join("token"));
        let users = folder.path().join("users.csv");
        std::fs::write(&token, "administrator")?;
        std::fs::write(&users, "administrator,admin,1,system:masters\n")?;
        let mut options = PairOptions::new();
        options.primary_etcd = ClusterOptions { tls: true, addresses: vec![ip], ..ClusterOptions::default() };
        options.standby.apiserver_args.push(format!("--request-timeout={:?}", request_timeout()));
        for (plane, address) in [(&mut options.primary, ip), (&mut options.standby, network.address)] {
            (plane.controllers, plane.addresses) = (false, vec![address]);
            plane.apiserver_args.push(format!("--token-auth-file={}", users.display()));
            *plane = plane_options(plane.clone());
        }
        let kube = KubePair::start(options).await?;
        vip.open(2379, kube.link.primary.endpoint(0).trim_start_matches("https://").parse()?).await?;
        vip.open(6443, kube.primary.address().parse()?).await?;

        let (primary, standby) = (Site::over(&kube.primary)?, Site::over(&kube.standby)?);
        tokio::try_join!(primary.install_hub(), standby.install_hub())?;
        let api_server: std::net::SocketAddr = kube.standby.address().parse()?;
        let path = Toxiproxy::start(api_server.port(), NetworkProfile::NEAR).await?;
        primary.install_agent(NAMESPACE, &format!("https://127.0.0.1:{}", path.port()), BOOTSTRAP_TOKEN).await?;
        let agent_flags = [
            "--feature-gates=SocketConnection=true",
            &format!("--cluster-reg-ca-file={}", kube.standby.authority_file().display()),
            &format!("--etcd-endpoints=https://{ip}"),
            &format!("--tunnel-allow={ip}:6443"),
        ];
        let agent = primary.start_agent(NAMESPACE, &agent_flags).await?;
        let (cluster_id, listener) = (primary.cluster_id(&agent).await?, ConnectListener::new(network.address)?);
        let hub_flags = [listener.hub_flags(), vec![format!("--peer-cluster-id={cluster_id}")]].concat();
        let hub = standby.hub(&Vec::from_iter(hub_flags.iter().map(String::as_str))).await?;

        let mut etcd_flags = kube.link.primary.flags(Side::Primary);
        etcd_flags.retain(|flag| !flag.starts_with("--primary-endpoints"));
        etcd_flags.push(format!("--primary-endpoints=https://{ip}:2379"));
        etcd_flags.push(format!("--standby-endpoints={}", network.forward(&kube.link.standby).await?));
        let api_flags = vec![
            format!("--active-cluster-vip={ip}"),
            format!("--active-cluster-token-file={}", token.display()),
            format!("--active-cluster-cacert={}", kube.primary.authority_file().display()),
            format!("--standby-api-server=https://{}", network.forward_to(api_server).await?),
            format!("--standby-api-token-file={}", token.display()),
            format!("--standby-api-cacert={}", kube.standby.authority_file().display()),
        ];
        let (proxy_flags, program) =
            (listener.client_flags(&cluster_id)?, network.wrapper(folder.path(), &tools::etcd_sync()?)?);
        Ok(Pair {
            hub,
            agent,
            primary,
            standby,
            kube,
            listener,
            cluster_id,
            path,
            vip,
            program,
            etcd_flags,
            api_flags,
            proxy_flags,
            folder,
            _network: network,
        })
    }

    /// The flags of `etcd-sync`.
    pub fn flags(&self) -> Vec<String> {
        [&self.etcd_flags[..], &self.api_flags, &self.proxy_flags].concat()
    }

    /// Runs a command of `etcd-sync` as a pod of the standby does.
    pub async fn command(&self, args: &[&str], flags: Vec<String>) -> Result<Output> {
        let args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).chain(flags).collect();
        let home = self.folder.path().to_string_lossy();
        let pod = [
            ("HOME", &*home),
            ("TMPDIR", &home),
            ("POD_NAMESPACE", NAMESPACE),
            ("KUBERNETES_SERVICE_HOST", "127.0.0.1"),
        ];
        run_program(&self.program, &args, &pod, WAIT_TIMEOUT).await
    }

    /// Runs a command through the proxy, and expects exit code 0.
    pub async fn succeeds(&self, args: &[&str]) -> Result<Output> {
        let output = self.command(args, self.flags()).await?;
        ensure!(output.code == Some(0), "{args:?}: {}{}", output.stdout, output.stderr);
        Ok(output)
    }

    /// A client of the hub with the primary's certificate.
    pub fn proxy(&self) -> Result<Proxy> {
        let url = format!("https://{}", self.listener.address).parse()?;
        Ok(Proxy {
            url,
            cacert: Some(self.listener.ca_file()),
            identity: Some(self.listener.identity(&self.cluster_id)?),
        })
    }

    /// Waits until a stream to the primary's etcd can be opened.
    pub async fn await_tunnel(&self) -> Result<()> {
        let (proxy, host) = (self.proxy()?, self.vip.address().to_string());
        self.agent
            .await_until("the tunnel is open", || async { Ok(proxy.connect(&host, 2379).await.map(|_| None)?) })
            .await
    }
}
