//! The replies agree with each other and with the map.

use super::{
    info,
    members::{entry_of, split},
    nodes,
};
use crate::{
    settings::Settings,
    state::Shared,
    state::cluster::book::tests::{layout_spec, member},
    state::cluster::{StartState, Topology},
    state::queues::Control,
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::layout::{Addresses, Layout, LayoutSpec, Member, RoutingMap},
    time::hlc::Hlc,
};
use clockwise_wire::resp::{Protocol, Reply, ReplyParser, ReplyWriter};
use std::sync::Arc;

fn addresses(server: u32) -> Addresses {
    Addresses {
        peer: format!("10.0.0.{server}:9001"),
        cluster: format!("10.0.0.{server}:7001"),
        plain: String::new(),
        http: String::new(),
    }
}

fn topology(down: u32) -> (Shared, Topology) {
    topology_in(down, |_| "dc1")
}

fn topology_in(down: u32, dc: fn(u32) -> &'static str) -> (Shared, Topology) {
    let members =
        (1..=5).map(|number| Member { addresses: addresses(number), ..member(number, dc(number), "rack1") });
    let layout = Layout::new(LayoutSpec { epoch: Epoch(4), ..layout_spec(members.collect(), 3) });
    let layout = Arc::new(layout.unwrap());
    let live: Vec<MemberNumber> = (1..=5).filter(|&number| number != down).map(MemberNumber).collect();
    let map = RoutingMap::new(&layout, dc(1), &|number| live.contains(&number));
    let start =
        StartState { incarnation: 1, fresh: true, starts: 1, clock_floor: Hlc(0), clock_reserved: Hlc(0) };
    let settings = Settings { advertise: addresses(1), ..Settings::default() };
    let (control, _steps) = std::sync::mpsc::sync_channel::<Control>(1);
    let shared = Shared::new(
        settings,
        NodeId([1; 20]),
        start,
        Default::default(),
        Default::default(),
        crate::folder::KnownAddresses::default(),
        control,
    );
    (shared, Topology { layout, map: Arc::new(map), live })
}

fn parse(write: impl FnOnce(&mut ReplyWriter<'_>)) -> Reply {
    let mut bytes = Vec::new();
    write(&mut ReplyWriter::new(&mut bytes, Protocol::Resp3));
    let mut input = bytes::BytesMut::from(&bytes[..]);
    ReplyParser::new().next(&mut input).unwrap().unwrap()
}

fn items(reply: &Reply) -> &[Reply] {
    match reply {
        Reply::Array(items) => items,
        other => panic!("{other:?} is no array"),
    }
}

fn field<'a>(reply: &'a Reply, name: &str) -> &'a Reply {
    let Reply::Map(pairs) = reply else { panic!("{reply:?} is no map") };
    let found = pairs.iter().find(|(key, _)| matches!(key, Reply::Bulk(key) if key == name));
    &found.unwrap().1
}

fn number(reply: &Reply) -> i64 {
    match reply {
        Reply::Integer(number) => *number,
        other => panic!("{other:?} is no integer"),
    }
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => String::from_utf8(bytes.to_vec()).unwrap(),
        other => panic!("{other:?} is no text"),
    }
}

/// The node id of each slot's master, from each of the three formats.
fn from_slots(reply: &Reply) -> Vec<String> {
    let mut masters = vec![String::new(); 16_384];
    for row in items(reply) {
        let row = items(row);
        for slot in number(&row[0])..=number(&row[1]) {
            masters[slot as usize] = text(&items(&row[2])[2]);
        }
    }
    masters
}

fn from_shards(reply: &Reply) -> Vec<String> {
    let mut masters = vec![String::new(); 16_384];
    for shard in items(reply) {
        let master = items(field(shard, "nodes")).iter().find(|node| text(field(node, "role")) == "master");
        let id = text(field(master.unwrap(), "id"));
        for range in items(field(shard, "slots")).chunks(2) {
            for slot in number(&range[0])..=number(&range[1]) {
                masters[slot as usize] = id.clone();
            }
        }
    }
    masters
}

fn from_nodes(text: &str) -> Vec<String> {
    let mut masters = vec![String::new(); 16_384];
    for line in text.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        for range in &words[8..] {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (first, last): (usize, usize) = (first.parse().unwrap(), last.parse().unwrap());
            masters[first..=last].fill(words[0].to_owned());
        }
    }
    masters
}

#[test]
fn slots_shards_and_nodes_name_the_same_masters() {
    let (shared, topology) = topology(3);
    let slots = from_slots(&parse(|writer| super::slots::write(&shared, &topology, writer)));
    let shards = from_shards(&parse(|writer| super::shards::write(&shared, &topology, writer)));
    let nodes_text = nodes::text(&shared, Some(&topology));
    assert!(slots.iter().all(|id| id.len() == 40));
    assert_eq!(slots, shards);
    assert_eq!(slots, from_nodes(&nodes_text));
    let down = NodeId([3; 20]).to_string();
    let line = nodes_text.lines().find(|line| line.starts_with(&down)).unwrap();
    assert_eq!(line, format!("{down} 10.0.0.3:7001@9001 master,fail - 0 0 4 disconnected"));
    assert!(nodes_text.contains("10.0.0.1:7001@9001 myself,master - 0 0 4 connected"));
    let info = info::text(Some(&topology), Some(MemberNumber(1)), 1);
    assert!(info.contains("cluster_known_nodes:5\r\n") && info.contains("cluster_size:4\r\n"), "{info}");
    assert!(info.contains("cluster_my_epoch:5\r\n"), "each map raises the epoch: {info}");
}

#[test]
fn clients_see_the_servers_of_one_data_centre() {
    let dc = |number| if number < 4 { "west" } else { "east" };
    let shown = |down| {
        let (shared, topology) = topology_in(down, dc);
        let text = nodes::text(&shared, Some(&topology));
        let slots = from_slots(&parse(|writer| super::slots::write(&shared, &topology, writer)));
        assert_eq!(slots, from_nodes(&text));
        let info = info::text(Some(&topology), Some(MemberNumber(1)), 1);
        assert!(info.contains(&format!("cluster_known_nodes:{}\r\n", text.lines().count())), "{info}");
        text
    };
    let near = |text: &str| (1..=3).all(|number| text.contains(&NodeId([number; 20]).to_string()));
    let text = shown(0);
    assert!(near(&text) && text.lines().count() == 3, "{text}");
}

#[test]
fn every_row_names_exactly_one_node() {
    let (shared, topology) = topology(3);
    let reply = parse(|writer| super::slots::write(&shared, &topology, writer));
    for row in items(&reply) {
        let [_, _, node] = items(row) else { panic!("{row:?}") };
        assert!(
            matches!(items(node), [Reply::Bulk(_), Reply::Integer(_), Reply::Bulk(_), Reply::Map(_)]),
            "{node:?}"
        );
    }
}

#[test]
fn a_server_without_a_layout_shows_only_itself_and_the_state_fail() {
    let (shared, _) = topology(0);
    let text = nodes::text(&shared, None);
    assert_eq!(text, format!("{} 10.0.0.1:7001@9001 myself,master - 0 0 0 connected\n", NodeId([1; 20])));
    assert!(info::text(None, None, 0).starts_with("cluster_state:fail\r\n"));
}

#[test]
fn addresses_are_split_into_host_and_port() {
    assert_eq!(split("[::1]:7001"), ("::1".to_owned(), 7001));
    assert_eq!(split("db1.example.com:80"), ("db1.example.com".to_owned(), 80));
    assert_eq!(entry_of("id".to_owned(), &Addresses::default()).port, 0);
}
