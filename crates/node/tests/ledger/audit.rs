//! Compares every key at every owner with the ledger.

use crate::{
    fleet::Fleet,
    folder::Folder,
    harness::{HANG_GUARD, comes_true, ok, unsettled},
    ledger::{ACCOUNT, Content, Key, Ledger},
};
use bytes::Bytes;
use clockwise_core::{
    limits::CELLS,
    records::key::{Database, stored},
    records::slot::Slot,
};
use std::{collections::BTreeMap, time::Instant};

/// A key of the ledger.
struct Expected<'a> {
    key: &'a Key,
    stored: Bytes,
    owners: Vec<usize>,
    /// The first owner narrows these to one, because all must agree on an unknown outcome.
    contents: &'a [Option<Content>],
}

#[derive(Default)]
pub struct Audit {
    /// By their kind.
    findings: BTreeMap<&'static str, Vec<String>>,
    copies: usize,
    bytes: usize,
}

impl Audit {
    fn report(&mut self, kind: &'static str, finding: String) {
        self.findings.entry(kind).or_default().push(finding);
    }

    fn compare(
        &mut self,
        server: usize,
        expected: &mut Expected<'_>,
        found: Result<Option<Content>, String>,
    ) {
        self.copies += 1;
        if let Some(at) = expected.contents.iter().position(|content| Ok(content) == found.as_ref()) {
            self.bytes += expected.contents[at].as_ref().map_or(0, Content::bytes);
            expected.contents = &expected.contents[at..=at];
            return;
        }
        let kind = match (&found, expected.contents) {
            (Err(_), _) => "damaged",
            (Ok(None), _) => "lost",
            (_, [None]) => "returned",
            _ => "changed",
        };
        self.report(
            kind,
            format!("s{}, {:?}: {found:?}, not {:?}", server + 1, expected.key, expected.contents),
        );
    }

    pub fn assert_clean(&self, cluster: &str) {
        println!("{cluster}: compared {} copies of keys, with {} MB", self.copies, self.bytes / 1_000_000);
        let mut text = String::new();
        for (kind, findings) in &self.findings {
            text += &format!(
                "\n{kind}: {}\n  {}",
                findings.len(),
                findings[..findings.len().min(6)].join("\n  ")
            );
        }
        assert!(text.is_empty(), "{cluster} differs from the ledger:{text}");
        assert!(self.bytes > 0, "{cluster} is empty");
    }
}

/// Waits until the servers say that nothing is left to repair. Then stops them, and reads their folders.
pub fn stop_and_compare(fleet: &mut Fleet, ledger: &Ledger) -> Audit {
    let (since, mut left) = (Instant::now(), None);
    let is_settled = comes_true(fleet.patience, || {
        left = fleet.running().into_iter().find_map(|server| unsettled(&fleet.cluster, server, since));
        left.is_none()
    });
    println!("waited {:.0?} for repairs", since.elapsed());
    let mut audit = compare_folders(fleet, ledger);
    if !is_settled {
        audit.report("unfinished repair", left.unwrap());
    }
    ledger.wrong_replies.iter().for_each(|reply| audit.report("wrong reply", reply.clone()));
    audit
}

fn compare_folders(fleet: &mut Fleet, ledger: &Ledger) -> Audit {
    let (servers, namespaces, owners_of) = (fleet.running(), fleet.namespaces(), fleet.placement());
    servers.iter().for_each(|server| fleet.cluster.stop(*server));

    let mut cells = Vec::from_iter((0..CELLS).map(|_| Vec::new()));
    for (key, contents) in &ledger.keys {
        let database = Database::ZERO.within(key.namespace.map(|name| namespaces[name]));
        let stored = stored(database, key.name.clone().into());
        let slot = Slot::of(&stored);
        cells[usize::from(slot.cell())].push(Expected { key, stored, owners: owners_of(slot), contents });
    }
    let mut audit = Audit::default();
    for &server in &servers {
        let mut folder = Folder::open(&fleet.cluster.data(server));
        for (cell, keys) in (0..).zip(&mut cells) {
            let mut found = folder.read_cell(cell);
            for expected in keys.iter_mut().filter(|key| key.owners.contains(&server)) {
                let content = found.remove(&expected.stored).transpose();
                audit.compare(server, expected, content);
            }
            for (key, content) in found {
                audit.report("surplus", format!("s{}, {key:?}: {content:?}", server + 1));
            }
        }
    }
    let accounts = cells.iter().flatten().filter(|it| it.key.name.contains(ACCOUNT));
    let sum: i64 = accounts.flat_map(|it| &it.contents[0]).map(Content::balance).sum();
    if sum != 0 {
        audit.report("torn", format!("a transfer is torn: the sum of the accounts is {sum}"));
    }
    assert_eq!(audit.copies, servers.len().min(3) * ledger.keys.len(), "every key has all its owners");
    audit
}

#[test]
fn the_audit_names_each_kind_of_difference() {
    let (mut fleet, mut ledger) = (Fleet::start(1, HANG_GUARD), Ledger::default());
    let mut pipe = fleet.cluster.pipe(0);
    pipe.set_patience(HANG_GUARD).unwrap();
    assert_eq!(pipe.call(&[b"CW.SESSION", b"TIMEOUT", b"30000"]).unwrap(), ok());
    for name in ["same", "applied", "changed", "returned", "surplus"] {
        assert_eq!(pipe.call(&[b"SET", name.as_bytes(), b"a"]).unwrap(), ok());
    }
    assert_eq!(pipe.call(&[b"SET", b"account:1", b"7"]).unwrap(), ok());
    let key = |name: &str| Key { namespace: None, name: name.to_owned() };
    let string = |value: &'static str| Some(Content::string(value.into(), None));
    ledger.require(key("same"), string("a"));
    ledger.allow(key("applied"), string("a"));
    ledger.allow(key("not applied"), string("a"));
    ledger.require(key("changed"), string("b"));
    ledger.require(key("returned"), None);
    ledger.require(key("lost"), string("a"));
    ledger.allow(key("account:1"), string("7"));
    ledger.allow(key("account:2"), string("-7"));

    let findings = compare_folders(&mut fleet, &ledger).findings;
    assert!(findings.keys().eq(&["changed", "lost", "returned", "surplus", "torn"]), "{findings:?}");
    assert!(findings.iter().all(|(kind, all)| all.len() == 1 && all[0].contains(kind)), "{findings:?}");
}

#[test]
fn owners_must_agree_on_an_unknown_outcome() {
    let key = &Key { namespace: None, name: "unknown".to_owned() };
    let contents = &[None, Some(Content::string("a".into(), None))];
    let mut expected = Expected { key, stored: Bytes::new(), owners: vec![0, 1], contents };
    let mut audit = Audit::default();
    audit.compare(0, &mut expected, Ok(contents[1].clone()));
    audit.compare(1, &mut expected, Ok(None));
    assert!(audit.findings.keys().eq(&["lost"]));
}
