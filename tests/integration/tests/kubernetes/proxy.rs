//! `HTTPS_PROXY` and `NO_PROXY` have the same effect on `etcd-sync` as on kubectl.

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::run_command_with;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::ControlPlane;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

pub async fn is_used_where_kubectl_uses_it(plane: &ControlPlane) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (proxy, server) = (format!("http://{}", listener.local_addr()?), plane.address());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(tunnel(client, server.clone()));
        }
    });
    // This host name is reachable only through the proxy.
    let mut kubeconfig: serde_json::Value = serde_saphyr::from_str(&std::fs::read_to_string(plane.kubeconfig_file())?)?;
    kubeconfig["clusters"][0]["cluster"]["server"] = "https://api.site.invalid:6443".into();
    kubeconfig["clusters"][0]["cluster"]["tls-server-name"] = "127.0.0.1".into();
    let file = plane.kubeconfig_file().with_extension("proxied");
    std::fs::write(&file, kubeconfig.to_string())?;
    for (no_proxy, reaches) in [("127.0.0.1,10.0.0.0/8", true), (".site.invalid", false)] {
        let shell = [("HTTPS_PROXY", proxy.as_str()), ("NO_PROXY", no_proxy)];
        let mut kubectl = Command::new(plane.options().version.program("kubectl")?);
        let kubectl_output =
            kubectl.env_clear().envs(shell).env("KUBECONFIG", &file).args(["get", "--raw=/version"]).output().await?;
        let args =
            ["restart-services".to_owned(), "--dry-run".to_owned(), format!("--standby-kubeconfig={}", file.display())];
        let command_output = run_command_with(&args, &shell, WAIT_TIMEOUT).await?;
        ensure!(
            [kubectl_output.status.success(), command_output.code == Some(0)] == [reaches; 2],
            "{no_proxy}: {kubectl_output:?} {command_output:?}"
        );
    }
    Ok(())
}

/// Serves one HTTP CONNECT request.
async fn tunnel(client: TcpStream, server: String) -> Result<()> {
    let mut client = BufReader::new(client);
    while client.read_line(&mut String::new()).await? > "\r\n".len() {}
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await?;
    Ok(())
}
