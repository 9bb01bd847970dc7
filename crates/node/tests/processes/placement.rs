//! Allocated virtual nodes as an operator meets them.

use super::harness::{TestCluster, finish};
use clockwise_admin::hex::{hex, unhex};
use serde_json::json;

#[test]
fn a_new_cluster_is_allocated_says_what_it_survives_and_refuses_wrong_positions() {
    let cluster = TestCluster::ready(6, &[]);
    let status = finish(["status", "--json", "--server", &cluster.plain(0).to_string()]).json();
    assert_eq!(status["fault_tolerance"]["placement"], "allocated");
    assert_eq!(
        status["fault_tolerance"]["data"],
        json!({ "servers": 2, "racks": 0, "dcs": 0, "one_more_server": 0.9 })
    );
    let refusal = |placement| cluster.operate(0, &format!("cluster plan --placement {placement}")).err;
    assert!(refusal("allocated").contains("this changes nothing"));
    assert!(refusal("hashed").contains("leave --placement out"));

    let mut layout = unhex(status["status"]["identity"]["layout"].as_str().unwrap()).unwrap();
    let last_slot = layout.len() - 12;
    layout[last_slot..][..2].copy_from_slice(&20_000u16.to_le_bytes());
    for command in [&["CW.INSTALL", &hex(&layout)][..], &["CW.CHANGE", "BEGIN", "1", &hex(&layout)]] {
        let reply = format!("{:?}", cluster.call(0, command));
        assert!(reply.contains("virtual nodes: s6 has one at slot 20000"), "{reply}");
    }
}
