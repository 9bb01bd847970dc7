//! Plans for new servers, after an interrupted and a complete `init`, and for servers of other clusters.

use super::{FirstLayout, plan, too_few_servers};
use crate::{
    fixtures::{addresses, counting, identified},
    hex::hex,
    replicas::Replicas,
    view::Identified,
};

fn server(number: u32) -> (String, Identified) {
    (addresses(number).cluster, identified(number))
}

fn servers() -> Vec<(String, Identified)> {
    (1..=3).map(server).collect()
}

fn planned(servers: &[(String, Identified)], replicas: u8) -> Result<FirstLayout, String> {
    plan(servers, &Replicas::InAll(replicas), &mut counting()).map_err(|error| error.message)
}

/// Changes the server as an install does.
fn install(server: &mut (String, Identified), plan: &FirstLayout) {
    server.1.epoch = 1;
    server.1.cluster = Some(hex(&plan.layout.spec().cluster));
    server.1.layout = Some(hex(&plan.layout.encode()));
}

#[test]
fn new_servers_get_a_new_layout() {
    let plan = planned(&servers(), 3).unwrap();
    assert_eq!(plan.missing, [0, 1, 2]);
    let spec = plan.layout.spec();
    assert_eq!((spec.epoch.0, spec.replicas, spec.members.len()), (1, 3, 3));
    assert_eq!(spec.members[1].addresses.peer, "127.0.0.1:9002");
    assert_ne!(spec.members[0].token_seed, spec.members[1].token_seed);
    assert_ne!(spec.token_key.0, spec.digest_key.0);
}

#[test]
fn a_half_done_init_is_completed() {
    let mut servers = servers();
    let first = planned(&servers, 3).unwrap();
    install(&mut servers[1], &first);
    let second = planned(&servers, 3).unwrap();
    assert_eq!(second.missing, [0, 2]);
    assert_eq!(second.layout.spec(), first.layout.spec());
    install(&mut servers[0], &second);
    install(&mut servers[2], &second);
    assert!(planned(&servers, 3).unwrap().missing.is_empty());
}

#[test]
fn fewer_servers_than_replicas_make_a_cluster_and_a_warning() {
    let mut two = servers()[..2].to_vec();
    let made = planned(&two, 3).unwrap();
    assert_eq!(made.layout.spec().replicas, 3);
    let warnings = too_few_servers(made.layout.spec());
    assert!(warnings.len() == 1 && warnings[0].contains("the cluster has 2"), "{warnings:?}");
    assert!(too_few_servers(planned(&two, 2).unwrap().layout.spec()).is_empty());
    install(&mut two[0], &made);
    assert_eq!(planned(&two, 3).unwrap().missing, [1]);
}

#[test]
fn servers_that_cannot_be_reached_make_no_cluster() {
    let mut same = servers();
    same[2].1.addresses = same[0].1.addresses.clone();
    let refused = planned(&same, 3).unwrap_err();
    assert!(refused.contains("127.0.0.1:9001") && refused.contains("--advertise-host"), "{refused}");
    let mut unresolved = servers();
    unresolved[1].1.unresolved = Some("no address".to_owned());
    assert!(planned(&unresolved, 3).unwrap_err().contains("no address"));
}

#[test]
fn what_cannot_be_one_cluster_is_refused() {
    let twice = [server(1), server(2), server(1)];
    assert!(planned(&twice, 3).unwrap_err().contains("same server"));
    let mut mixed = servers();
    let one = planned(&mixed[..1], 1).unwrap();
    install(&mut mixed[0], &one);
    let other_members = planned(&mixed, 1).unwrap_err();
    assert!(other_members.contains("other servers"), "{other_members}");
    let alone = planned(&mixed[1..2], 1).unwrap();
    install(&mut mixed[1], &alone);
    mixed[1].1.cluster = Some("77".repeat(16));
    let two_clusters = planned(&mixed, 1).unwrap_err();
    assert!(two_clusters.contains("two clusters"), "{two_clusters}");
    let mut done = servers();
    let plan = planned(&done, 3).unwrap();
    done.iter_mut().for_each(|server| install(server, &plan));
    assert!(planned(&done, 2).unwrap_err().contains("--replicas 3"));
    assert!(planned(&servers(), 0).is_err());
    done[0].1.layout = Some("zz".to_owned());
    assert!(planned(&done, 3).unwrap_err().contains("cannot read"));
}

/// Servers with these numbers in each data centre.
fn in_dcs(sizes: &[(&str, usize)]) -> Vec<(String, Identified)> {
    let dcs = sizes.iter().flat_map(|(dc, count)| vec![*dc; *count]);
    let mut servers: Vec<_> = (1..).zip(dcs).map(|(number, dc)| (server(number), dc)).collect();
    servers.iter_mut().for_each(|((_, identified), dc)| identified.dc = (*dc).to_owned());
    servers.into_iter().map(|(server, _)| server).collect()
}

#[test]
fn each_data_centre_may_have_its_own_number() {
    let by_dc = |servers: &[(String, Identified)], replicas: &str| {
        plan(servers, &replicas.parse().unwrap(), &mut counting()).map_err(|error| error.message)
    };
    let mut servers = in_dcs(&[("west", 3), ("east", 2)]);
    let planned = by_dc(&servers, "West=2, east=1").unwrap();
    let spec = planned.layout.spec();
    assert_eq!((spec.replicas, spec.replicas_by_dc["west"], spec.replicas_by_dc["east"]), (3, 2, 1));
    for (replicas, why) in
        [("west=3", "--replicas east=0,west=3"), ("west=3,north=1", "there are east, west")]
    {
        let refused = by_dc(&servers, replicas).unwrap_err();
        assert!(refused.contains(why), "{refused}");
    }
    assert!(too_few_servers(spec).is_empty());
    let short = by_dc(&servers, "west=3,east=3").unwrap().layout;
    assert_eq!(short.replicas(), 5);
    let warnings = too_few_servers(short.spec());
    let east = "east has too few servers for its replicas (servers 2, replicas 3)";
    assert!(warnings.len() == 1 && warnings[0].contains(east), "{warnings:?}");
    install(&mut servers[0], &planned);
    assert_eq!(by_dc(&servers, "east=1,west=2").unwrap().missing, [1, 2, 3, 4]);
    let other = by_dc(&servers, "3").unwrap_err();
    assert!(
        other.contains("keeps east=1,west=2 replicas, not 3: run init with --replicas east=1,west=2"),
        "{other}"
    );
}
