//! The plan that was shown last, in a file, so that `cluster commit` carries out exactly that.
//!
//! There is one file for each cluster, in the user's state folder. It does not contain the keys of the layout: `commit`
//! takes those of the present one.

use clockwise::settings::read_text;
use clockwise_admin::{
    change::Wanted,
    hex::{hex, unhex},
};
use clockwise_core::{
    ids::{Epoch, MemberNumber},
    layout::{Layout, LayoutSpec},
    version::{DigestKey, TokenKey},
};
use serde::{Deserialize, Serialize};
use std::{
    env, fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

/// Longest file that is read, in bytes: the largest layout as hex digits takes less.
const FILE_BYTES: u64 = 64 << 20;
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    cluster: String,
    /// The epoch on which the plan was made.
    epoch: u64,
    /// The wanted layout.
    layout: String,
    dead: Vec<u32>,
}

/// Where the plan for a cluster is kept.
fn place(cluster: &[u8; 16]) -> Result<PathBuf, String> {
    let from = |name: &str| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let folder = from("XDG_STATE_HOME").or_else(|| Some(from("HOME")?.join(".local/state")));
    let folder =
        folder.ok_or("there is no place to keep the plan: set HOME or XDG_STATE_HOME, or say --commit")?;
    Ok(folder.join("clockwise").join(format!("plan-{}.json", hex(cluster))))
}

/// Keeps a plan. It replaces an earlier one for the same cluster.
pub(super) fn save(on: Epoch, wanted: &Wanted) -> Result<(), String> {
    let path = place(&wanted.spec.cluster)?;
    save_at(&path, on, wanted)
        .map_err(|error| format!("the plan cannot be kept in {}: {error}", path.display()))
}

fn save_at(path: &Path, on: Epoch, wanted: &Wanted) -> io::Result<()> {
    let spec = LayoutSpec {
        epoch: on,
        token_key: TokenKey([0; 16]),
        digest_key: DigestKey([0; 16]),
        ..wanted.spec.clone()
    };
    let layout = Layout::new(spec).map_err(|error| io::Error::other(error.to_string()))?;
    let stored = Stored {
        version: VERSION,
        cluster: hex(&wanted.spec.cluster),
        epoch: on.0,
        layout: hex(&layout.encode()),
        dead: wanted.dead.iter().map(|member| member.0).collect(),
    };
    let folder = path.parent().unwrap_or(Path::new("."));
    fs::create_dir_all(folder)?;
    // A reader sees the old plan or the new one, never a part.
    let fresh = path.with_extension(format!("{}.new", std::process::id()));
    let mut file = fs::File::create(&fresh)?;
    file.write_all(&serde_json::to_vec(&stored)?)?;
    file.sync_all()?;
    fs::rename(&fresh, path)
}

/// The plan for the cluster with this layout, and the epoch on which it was made.
pub(super) fn load(present: &LayoutSpec) -> Result<(Epoch, Wanted), String> {
    load_from(&place(&present.cluster)?, present)
}

fn load_from(path: &Path, present: &LayoutSpec) -> Result<(Epoch, Wanted), String> {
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
        token_key: present.token_key,
        digest_key: present.digest_key,
        ..layout.ok_or_else(damaged)?.spec().clone()
    };
    let dead = stored.dead.into_iter().map(MemberNumber).collect();
    Ok((Epoch(stored.epoch), Wanted { spec, dead }))
}

/// Forgets the plan after it was carried out.
pub(super) fn forget(cluster: &[u8; 16]) {
    // A plan that stays is refused, because its epoch is over.
    let _ = place(cluster).map(fs::remove_file);
}

#[cfg(test)]
mod tests {
    use super::Wanted;
    use super::{load_from, save_at};
    use clockwise_core::{
        ids::{Epoch, MemberNumber, NodeId},
        layout::{Addresses, LayoutSpec, Member},
        version::{DigestKey, TokenKey},
    };

    fn spec() -> LayoutSpec {
        let member = Member {
            number: MemberNumber(1),
            node: NodeId([1; 20]),
            token_seed: 1,
            weight: 1,
            dc: "dc1".to_owned(),
            rack: "rack1".to_owned(),
            addresses: Addresses::default(),
        };
        LayoutSpec {
            cluster: [1; 16],
            epoch: Epoch(7),
            replicas: 3,
            replicas_by_dc: Default::default(),
            token_key: TokenKey([2; 16]),
            digest_key: DigestKey([3; 16]),
            members: vec![member],
        }
    }

    #[test]
    fn a_plan_is_kept_without_the_keys_of_the_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new/plan.json");
        assert!(load_from(&path, &spec()).unwrap_err().contains("clockwise cluster plan"));
        let wanted = Wanted { spec: spec(), dead: vec![MemberNumber(3)] };
        save_at(&path, Epoch(7), &wanted).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(!text.contains(&"02".repeat(16)) && !text.contains(&"03".repeat(16)), "{text}");
        let (on, found) = load_from(&path, &spec()).unwrap();
        assert_eq!((on, found.spec, found.dead), (Epoch(7), spec(), wanted.dead));
        let other = LayoutSpec { cluster: [9; 16], ..spec() };
        assert!(load_from(&path, &other).unwrap_err().contains("plan again"));
        std::fs::write(&path, "{").unwrap();
        assert!(load_from(&path, &spec()).unwrap_err().contains("plan again"));
    }
}
