//! Known replies, and which pages a search needs.

use crate::memory_store::{Store, words};
use alloc::{format, string::String, vec::Vec};
use clockwise_core::records::key;

#[test]
fn replies_have_the_digits_of_redis() {
    let mut store = Store { has_large_limits: true, ..Store::default() };
    for (line, reply) in [
        ("GEOADD k 13.405 52.52 berlin 2.3522 48.8566 paris -0.1276 51.5072 london", "3"),
        ("ZSCORE k paris", "3663832779122514"),
        ("GEOPOS k london", "-0.12760072946548462 51.50720053692975853"),
        ("GEOHASH k berlin", "u33dc0cppj0"),
        ("GEODIST k berlin paris mi", "545.3858"),
        ("GEORADIUSBYMEMBER k paris 900 km WITHDIST", "paris 0.0000 berlin 877.7111 london 343.6268"),
        ("GEOSEARCH k FROMLONLAT 5 52 BYBOX 1200 200 km DESC", "berlin london"),
        ("GEORADIUS k 0 86 1 m STORE to", "ERR invalid longitude,latitude pair 0.000000,86.000000"),
    ] {
        assert_eq!(words(&store.run(line)), reply, "{line}");
    }
}

#[test]
fn any_score_and_any_size_of_area_get_a_reply() {
    let mut store = Store { has_large_limits: true, ..Store::default() };
    store.run("ZADD k -inf a -1 b 0 c 1e18 d inf e");
    store.run("GEOADD k 180 85.05112878 f -180 -85.05112878 g");
    for member in "abcdefg".chars() {
        assert_eq!(words(&store.run(&format!("GEOHASH k {member}"))).len(), 11);
        for shape in ["BYRADIUS 0 m", "BYRADIUS inf km", "BYBOX 1e308 1e-300 mi"] {
            let reply = store.run(&format!("GEOSEARCH k FROMMEMBER {member} {shape} ASC WITHDIST WITHCOORD"));
            assert!(reply.as_elements().is_some(), "{member} {shape}: {reply:?}");
        }
    }
}

#[test]
fn a_search_needs_only_the_pages_around_its_area() {
    let mut store = Store { has_large_limits: true, ..Store::default() };
    let places: String = (0..2_500).map(|at| format!(" {} {} {at:040}", at % 50, at / 50)).collect();
    assert_eq!(words(&store.run(&format!("GEOADD k{places}"))), "2500");
    let pages: Vec<_> = store.keys.keys().filter(|page| key::is_hidden(page)).cloned().collect();
    assert!(pages.len() > 60);
    for (line, reply) in [
        ("GEOSEARCH k FROMLONLAT 20 20 BYRADIUS 50 km", &*format!("{:040}", 1_020)),
        ("GEOSEARCHSTORE other k FROMLONLAT 20 20 BYRADIUS 120 km", "5"),
        ("GEORADIUS k 20 20 120 km STOREDIST {k}same", "5"),
        ("GEORADIUS k 20 20 20000 km COUNT 3 ANY STORE other", "3"),
    ] {
        let needed = pages.iter().filter(|page| {
            let held = store.keys.remove(*page).unwrap();
            let found = words(&store.exec(Default::default(), &[line], |_, _| {}));
            store.keys.insert((*page).clone(), held);
            assert!(found == reply || found.starts_with("DAMAGED"), "{line}: {found}");
            found != reply
        });
        assert!((1..=8).contains(&needed.count()), "{line}");
    }
}
