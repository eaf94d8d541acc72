//! Runs a pod's container locally with its own root file system, volumes, service account token, user and environment.
//! Only the network and the kernel are shared with the host.
//!
//! Requires root, `unshare`, `chroot` and `setpriv`.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tempfile::TempDir;

use super::plane::ControlPlane;
use crate::certs::Authority;
use crate::{isolation, tools};

/// Mount path of the service account files.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Path of the image's CA bundle.
const IMAGE_AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// The binaries that the container images provide.
pub(crate) const PROGRAMS: [&str; 5] =
    ["etcd-sync", "etcd-sync-monitor", "etcd-sync-catalog", "etcd-sync-hub", "etcd-sync-agent"];

/// `PATH` for the commands that set up the root file system.
pub(crate) const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// Sets up the root file system and executes the command. Arguments: `$1` root directory, `$2` user, `$3` group, `$4`
/// supplementary group, `$5` dropped capabilities in setpriv syntax, `$6` "ro" or "rw", `$7` file with "SOURCE TARGET
/// MODE" lines, `$8` working directory, then the command.
const ENTRY_SCRIPT: &str = r#"
set -eu
root=$1 user=$2 group=$3 groups=$4 drop=$5 tree=$6 mounts=$7 directory=$8; shift 8
mount -t tmpfs -o mode=0755 tmpfs "$root"
for part in /lib /lib64 /usr/lib; do
  [ -e "$part" ] || continue
  mkdir -p "$root$part"; mount --bind "$part" "$root$part"; mount -o remount,ro,bind "$root$part"
done
mkdir -p "$root/dev"; : > "$root/dev/null"; mount --bind /dev/null "$root/dev/null"
for program in setpriv env; do
  : > "$root/dev/$program"; mount --bind "$(command -v "$program")" "$root/dev/$program"
done
while read -r source target mode; do
  if [ -d "$source" ]; then mkdir -p "$root$target"; else mkdir -p "$root$(dirname "$target")"; : > "$root$target"; fi
  mount --bind "$source" "$root$target"
  [ "$mode" = rw ] || mount -o remount,ro,bind "$root$target"
done < "$mounts"
[ "$tree" = rw ] || mount -o remount,ro "$root"
exec chroot "$root" /dev/setpriv --reuid="$user" --regid="$group" --groups="$groups" --bounding-set="$drop" --inh-caps="$drop" \
  --no-new-privs /dev/env --chdir="$directory" "$@"
"#;

/// Node properties that are visible to pods.
#[derive(Clone, Debug)]
pub struct Node {
    /// `status.hostIP`.
    pub address: IpAddr,
    /// Local directories for host paths and claim names.
    pub folders: Vec<(String, PathBuf)>,
}

/// A container that is about to start.
pub struct Container {
    /// The wrapper command. The container's own command starts at index `program`.
    pub command: Vec<String>,
    program: usize,
    /// The complete environment.
    pub environment: BTreeMap<String, String>,
    // Holds the volumes.
    folder: TempDir,
}

impl Container {
    /// Prepares the container `name` of a template (`.spec.template` of a Deployment or Job). `pod` becomes the pod's name.
    pub async fn new(
        plane: &ControlPlane,
        namespace: &str,
        template: &Value,
        name: &str,
        pod: &str,
        node: &Node,
    ) -> Result<Container> {
        isolation::require("mounts")?;
        let spec = &template["spec"];
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let container = list(&spec["containers"]).into_iter().find(|container| container["name"] == name);
        let container = container.with_context(|| format!("no container {name} in {spec}"))?;
        let folder = tempfile::Builder::new().prefix("etcd-sync-pod-").tempdir()?;
        // The pod's user needs access to this directory.
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755))?;
        let security_context_id =
            |field: &str| container["securityContext"][field].as_u64().or(spec["securityContext"][field].as_u64());
        let user = security_context_id("runAsUser").unwrap_or(0);
        let group = security_context_id("runAsGroup").unwrap_or(user);
        let files =
            Files { plane, namespace, spec, folder: folder.path(), fs_group: security_context_id("fsGroup"), node };
        let mut mounts = String::new();
        for mount in list(&container["volumeMounts"]) {
            let volume = text(&mount, "name")?;
            let path = text(&mount, "mountPath")?;
            let (source, writable) = files.volume(&volume).await?;
            let mode = if writable && mount["readOnly"] != true { "rw" } else { "ro" };
            mounts += &format!("{} {path} {mode}\n", source.display());
        }
        if spec["automountServiceAccountToken"] != false {
            mounts += &format!("{} {ACCOUNT} ro\n", files.account().await?.display());
        }
        let built = [
            tools::etcd_sync(),
            tools::etcd_sync_monitor(),
            tools::etcd_sync_catalog(),
            tools::etcd_sync_hub(),
            tools::etcd_sync_agent(),
        ];
        for (program, file) in PROGRAMS.into_iter().zip(built) {
            // Skip binaries that are not built, unless the container's command needs them.
            if file.is_ok() || container["command"][0].as_str().is_some_and(|command| command.ends_with(program)) {
                mounts += &format!("{} /usr/local/bin/{program} ro\n", file?.display());
            }
        }
        // Stands in for the image's public CA bundle, which trusts no test server.
        let ca_bundle = folder.path().join("ca-certificates.crt");
        Authority::create(&ca_bundle)?;
        mounts += &format!("{} {IMAGE_AUTHORITIES} ro\n", ca_bundle.display());
        let root = folder.path().join("root");
        let list_file = folder.path().join("mounts");
        let script = folder.path().join("enter");
        fs::create_dir(&root)?;
        fs::write(&list_file, mounts)?;
        fs::write(&script, ENTRY_SCRIPT)?;
        let tree = if container["securityContext"]["readOnlyRootFilesystem"] == true { "ro" } else { "rw" };
        let strings =
            |value: &Value| list(value).iter().filter_map(|one| Some(one.as_str()?.to_owned())).collect::<Vec<_>>();
        let environment = environment(plane, namespace, pod, node, &list(&container["env"])).await?;
        let mut program = strings(&container["command"]);
        ensure!(!program.is_empty(), "the container {name} has no command: the image's is not known here");
        if !program[0].starts_with('/') {
            program[0] = format!("/usr/local/bin/{}", program[0]);
        }
        program.extend(strings(&container["args"]));
        let expanded = program.iter().map(|word| expand(word, &environment));
        let groups = security_context_id("fsGroup").unwrap_or(group);
        let dropped = list(&container["securityContext"]["capabilities"]["drop"]);
        let drop = if dropped.iter().any(|one| one == "ALL") { "-all" } else { "+all" };
        let mut command = ["unshare", "--mount", "--propagation", "private", "sh"].map(str::to_owned).to_vec();
        command.extend([&script, &root].map(|path| path.display().to_string()));
        command.extend([
            user.to_string(),
            group.to_string(),
            groups.to_string(),
            drop.to_owned(),
            tree.to_owned(),
            list_file.display().to_string(),
            container["workingDir"].as_str().unwrap_or("/").to_owned(),
        ]);
        let program = command.len();
        command.extend(expanded);
        Ok(Container { command, program, environment, folder })
    }
}

impl Container {
    /// Returns the directory, which must outlive the process.
    pub(crate) fn into_folder(self) -> TempDir {
        self.folder
    }

    /// A shell script that runs `program` in the container, like `kubectl exec`. Valid until the container is dropped.
    pub fn script(&self, program: &str) -> String {
        let quoted = |text: &str| format!("'{}'", text.replace('\'', r"'\''"));
        let variables = self.environment.iter().map(|(name, value)| quoted(&format!("{name}={value}")));
        let words = variables.chain(self.command[..self.program].iter().map(|word| quoted(word)));
        let words: Vec<String> = words.collect();
        format!("exec /usr/bin/env -i PATH={PATH} {} /usr/local/bin/{program} \"$@\"", words.join(" "))
    }

    /// Writes the current files of a running pod's projected volumes.
    pub(crate) async fn refresh_volumes(&self, plane: &ControlPlane, pod: &Value, node: &Node) -> Result<()> {
        let spec = &pod["spec"];
        let namespace = text(&pod["metadata"], "namespace")?;
        let fs_group = spec["securityContext"]["fsGroup"].as_u64();
        let files = Files { plane, namespace: &namespace, spec, folder: self.folder.path(), fs_group, node };
        for volume in spec["volumes"].as_array().into_iter().flatten() {
            let folder = self.folder.path().join(format!("volume-{}", text(volume, "name")?));
            if folder.exists() {
                files.project(&volume["projected"], &folder).await?;
            }
        }
        Ok(())
    }

    /// Runs the container to completion.
    pub async fn run(&self) -> Result<std::process::Output> {
        let mut command = tokio::process::Command::new(&self.command[0]);
        command.args(&self.command[1..]).env_clear().envs(&self.environment).env("PATH", PATH);
        command.stdin(std::process::Stdio::null()).kill_on_drop(true);
        command.output().await.context("start the container")
    }
}

/// Writes the files of a pod's volumes.
struct Files<'a> {
    plane: &'a ControlPlane,
    namespace: &'a str,
    spec: &'a Value,
    folder: &'a Path,
    fs_group: Option<u64>,
    node: &'a Node,
}

impl Files<'_> {
    /// The folder of a volume, and whether it may be written.
    async fn volume(&self, name: &str) -> Result<(PathBuf, bool)> {
        let volumes = self.spec["volumes"].as_array().context("there are volumes")?;
        let volume =
            volumes.iter().find(|volume| volume["name"] == name).with_context(|| format!("no volume {name}"))?;
        if let Some(path) =
            volume["hostPath"]["path"].as_str().or(volume["persistentVolumeClaim"]["claimName"].as_str())
        {
            let found = self.node.folders.iter().find(|(host, _)| host == path);
            return Ok((found.with_context(|| format!("nothing stands for {path}"))?.1.clone(), true));
        }
        let folder = self.folder.join(format!("volume-{name}"));
        if folder.exists() {
            return Ok((folder, volume["emptyDir"].is_object()));
        }
        fs::create_dir(&folder)?;
        if volume["emptyDir"].is_object() {
            fs::set_permissions(&folder, fs::Permissions::from_mode(0o777))?;
            return Ok((folder, true));
        }
        if volume["projected"].is_object() {
            self.project(&volume["projected"], &folder).await?;
            return Ok((folder, false));
        }
        self.source(volume, &folder, None).await?;
        Ok((folder, false))
    }

    async fn project(&self, projected: &Value, folder: &Path) -> Result<()> {
        for source in projected["sources"].as_array().into_iter().flatten() {
            self.source(source, folder, projected["defaultMode"].as_u64()).await?;
        }
        Ok(())
    }

    /// Writes the files of a ConfigMap or a Secret.
    async fn source(&self, source: &Value, folder: &Path, mode: Option<u64>) -> Result<()> {
        let (kind, field, decode) = if source["configMap"].is_object() {
            ("configmaps", "configMap", false)
        } else if source["secret"].is_object() {
            ("secrets", "secret", true)
        } else {
            bail!("a volume that this harness does not know: {source}")
        };
        let described = &source[field];
        let name = described["name"].as_str().or(described["secretName"].as_str()).context("a source has a name")?;
        let path = format!("/api/v1/namespaces/{}/{kind}/{name}", self.namespace);
        let Some(object) = self.plane.api().get(&path).await? else {
            ensure!(described["optional"] == true, "{kind} {name} is not there");
            return Ok(());
        };
        // Like a kubelet, refuse to start the pod if a required key is missing.
        for item in described["items"].as_array().into_iter().flatten() {
            let key = text(item, "key")?;
            let is_present_or_optional = object["data"][&key].is_string() || described["optional"] == true;
            ensure!(is_present_or_optional, "{kind} {name} has no key {key}");
        }
        let mode = described["defaultMode"].as_u64().or(mode).unwrap_or(0o644);
        for (key, value) in object["data"].as_object().into_iter().flatten() {
            let items = described["items"].as_array();
            let target = match items {
                None => key.clone(),
                Some(items) => match items.iter().find(|item| item["key"] == key.as_str()) {
                    Some(item) => text(item, "path")?,
                    None => continue,
                },
            };
            let value = value.as_str().unwrap_or_default();
            let bytes = if decode { STANDARD.decode(value)? } else { value.as_bytes().to_vec() };
            self.write(&folder.join(target), &bytes, mode)?;
        }
        Ok(())
    }

    async fn account(&self) -> Result<PathBuf> {
        let folder = self.folder.join("account");
        fs::create_dir(&folder)?;
        let name = self.spec["serviceAccountName"].as_str().unwrap_or("default");
        let token = self.plane.api().token(self.namespace, name).await?;
        self.write(&folder.join("token"), token.as_bytes(), 0o644)?;
        self.write(&folder.join("namespace"), self.namespace.as_bytes(), 0o644)?;
        self.write(&folder.join("ca.crt"), &fs::read(self.plane.authority_file())?, 0o644)?;
        Ok(folder)
    }

    /// Gives the pod's group the owner's read permission, as a kubelet does.
    fn write(&self, file: &Path, content: &[u8], mode: u64) -> Result<()> {
        if let Some(folder) = file.parent() {
            fs::create_dir_all(folder)?;
        }
        // A running program must never see a partly written file.
        let new = self.folder.join("new-file");
        fs::write(&new, content)?;
        let mode = if self.fs_group.is_some() { mode | 0o440 } else { mode };
        fs::set_permissions(&new, fs::Permissions::from_mode(u32::try_from(mode)?))?;
        let group = self.fs_group.map(u32::try_from).transpose()?;
        chown(&new, Some(0), group).context("root makes the files of a pod")?;
        Ok(fs::rename(new, file)?)
    }
}

async fn environment(
    plane: &ControlPlane,
    namespace: &str,
    pod: &str,
    node: &Node,
    given: &[Value],
) -> Result<BTreeMap<String, String>> {
    let address = plane.address();
    let (host, port) = address.rsplit_once(':').with_context(|| format!("an address: {address}"))?;
    let mut all = BTreeMap::from([
        ("KUBERNETES_SERVICE_HOST".to_owned(), host.to_owned()),
        ("KUBERNETES_SERVICE_PORT".to_owned(), port.to_owned()),
        ("HOSTNAME".to_owned(), pod.to_owned()),
    ]);
    for variable in given {
        let reference = &variable["valueFrom"]["configMapKeyRef"];
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            None if reference.is_object() => {
                let path = format!("/api/v1/namespaces/{namespace}/configmaps/{}", text(reference, "name")?);
                match text(&plane.api().get(&path).await?.unwrap_or_default()["data"], &text(reference, "key")?) {
                    Err(_) if reference["optional"] == true => continue,
                    value => value?,
                }
            }
            None => expand(variable["value"].as_str().unwrap_or_default(), &all),
            Some("metadata.name") => pod.to_owned(),
            Some("metadata.namespace") => namespace.to_owned(),
            Some("status.hostIP") => node.address.to_string(),
            Some("status.podIP") => "127.0.0.1".to_owned(),
            Some(other) => bail!("a field that this harness does not know: {other}"),
        };
        all.insert(text(variable, "name")?, value);
    }
    Ok(all)
}

/// Expands `$(NAME)` references, as a kubelet does.
fn expand(text: &str, environment: &BTreeMap<String, String>) -> String {
    environment.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("$({name})"), value))
}

fn text(value: &Value, field: &str) -> Result<String> {
    Ok(value[field].as_str().with_context(|| format!("no {field} in {value}"))?.to_owned())
}
