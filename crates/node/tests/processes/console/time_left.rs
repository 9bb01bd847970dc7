//! The time that the console gives a layout change. `time_left.js` has the check.

use super::{FLAGS, browse, operate, outages::write_values};
use crate::harness::{TestCluster, lock_interfaces};
use serde_json::json;

#[test]
#[ignore = "long: needs Chromium and playwright-core, and copies for 40 s"]
fn the_time_left_of_a_paced_join_is_about_right() {
    join_with_values(|_| fastrand::alphanumeric());
}

#[test]
#[ignore = "long: needs Chromium and playwright-core, and copies for 40 s"]
fn the_time_left_is_about_right_with_compressible_values() {
    join_with_values(|_| 'x');
}

fn join_with_values(letter: fn(usize) -> char) {
    let _interfaces = lock_interfaces();
    let mut cluster = TestCluster::ready(3, &FLAGS);
    let Some(mut browser) = browse("the_time_left", &cluster, json!({})) else { return };
    write_values(&cluster, letter);
    // A stop writes the values into tables, which are compressed.
    (0..3).for_each(|server| cluster.stop(server));
    cluster.servers.push(None);
    (0..4).for_each(|server| cluster.start(server, &[]));
    cluster.wait_until_it_answers(3);
    operate(&cluster, &["wait", "--for", "healthy"]);
    operate(&cluster, &["cluster", "pace", "300KiB"]);
    browser.step("watchTimeLeft");
    operate(&cluster, &["cluster", "plan", "--add", &cluster.cluster(3).to_string(), "--commit"]);
    browser.step("timeLeftWasRight");
    browser.finish();
}
