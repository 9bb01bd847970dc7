//! Servers that answer, but have a hung disk, a wrong clock or lossy links. `unfit.js` has the checks.

use super::{FLAGS, browse, with_load};
use crate::{
    chaos::Namespaces,
    clocks::Clocks,
    harness::{TestCluster, add_namespace, has_tools, lock_interfaces, skipped},
    hung_disk::HungDisks,
};
use serde_json::json;

#[test]
#[ignore = "long: needs Chromium, playwright-core, cc and libfaketime"]
fn the_console_names_a_hung_disk_and_a_wrong_clock() {
    let test = "the_console_names_a_hung_disk_and_a_wrong_clock";
    if !has_tools(test, &["cc"]) {
        return;
    }
    let _interfaces = lock_interfaces();
    let mut cluster = TestCluster::planned(3, 1, &["--timeout-ms", "10000"]);
    let Ok(clocks) = Clocks::new(cluster.folder.path(), 3).inspect_err(|why| skipped(test, why)) else {
        return;
    };
    let disks = HungDisks::new(cluster.folder.path());
    cluster.environment = vec![disks.environment(0), disks.environment(1), clocks.environment(2)];
    (0..3).for_each(|server| cluster.start(server, &[]));
    cluster.init();
    let Some(mut browser) = browse(test, &cluster, json!({})) else { return };
    add_namespace(cluster.plain(0), "shop");
    browser.step("allFit");

    disks.hang(1);
    with_load(&mut cluster.pipe(0), &[b"SET", b"key", b"value"], || browser.step("hungDisk"));
    disks.hang(0);
    let mut writer = cluster.pipe(2);
    writer.send_lines(&["SET key value"]).unwrap();
    browser.step("twoHungDisks");
    (0..2).for_each(|server| disks.release(server));
    browser.step("allFit");

    clocks.set(2, 600_000);
    browser.step("wrongClock");
    clocks.set(2, 0);
    browser.step("allFit");
    browser.finish();
}

#[test]
#[ignore = "long: needs Chromium, playwright-core, root and nft"]
fn the_console_names_packet_loss() {
    let test = "the_console_names_packet_loss";
    let Ok(network) = Namespaces::new(3).inspect_err(|why| skipped(test, why)) else { return };
    let _interfaces = lock_interfaces();
    let mut cluster = TestCluster::planned(3, 1, &FLAGS);
    cluster.ports.hosts.clone_from(&network.hosts);
    cluster.namespaces.clone_from(&network.names);
    (0..3).for_each(|server| cluster.start(server, &[]));
    cluster.init();
    let Some(mut browser) = browse(test, &cluster, json!({})) else { return };
    browser.step("allFit");
    network.lose(2, 20);
    browser.step("packetLoss");
    network.heal();
    browser.step("allFit");
    browser.finish();
}
