//! Ids, slots, users and the stored form of namespaces.

use super::{NamespaceEdit, Namespaces, SlotChooser};
use crate::acl::{PasswordHash, Rules, User, Users};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::layout::{Addresses, Layout, LayoutSpec, Member, Placement},
    records::version::{DigestKey, TokenKey},
    records::{key::Namespace, slot::Slot},
};
use std::sync::{Arc, LazyLock};

static LAYOUT: LazyLock<Arc<Layout>> = LazyLock::new(|| {
    let member = |number: u8| {
        let [peer, cluster, plain, http] = [1, 2, 3, 4].map(|port| format!("s{number}:{port}"));
        Member {
            number: MemberNumber(number.into()),
            node: NodeId([number; 20]),
            token_seed: number.into(),
            positions: Vec::new(),
            weight: 1,
            dc: "dc1".to_owned(),
            rack: "rack1".to_owned(),
            addresses: Addresses { peer, cluster, plain, http },
        }
    };
    let spec = LayoutSpec {
        cluster: [7; 16],
        epoch: Epoch(1),
        replicas: 3,
        replicas_by_dc: Default::default(),
        token_key: TokenKey([3; 16]),
        digest_key: DigestKey([4; 16]),
        members: (1..=4).map(member).collect(),
    };
    Arc::new(spec.placed(Placement::Allocated).and_then(Layout::new).expect("a valid layout"))
});

fn add(namespaces: &mut Namespaces, name: &str, time_ms: u64) -> Namespace {
    let slots = SlotChooser::new(Arc::clone(&LAYOUT), |slot| LAYOUT.owners(slot)[0]);
    let edit = NamespaceEdit::Add(name.to_owned(), None, Default::default(), slots);
    assert_eq!(edit.apply(namespaces, &mut Users::default(), time_ms, 0), Ok(()));
    namespaces.get(name).expect("it was added").namespace
}

#[test]
fn cells_proposers_and_owners_get_equal_shares() {
    let (mut namespaces, mut cells, mut proposed, mut owned) =
        (Namespaces::default(), [0; 16], [0; 4], [0; 4]);
    for number in 0..32 {
        let slot = Slot::of_namespace(add(&mut namespaces, &number.to_string(), 0));
        cells[usize::from(slot.cell())] += 1;
        proposed[LAYOUT.owners(slot)[0].0 as usize - 1] += 1;
        LAYOUT.owners(slot).iter().for_each(|owner| owned[owner.0 as usize - 1] += 1);
    }
    assert_eq!((cells, proposed), ([2; 16], [8; 4]));
    assert!(owned.iter().all(|count| (23..=25).contains(count)), "{owned:?}");
}

#[test]
fn no_id_comes_back_after_a_removal_a_wrong_clock_or_a_lost_policy() {
    let mut namespaces = Namespaces::default();
    let first = add(&mut namespaces, "app", 100_000);
    namespaces.remove("app", 0);
    let second = add(&mut namespaces, "app", 0);
    assert_ne!(first.slot_number(), second.slot_number());
    let later = [add(&mut namespaces, "future", u64::MAX), add(&mut Namespaces::default(), "app", 160_000)];
    assert_eq!([first, second, later[0], later[1]].map(Namespace::id), [100, 101, 102, 160]);
}

#[test]
fn namespaces_keep_their_text() {
    let text = r#"{"last_id":9,"live":{"app":{"id":7,"slot":5,"max_bytes":100,"eviction":"all","later":1}},"removed":[[8,6,1000]]}"#;
    let namespaces: Namespaces = serde_json::from_str(text).expect("valid");
    assert_eq!(namespaces.get("app").map(|entry| entry.namespace), Namespace::new(7, 5));
    assert_eq!(serde_json::to_string(&namespaces).expect("valid"), text);
    assert!(serde_json::from_str::<Namespaces>(&text.replace(":5,", ":16384,")).is_err());
}

#[test]
fn a_user_keeps_its_namespace_and_shares_no_password() {
    let (mut users, startup) = (Users::default(), PasswordHash::of(b"startup"));
    for (name, rules, refusal) in [
        ("a", "namespace=app >old", ""),
        ("a", "reset on >one +@all", ""),
        ("default", ">two", ""),
        ("a", "namespace=other", "cannot change its namespace"),
        ("default", "namespace=app", "cannot change its namespace"),
        ("default", "off", "no administrator"),
        ("default", ">one", "is taken"),
        ("b", "namespace=other >one", "is taken"),
        ("b", "namespace=other >two", "is taken"),
        ("b", "namespace=other >startup", "is taken"),
        ("b", "namespace=other >old", ""),
    ] {
        let parsed = Rules::parse(&rules.split(' ').collect::<Vec<_>>(), Some(&startup)).expect("valid");
        let error = users.set(name.as_bytes(), &parsed).err().unwrap_or_default();
        assert!(error.contains(refusal) && error.is_empty() == refusal.is_empty(), "{rules}: {error}");
    }
    let stored: Users = serde_json::from_value(serde_json::json!(users)).expect("valid");
    let user = stored.with_password(&PasswordHash::of(b"one")).expect("it is indexed");
    assert_eq!(User::from_line(&user.line(None)).expect("valid").namespace(), Some("app"));
    assert!(user.restoring_rules().contains(&b"namespace=app".to_vec()));
}

#[test]
fn only_the_last_staged_content_replaces_a_namespace() {
    let mut all = Namespaces::default();
    let old = add(&mut all, "app", 0);
    let apply = |all: &mut Namespaces, edit: NamespaceEdit| edit.apply(all, &mut Users::default(), 0, 0);
    let slots = SlotChooser::new(Arc::clone(&LAYOUT), |slot| LAYOUT.owners(slot)[0]);
    let stage = |name: &str| NamespaceEdit::Stage("app".into(), name.into(), slots.clone());
    assert!(apply(&mut all, stage("app")).is_err());
    for name in ["first", "second", "second"] {
        assert_eq!(apply(&mut all, stage(name)), Ok(()));
    }
    let text = serde_json::to_string(&all).expect("valid");
    assert!(text.contains(r#""staged_for":"app""#), "{text}");
    all = serde_json::from_str(&text).expect("valid");
    let replaced = [2, 3, 3].map(|id| apply(&mut all, NamespaceEdit::Replace("app".into(), id)).is_ok());
    assert_eq!(replaced, [false, true, true]);
    let text = serde_json::to_string(&all).expect("valid");
    assert!(text.contains(r#""first_id":1"#), "{text}");
    assert_eq!(all, serde_json::from_str(&text).expect("valid"));
    let new = all.get("app").expect("it stays").namespace;
    assert!(LAYOUT.owners(new.into()).iter().all(|it| LAYOUT.owners(old.into()).contains(it)));
    assert_eq!(apply(&mut all, stage("third")), Ok(()));
    assert_eq!(apply(&mut all, NamespaceEdit::Remove("app".into())), Ok(()));
    assert_eq!(Vec::from_iter(all.removed().iter().map(|it| it.namespace.id())), [2, 1, 4, 3]);
}
