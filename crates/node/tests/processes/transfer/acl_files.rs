//! `user import`.

use super::*;
use crate::harness::{Client, add_namespace};

#[test]
fn users_are_imported_and_the_administrator_stays() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (server, mut tenant) = (cluster.plain(0), add_namespace(cluster.plain(0), "jobs"));
    let import =
        |flags: &[&str], text: &str| end_with(spawn(server, &[&["user", "import"], flags].concat()), text);
    let ask = |login: &str, command: &str| {
        let mut client = Client::connect(server);
        assert_eq!(client.text(&format!("AUTH {login}")), "OK");
        client.text(command)
    };
    import(&[], "user early on >p\nuser b +@all -flushal").assert_err(1, "line 2");
    let text =
        "user default on nopass ~* &* +@all\r\nuser shop on >one ~cart:* +@all -del +hgetex +@json\r\n";
    let utf16 = Vec::from_iter(format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes));
    for done in [import(&[&save(&cluster, "users.acl", utf16)], ""), import(&["-"], text)] {
        done.assert_out(0, "Imported 1 user: shop.");
    }
    assert_eq!(ask("shop one", "SET cart:1 v"), "OK");
    assert!(ask("shop one", "CW.DEL cart:1").starts_with("NOPERM"));

    let text = "user default off\nuser shop on >two ~* +get (~* +set)\nuser jobs on >three";
    assert!(import(&[], text).out.contains("Imported 0 users"));
    let done = import(&["--replace", "--json"], text);
    assert_eq!((done.code, json(&done.out)["left_out"].as_array().unwrap().len()), (Some(3), 3), "{done:?}");
    assert!(ask("shop two", "SET cart:1 v").starts_with("NOPERM"));

    assert_eq!(import(&["--default-as", "app"], "user default on nopass ~* &* +@all").code, Some(1));
    import(&["--namespace", "jobs", "--default-as", "app"], "requirepass four").assert_ok();
    assert_eq!([ask("four", "SET k inside"), tenant.text("GET k")], ["OK", "inside"]);
    assert_eq!(Client::connect(server).text("ACL USERS"), "app default jobs shop");

    let text = "user shop on >five ~* +get\nuser other on >six";
    for wrong in ["shop=other", "absent=new"] {
        assert_eq!(import(&["--rename", wrong], text).code, Some(1), "{wrong}");
    }
    let done = import(&["--namespace", "jobs", "--rename", "shop=jobs-shop"], text);
    assert_eq!((done.code, &ask("jobs-shop five", "GET k")[..]), (Some(0), "inside"), "{done:?}");
}
