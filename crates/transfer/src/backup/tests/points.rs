//! The golden bytes of a continuous backup: a full backup and six points, with a delete and a list that is stored by its pages.
#![cfg(feature = "zstd")]

use super::*;
use crate::backup::line::PointLine;

fn golden(folder: &Path) -> (Location, String, Vec<u64>) {
    let location = at(folder, None);
    put_golden(&location, include_str!("points.txt"));
    let catalog = Catalog::read(&*location.storage).unwrap();
    let base = catalog.backups[0].id.clone();
    let times = Vec::from_iter(catalog.points_of(&base));
    (location, base, times)
}

/// The keys at a time, each with the first bytes of its value or first element.
fn shown(location: &Location, at_ms: u64) -> Result<String> {
    let entries = restored(location, &Choice { at_ms: Some(at_ms), ..Choice::default() })?;
    let mut words = Vec::from_iter(entries.iter().map(|Entry { key, siblings }| match &siblings[0].value {
        Value::Collection(list) => {
            format!("{key}={}x{}", list.len(), list.iter().next().unwrap().key[..1].escape_ascii())
        }
        Value::String(text) => format!("{key}={}", text.escape_ascii()),
        Value::Spooled(_) => unreachable!("the list is small"),
    }));
    words.sort();
    Ok(words.join(" ").replace('"', ""))
}

#[test]
fn each_point_is_restored_before_and_after_its_runs_are_merged() {
    let folder = tempdir().unwrap();
    let (location, base, times) = golden(folder.path());
    let (first, changed) = ("a=1 b=2", "a=3 list=300x0");
    for folders in [7, 2] {
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), folders);
        let all = Vec::from_iter(times.iter().map(|it| shown(&location, *it).unwrap()));
        assert_eq!(all, [first, first, first, changed, changed, "a=3 list=300xx"]);
        assert_eq!(shown(&location, times[3] - 1).unwrap(), first);
        assert!(
            PointLine::open(
                &location,
                &Catalog::read(&*location.storage).unwrap().backups[0].summary.clone().unwrap().cluster
            )
            .unwrap()
            .is_some()
        );
        runs::tidy(&location, &base, true).unwrap();
    }
}

#[test]
fn a_lost_run_is_named_and_leaves_the_points_before_it() {
    let folder = tempdir().unwrap();
    let (location, _, times) = golden(folder.path());
    let lost = Catalog::read(&*location.storage).unwrap().backups.remove(4).id;
    fs::remove_dir_all(folder.path().join(lost)).unwrap();
    assert_eq!(shown(&location, times[2]).unwrap(), "a=1 b=2");
    for at_ms in [times[3], u64::MAX] {
        assert!(shown(&location, at_ms).unwrap_err().to_string().contains("is missing from backup"));
    }
    let verdicts = verify(&location, None, &Progress::default()).unwrap();
    assert_eq!(verdicts.iter().filter(|it| !it.problems.is_empty()).count(), 2);
}
