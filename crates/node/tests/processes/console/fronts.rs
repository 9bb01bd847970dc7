//! The console with TLS, and behind a proxy. `fronts.js` has the checks and the proxy.

use super::{FLAGS, PASSWORD, add_users, browse, browser::Browser};
use crate::{
    harness::{TestCluster, lock_interfaces},
    tls::Pki,
};
use clockwise_tls::{CertificateRequest, now_s};
use serde_json::json;

#[test]
#[ignore = "long: needs Chromium and playwright-core"]
fn the_console_works_with_tls() {
    let _interfaces = lock_interfaces();
    let pki = Pki::new();
    let request = CertificateRequest::new("server", &["localhost", "127.0.0.1"]);
    pki.issue("server", &CertificateRequest { not_after_s: now_s() + 3 * 86_400 + 3_600, ..request });
    let mut cluster = pki.cluster(3, &["--disk-reserve", "16MiB"]);
    let facts = json!({ "url": format!("https://{}", cluster.http(0)), "pki": pki.path("") });
    let test = "the_console_works_with_tls";
    let Some(mut browser) = Browser::start(test, cluster.folder.path(), &facts) else { return };
    browser.step("withTls");
    cluster.kill(0);
    browser.step("otherConsoleWithTls");
    browser.finish();
}

#[test]
#[ignore = "long: needs Chromium and playwright-core"]
fn the_console_works_behind_a_proxy_that_adds_tls_and_a_prefix() {
    let _interfaces = lock_interfaces();
    let (pki, mut cluster) = (Pki::new(), TestCluster::ready(3, &FLAGS));
    let facts = json!({ "pki": pki.path(""), "password": PASSWORD });
    let Some(mut browser) = browse("the_console_works_behind_a_proxy", &cluster, facts) else { return };
    add_users(&cluster);
    browser.step("behindProxy");
    cluster.kill(0);
    browser.step("proxyWithoutServer");
    cluster.start(0, &[]);
    browser.step("ownServerBack");
    browser.finish();
}
