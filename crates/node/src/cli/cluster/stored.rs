//! Stores the plan that was shown last in a file, so that `cluster commit` carries out exactly that plan.
//!
//! There is one file for each cluster, in the user's state folder. The file omits the layout's secret keys: `commit` takes
//! them from the current layout.

use clockwise::settings::read_text;
use clockwise_admin::{
    change::TargetLayout,
    hex::{hex, unhex},
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    placement::layout::{Layout, LayoutSpec},
    records::version::{DigestKey, TokenKey},
};
use serde::{Deserialize, Serialize};
use std::{
    env, fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

/// The size limit of the file, in bytes. The largest layout in hex digits is smaller.
const FILE_BYTES: u64 = 64 << 20;
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    cluster: String,
    /// The epoch on which the plan was made.
    epoch: u64,
    /// The target layout.
    layout: String,
    dead: Vec<u32>,
}

/// Where the plan for a cluster is kept.
fn plan_file(cluster: &[u8; 16]) -> Result<PathBuf, String> {
    let from = |name: &str| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let folder = from("XDG_STATE_HOME").or_else(|| Some(from("HOME")?.join(".local/state")));
    let folder =
        folder.ok_or("there is no place to keep the plan: set HOME or XDG_STATE_HOME, or say --commit")?;
    Ok(folder.join("clockwise").join(format!("plan-{}.json", hex(cluster))))
}

/// Saves a plan, replacing any earlier plan for the same cluster.
pub(super) fn save(target: &TargetLayout) -> Result<(), String> {
    let path = plan_file(&target.spec.cluster)?;
    save_at(&path, target).map_err(|error| format!("the plan cannot be kept in {}: {error}", path.display()))
}

fn save_at(path: &Path, target: &TargetLayout) -> io::Result<()> {
    let spec =
        LayoutSpec { token_key: TokenKey([0; 16]), digest_key: DigestKey([0; 16]), ..target.spec.clone() };
    let layout = Layout::new(spec).map_err(|error| io::Error::other(error.to_string()))?;
    let stored = Stored {
        version: VERSION,
        cluster: hex(&target.spec.cluster),
        epoch: target.spec.epoch.0,
        layout: hex(&layout.encode()),
        dead: target.dead.iter().map(|member| member.0).collect(),
    };
    let folder = path.parent().expect("the path ends with a file name");
    fs::create_dir_all(folder)?;
    // Write and rename, so that a reader never sees a partial plan.
    let fresh = path.with_extension(format!("{}.new", std::process::id()));
    let mut file = fs::File::create(&fresh)?;
    file.write_all(&serde_json::to_vec(&stored)?)?;
    file.sync_all()?;
    fs::rename(&fresh, path)
}

/// The plan for the cluster with this layout.
pub(super) fn load(present: &LayoutSpec) -> Result<TargetLayout, String> {
    load_from(&plan_file(&present.cluster)?, present)
}

fn load_from(path: &Path, present: &LayoutSpec) -> Result<TargetLayout, String> {
    if !path.exists() {
        return Err("there is no plan for this cluster: make one with `clockwise cluster plan`".to_owned());
    }
    let damaged = || format!("{} is no plan that this version can read: plan again", path.display());
    let text = read_text(path, FILE_BYTES).map_err(|why| format!("{}: {why}", path.display()))?;
    let stored: Stored = serde_json::from_str(&text).map_err(|_| damaged())?;
    let layout = unhex(&stored.layout).and_then(|bytes| Layout::decode(bytes.into()).ok());
    let layout = layout.filter(|layout| {
        stored.version == VERSION && stored.epoch > 0 && layout.spec().cluster == present.cluster
    });
    let spec = LayoutSpec {
        epoch: Epoch(stored.epoch),
        token_key: present.token_key,
        digest_key: present.digest_key,
        ..layout.ok_or_else(damaged)?.spec().clone()
    };
    let dead = stored.dead.into_iter().map(MemberNumber).collect();
    Ok(TargetLayout { spec, dead })
}

/// Deletes the plan after it was carried out.
pub(super) fn forget(cluster: &[u8; 16]) {
    // A leftover plan is harmless: it is refused, because its epoch is outdated.
    let _ = plan_file(cluster).map(fs::remove_file);
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::spec;
    use super::TargetLayout;
    use super::{load_from, save_at};
    use clockwise_core::{base::ids::MemberNumber, placement::layout::LayoutSpec};

    #[test]
    fn a_plan_is_kept_without_the_keys_of_the_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new/plan.json");
        assert!(load_from(&path, &spec()).unwrap_err().contains("clockwise cluster plan"));
        let target = TargetLayout { spec: spec(), dead: vec![MemberNumber(3)] };
        save_at(&path, &target).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(!text.contains(&"02".repeat(16)) && !text.contains(&"03".repeat(16)), "{text}");
        let found = load_from(&path, &spec()).unwrap();
        assert_eq!((found.spec, found.dead), (spec(), target.dead));
        let other = LayoutSpec { cluster: [9; 16], ..spec() };
        assert!(load_from(&path, &other).unwrap_err().contains("plan again"));
        std::fs::write(&path, "{").unwrap();
        assert!(load_from(&path, &spec()).unwrap_err().contains("plan again"));
    }
}
