//! The server as a process, and curl and kubectl as its clients.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::{Catalog, Database};
use etcd_sync_harness::certs::Authority;
use etcd_sync_harness::daemon::{Output, run_program};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::tools::KubernetesVersion;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The path below which the catalog answers like an API server.
pub const RESOURCES: &str = "/apis/clusterpedia.io/v1beta1/resources";
pub const COLLECTIONS: &str = "/apis/clusterpedia.io/v1beta1/collectionresources";

/// An API server without a Kubernetes cluster. It trusts one CA.
pub struct Server {
    pub catalog: Catalog,
    pub authority: Authority,
    /// A member of `system:masters`.
    pub admin: Curl,
    pub folder: TempDir,
}

/// curl with a port and credentials.
#[derive(Clone, Debug)]
pub struct Curl {
    port: u16,
    flags: Vec<String>,
}

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub head: String,
    pub body: String,
}

/// kubectl with two merged kubeconfigs: the output of the catalog's `kubeconfig` command, and a user's own file.
pub struct Kubectl {
    kubeconfigs: String,
    home: TempDir,
}

impl Server {
    pub async fn start(database: &Database, more: &[&str]) -> Result<Server> {
        Server::start_command(database, "apiserver", more).await
    }

    pub async fn start_command(database: &Database, command: &str, more: &[impl AsRef<str>]) -> Result<Server> {
        let folder = tempfile::tempdir()?;
        let file = |name: &str| folder.path().join(name);
        let authority = Authority::create(&file("ca.crt"))?;
        authority.issue("admin", Some("system:masters"), &file("admin.crt"), &file("admin.key"))?;
        authority.issue("catalog", None, &file("server.crt"), &file("server.key"))?;
        let files = [("client-ca", "ca.crt"), ("tls-cert", "server.crt"), ("tls-private-key", "server.key")];
        let mut flags = files.map(|(flag, name)| format!("--{flag}-file={}", file(name).display())).to_vec();
        flags.extend(more.iter().map(|flag| flag.as_ref().to_owned()));
        let catalog = Catalog::start(database.clone(), command, &flags, &[])?;
        await_serving(&catalog).await?;
        let admin = Curl::new(catalog.port()).certificate(&(file("admin.crt"), file("admin.key")));
        Ok(Server { catalog, authority, admin, folder })
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// kubectl as the administrator, verifying the server's certificate.
    pub async fn kubectl(&self) -> Result<Kubectl> {
        let user = json!({"client-certificate": self.file("admin.crt"), "client-key": self.file("admin.key")});
        let own = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "own",
            "contexts": [{"name": "own", "context": {"cluster": "own", "user": "own"}}],
            "users": [{"name": "own", "user": user}],
        });
        std::fs::write(self.file("kubeconfig"), own.to_string())?;
        let service = format!("--service=https://localhost:{}", self.catalog.port());
        let authority = format!("--certificate-authority={}", self.file("ca.crt").display());
        Kubectl::new(&self.catalog, &self.file("kubeconfig"), &[&service, &authority]).await
    }
}

pub async fn await_serving(catalog: &Catalog) -> Result<()> {
    catalog.process.wait_line("serving the API", WAIT_TIMEOUT).await.map(drop)
}

impl Curl {
    pub fn new(port: u16) -> Curl {
        Curl { port, flags: Vec::new() }
    }

    pub fn with(&self, flags: &[&str]) -> Curl {
        let flags = self.flags.iter().cloned().chain(flags.iter().map(|flag| flag.to_string()));
        Curl { port: self.port, flags: flags.collect() }
    }

    pub fn header(&self, header: &str) -> Curl {
        self.with(&["--header", header])
    }

    pub fn token(&self, token: &str) -> Curl {
        self.header(&format!("Authorization: Bearer {token}"))
    }

    pub fn certificate(&self, (cert, key): &(PathBuf, PathBuf)) -> Curl {
        self.with(&["--cert", &cert.to_string_lossy(), "--key", &key.to_string_lossy()])
    }

    /// Builds the curl command for `path`, which may contain curl's URL ranges such as `[1-10]`.
    pub fn command(&self, path: &str) -> tokio::process::Command {
        let mut command = tokio::process::Command::new("curl");
        command.args(["--disable", "--no-progress-meter", "--insecure", "--noproxy", "*", "--path-as-is"]);
        command.args(&self.flags).arg(format!("https://127.0.0.1:{}{path}", self.port)).kill_on_drop(true);
        command
    }

    /// Builds commands that together send `count` concurrent requests. Each request's number is appended to `path`.
    ///
    /// Each command needs one connection. A single curl opens one for every request beyond the server's 100 streams.
    /// On a busy machine, so many handshakes at once exceed the server's timeout.
    pub fn concurrent_commands(&self, path: &str, count: usize) -> Vec<tokio::process::Command> {
        // The server closes a connection on which 32 requests arrive before it has authenticated one.
        const REQUESTS_PER_CONNECTION: usize = 30;
        let curl = self.with(&["--parallel"]);
        let command = |first: usize| {
            let last = count.min(first + REQUESTS_PER_CONNECTION - 1);
            curl.command(&format!("{path}[{first}-{last}]"))
        };
        (1..=count).step_by(REQUESTS_PER_CONNECTION).map(command).collect()
    }

    pub async fn get(&self, path: &str) -> Result<Reply> {
        let output = self.with(&["--include", "--globoff", "--max-time", "300"]).command(path).output().await?;
        ensure!(output.status.success(), "{path:.200}: {}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8(output.stdout)?;
        let (head, body) = text.split_once("\r\n\r\n").context("the response has no head")?;
        let status = head.split(' ').nth(1).context("the response has no status")?.parse()?;
        Ok(Reply { status, head: head.to_owned(), body: body.to_owned() })
    }

    /// The JSON of a successful response.
    pub async fn json(&self, path: &str) -> Result<Value> {
        self.get(path).await?.json().with_context(|| format!("{path:.200}"))
    }

    /// The items of a list, each as `cluster/namespace/name`.
    pub async fn names(&self, path: &str) -> Result<Vec<String>> {
        Ok(names(&self.json(path).await?))
    }

    /// Checks that the response is a `Status` with this code, whose message contains a text.
    pub async fn refused(&self, path: &str, code: u16, text: &str) -> Result<Reply> {
        let reply = self.get(path).await?;
        let status: Value = serde_json::from_str(&reply.body).with_context(|| format!("{path:.200}: {reply:?}"))?;
        let has_text = status["message"].as_str().is_some_and(|message| message.contains(text));
        ensure!(reply.status == code && status["code"] == code && has_text, "{path:.200}: {:.500}", reply.body);
        Ok(reply)
    }
}

impl Reply {
    pub fn json(&self) -> Result<Value> {
        ensure!(self.status == 200, "{}: {:.500}", self.status, self.body);
        Ok(serde_json::from_str(&self.body)?)
    }

    pub fn warnings(&self) -> Vec<&str> {
        self.head.lines().filter_map(|line| line.strip_prefix("warning: ")).collect()
    }
}

impl Kubectl {
    pub async fn new(catalog: &Catalog, own: &Path, flags: &[&str]) -> Result<Kubectl> {
        let output =
            catalog.command(&[&["kubeconfig", "--kubeconfig", &own.to_string_lossy()], flags].concat()).await?;
        ensure!(output.code == Some(0) && output.stderr.is_empty(), "{output:?}");
        let home = tempfile::tempdir()?;
        let entries = home.path().join("catalog.yaml");
        std::fs::write(&entries, output.stdout)?;
        Ok(Kubectl { kubeconfigs: format!("{}:{}", entries.display(), own.display()), home })
    }

    /// The command for kubectl. Spaces separate the arguments.
    pub fn command(&self, line: &str) -> Result<tokio::process::Command> {
        let mut command = tokio::process::Command::new(KubernetesVersion::default().program("kubectl")?);
        command.env_clear().env("KUBECONFIG", &self.kubeconfigs).env("HOME", self.home.path()).args(line.split(' '));
        Ok(command)
    }

    /// Runs kubectl, which must succeed. Spaces separate the arguments of `line`, and `more` follows.
    pub async fn run(&self, line: &str, more: &[&str]) -> Result<Output> {
        let output = self.try_run(line, more).await?;
        ensure!(output.code == Some(0), "kubectl {line}: {}", output.stderr);
        Ok(output)
    }

    /// Runs kubectl, whatever its exit code.
    pub async fn try_run(&self, line: &str, more: &[&str]) -> Result<Output> {
        let args: Vec<String> = line.split(' ').chain(more.iter().copied()).map(Into::into).collect();
        let env = [("KUBECONFIG", self.kubeconfigs.as_str()), ("HOME", &self.home.path().to_string_lossy())];
        run_program(&KubernetesVersion::default().program("kubectl")?, &args, &env, WAIT_TIMEOUT).await
    }
}

/// The items of a list, each as `cluster/namespace/name`.
pub fn names(list: &Value) -> Vec<String> {
    let name = |item: &Value| {
        let metadata = &item["metadata"];
        let cluster = &metadata["annotations"]["shadow.clusterpedia.io/cluster-name"];
        [cluster, &metadata["namespace"], &metadata["name"]].map(|part| part.as_str().unwrap_or_default()).join("/")
    };
    list["items"].as_array().into_iter().flatten().map(name).collect()
}

/// Percent-encodes everything but letters and digits.
pub fn encode(text: &str) -> String {
    let byte = |byte: u8| if byte.is_ascii_alphanumeric() { char::from(byte).into() } else { format!("%{byte:02X}") };
    text.bytes().map(byte).collect()
}
