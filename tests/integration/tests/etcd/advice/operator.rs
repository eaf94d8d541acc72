//! An operator who knows only the configuration file, reads printed advice, and runs its commands as they are.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_harness::compare::{await_until, dump};
use etcd_sync_harness::daemon::{Daemon, Output, run_command_with};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_harness::transcript::assert_fits;
use tempfile::TempDir;

pub type Data = BTreeMap<Bytes, Bytes>;

pub struct Operator {
    pub link: Link,
    pub synchronizer: Option<Daemon>,
    monitor: Option<Daemon>,
    folder: TempDir,
}

impl Operator {
    /// Two plain clusters and their configuration file. The primary has 30 keys, and nothing runs.
    pub async fn new() -> Result<Operator> {
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        for index in 0..30 {
            link.primary.put(format!("/app/{index:02}"), "first").await?;
        }
        let operator = Operator { link, synchronizer: None, monitor: None, folder: tempfile::tempdir()? };
        operator.configure(&operator.link.primary, &operator.link.standby)?;
        Ok(operator)
    }

    /// Like [`Operator::new`], with a synchronizer that has caught up.
    pub async fn replicating() -> Result<Operator> {
        let mut operator = Operator::new().await?;
        operator.follow_status_advice("not-started", "").await?;
        operator.link.await_caught_up(WAIT_TIMEOUT).await?;
        Ok(operator)
    }

    pub fn configure(&self, primary: &Cluster, standby: &Cluster) -> Result<()> {
        let (primary, standby) = (primary.endpoint(0), standby.endpoint(0));
        let text = format!(
            "primary-endpoints: {primary}\nstandby-endpoints: {standby}\nprefix: none\nplain-prefix: [/app/]\nbrake-keys: 10\n"
        );
        let saved = self.folder.path().join("saved.jsonl");
        Ok(std::fs::write(self.config(), format!("{text}backup: {0}\nsave-to: {0}\n", saved.display()))?)
    }

    /// Returns the configuration file's path. It contains a space, to test shell quoting.
    fn config(&self) -> String {
        self.folder.path().join("my link.yaml").display().to_string()
    }

    fn environment(&self) -> [(&str, &str); 1] {
        [("XDG_STATE_HOME", self.folder.path().to_str().unwrap_or_default())]
    }

    pub fn arguments(&self, words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).chain(["--config".to_owned(), self.config()]).collect()
    }

    pub async fn run(&self, words: &[&str]) -> Result<Output> {
        run_command_with(&self.arguments(words), &self.environment(), WAIT_TIMEOUT).await
    }

    pub fn terminal(&self, arguments: &[String]) -> Result<Terminal> {
        Terminal::start_with(arguments, &self.environment())
    }

    pub async fn stop_synchronizer(&mut self) -> Result<()> {
        if let Some(running) = self.synchronizer.take() {
            running.terminate(WAIT_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Waits until `status` names one of these states, and returns its output.
    pub async fn await_state(&self, names: &[&str]) -> Result<String> {
        let shown = std::sync::Mutex::new(String::new());
        await_until(&format!("the state is one of {names:?}"), WAIT_TIMEOUT, || async {
            let text = self.run(&["status"]).await?.stdout;
            let is_reached = names.iter().any(|name| text.contains(&format!("STATE: {name}\n")));
            shown.lock().unwrap().clone_from(&text);
            Ok((!is_reached).then_some(text))
        })
        .await?;
        Ok(shown.into_inner()?)
    }

    /// Waits for a state, and follows the choice of `status` that starts with `premise`.
    pub async fn follow_status_advice(&mut self, state: &str, premise: &str) -> Result<()> {
        let status = self.await_state(&[state]).await?;
        self.follow_text(&status, premise).await
    }

    /// Runs the commands of one choice in any output.
    pub async fn follow_text(&mut self, output: &str, premise: &str) -> Result<()> {
        let commands = commands(output, premise)?;
        ensure!(!commands.is_empty(), "no command for {premise:?} in {output}");
        for command in commands {
            let words = shell_words(&command)?;
            match (words[0].as_str(), words[1].as_str()) {
                ("etcd-sync-monitor", _) => self.monitor = Some(Daemon::start_monitor("127.0.0.1", &words[1..], &[])?),
                ("etcd-sync", "run") => {
                    self.stop_synchronizer().await?;
                    self.synchronizer = Some(Daemon::start(&words[2..], &[])?);
                }
                ("etcd-sync", _) => self.run_interactively(words[1..].to_vec()).await?,
                _ => bail!("unknown program in {command}"),
            }
        }
        Ok(())
    }

    /// Runs a command on a terminal, and answers its prompts. If the command fails and suggests
    /// `--accept-mismatched <count>`, it is run once more with that flag.
    pub async fn run_interactively(&self, mut arguments: Vec<String>) -> Result<()> {
        // Remove the file of an earlier command, because commands refuse to overwrite saved values.
        std::fs::remove_file(self.folder.path().join("saved.jsonl")).ok();
        for _ in 0..2 {
            let mut terminal = self.terminal(&arguments)?;
            let (deadline, mut answered) = (Instant::now() + WAIT_TIMEOUT, 0);
            while !terminal.has_ended()? {
                let shown = terminal.shown();
                ensure!(Instant::now() < deadline, "{arguments:?} does not end: {shown}");
                if let Some(answer) = answer_for_prompt(&shown[answered..]) {
                    terminal.type_line(&answer)?;
                    answered = shown.len();
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
            if matches!(status.code(), Some(0 | 3)) {
                return Ok(());
            }
            let words: Vec<&str> = shown.split_whitespace().collect();
            let flag = words.windows(2).rfind(|pair| pair[0] == "--accept-mismatched");
            let flag = flag.with_context(|| format!("{arguments:?} failed: {shown}"))?;
            arguments.extend([flag[0].to_owned(), flag[1].trim_end_matches(['.', '`']).to_owned()]);
        }
        bail!("{arguments:?} rejects the flag that it advised")
    }

    /// Waits until the pair is healthy, and checks that both clusters have `expected` and that a new write to `live` arrives.
    pub async fn assert_healthy(&self, live: &Cluster, expected: &Data) -> Result<()> {
        self.await_state(&["replicating", "unmonitored", "reversed"]).await?;
        let mut expected = expected.clone();
        expected.insert("/app/later".into(), "written afterwards".into());
        live.put("/app/later", "written afterwards").await?;
        await_until("both clusters have the users' data", WAIT_TIMEOUT, || async {
            let found = [data(&self.link.primary).await?, data(&self.link.standby).await?];
            Ok(found.iter().any(|found| *found != expected).then(|| format!("{found:#?}")))
        })
        .await
    }
}

pub async fn data(cluster: &Cluster) -> Result<Data> {
    let all = dump(&cluster.client(), &KeyRange::prefix(b"/app/"), 0).await?;
    Ok(all.into_iter().map(|(key, kv)| (key, kv.value)).collect())
}

/// The heading of the advice that applies if users work on `cluster`.
pub fn advice_heading_for(cluster: &Cluster) -> String {
    format!("If users work on {}:", cluster.endpoint(0))
}

/// The commands below `NEXT:` of the choice that starts with `premise`, with their continuation lines.
pub fn commands(output: &str, premise: &str) -> Result<Vec<String>> {
    let (_, next) = output.split_once("\nNEXT:\n").with_context(|| format!("no advice in {output}"))?;
    assert_fits(&next.replace(" \\\n", "\n").replace("my link", "my-link"))?;
    let start = next.find(&format!("  {premise}")).with_context(|| format!("no choice {premise:?} in {output}"))?;
    let mut lines = next[start..].lines().skip_while(|line| !line.starts_with("    "));
    let (mut commands, mut continues) = (Vec::<String>::new(), false);
    for line in lines.by_ref().take_while(|line| line.starts_with("    ")) {
        match commands.last_mut() {
            Some(command) if continues => *command += &format!("\n{line}"),
            _ if line.starts_with("         ") => commands.push(line.to_owned()),
            _ => {}
        }
        continues = line.ends_with('\\');
    }
    Ok(commands)
}

/// Splits a command as a real shell does.
pub fn shell_words(command: &str) -> Result<Vec<String>> {
    let output = std::process::Command::new("sh").args(["-c", &format!("printf '%s\\n' {command}")]).output()?;
    ensure!(output.status.success(), "a shell cannot read {command}");
    Ok(String::from_utf8(output.stdout)?.lines().map(str::to_owned).collect())
}

/// The answer that the prompt at the end of the screen asks for.
fn answer_for_prompt(screen: &str) -> Option<String> {
    let (_, prompt) = screen.strip_suffix(": ")?.rsplit_once("Type ")?;
    match prompt.strip_prefix("the ") {
        Some(counted) => Some(counted.split_once('(')?.1.split_once(')')?.0.to_owned()),
        None => Some(prompt.split(' ').next()?.to_owned()),
    }
}
