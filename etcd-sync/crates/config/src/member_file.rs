//! Remembers a cluster's members on this host, for the day on which the configured member is down.
//!
//! The files are in `members/` in the user's state directory, and may be deleted at any time. A new pod has none.

use std::path::{Path, PathBuf};
use std::{fs, io};

use common_etcd::RecordedMembers;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use serde::{Deserialize, Serialize};
use tracing::debug;

/// The maximum length of the part of a file name that is derived from the endpoints.
const NAME_MAX: usize = 200;

/// The file for one list of configured endpoints. It is a cache, so an unusable file counts as absent.
#[derive(Debug)]
pub(crate) struct MemberFile {
    path: PathBuf,
    configured: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Content {
    configured: Vec<String>,
    cluster_id: ClusterId,
    members: Vec<String>,
}

impl MemberFile {
    pub fn new(state_folder: &Path, configured: &[String]) -> MemberFile {
        let name = configured.join(",").replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
        let path = state_folder.join("members").join(format!("{name:.NAME_MAX$}.json"));
        MemberFile { path, configured: configured.to_vec() }
    }

    pub fn read(&self) -> Option<RecordedMembers> {
        let content: Content = serde_json::from_slice(&fs::read(&self.path).ok()?).ok()?;
        let members = RecordedMembers { cluster_id: content.cluster_id, endpoints: content.members };
        (content.configured == self.configured).then_some(members)
    }

    /// Stores the members. Removes the file if all of them are configured, because it would add nothing.
    pub fn update(&self, mut members: RecordedMembers) {
        members.endpoints.sort();
        let is_useful =
            members.endpoints.len() > 1 && members.endpoints.iter().any(|member| !self.configured.contains(member));
        let wanted = is_useful.then_some(members);
        if wanted == self.read() {
            return;
        }
        let result = match wanted {
            Some(members) => self.write(members),
            None => fs::remove_file(&self.path),
        };
        if let Err(error) = result {
            debug!(%error, file = %self.path.display(), "cannot remember the members of the cluster");
        }
    }

    /// Replaces the file in one step, because other commands may read it.
    fn write(&self, RecordedMembers { cluster_id, endpoints }: RecordedMembers) -> io::Result<()> {
        let content = Content { configured: self.configured.clone(), cluster_id, members: endpoints };
        let temporary = self.path.with_extension(std::process::id().to_string());
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(&temporary, serde_json::to_vec(&content)?)?;
        fs::rename(&temporary, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(endpoints: &[&str]) -> RecordedMembers {
        RecordedMembers { cluster_id: ClusterId(7), endpoints: endpoints.iter().map(ToString::to_string).collect() }
    }

    #[test]
    fn members_are_remembered_only_for_the_same_endpoints_and_only_while_they_add_one() {
        let folder = tempfile::tempdir().unwrap();
        let file = MemberFile::new(folder.path(), &["http://a:1".to_owned()]);
        file.update(members(&["http://b:1", "http://a:1"]));
        assert_eq!(file.read(), Some(members(&["http://a:1", "http://b:1"])));
        assert_eq!(MemberFile::new(folder.path(), &["http://a-1".to_owned()]).read(), None);
        file.update(members(&["http://a:1"]));
        assert_eq!(file.read(), None);
    }
}
