//! The import of CSV files.

use super::*;
use crate::harness::add_namespace;

#[test]
fn a_csv_file_is_validated_and_imported_into_both_keyspaces() {
    let cluster = TestCluster::ready(3, &FLAGS);
    let (server, _) = (cluster.cluster(0), add_namespace(cluster.plain(0), "app"));
    let rows = String::from_iter((0..300).map(|id| format!("{id};\"Tea; no. {id}\";{id},50;3600\r\n")));
    let text = format!("\u{feff}Prices;;;\r\n;;;\r\nID;Name;Unit Price;TTL\r\n{rows}");
    let file = save(&cluster, "products.csv", &text);
    finish(["import", &file, "--check"]).assert_err(1, r#"columns "ID", "Name", "Unit Price", "TTL""#);
    finish(["import", &file, "--key", "p:{id}"]).assert_err(2, "--key-template");
    finish(["import", &file, "--ttl", "1d"]).assert_err(2, "--key-template");
    finish(["import", &file, "--check", "--key-template", "p:{id}"]).assert_out(0, "would write 300 keys");

    for keyspace in [&[][..], &["--namespace", "app"]] {
        let import = |more: &[&str], input: &str| {
            end_with(
                spawn(server, &[&["import", "--key-template", "p:{id}"], keyspace, more].concat()),
                input,
            )
        };
        let export = |more: &[&str]| succeed(server, &[&["export"], keyspace, more].concat());
        import(&[], &format!("{text}7;again;1;1\r\n"))
            .assert_err(1, r#"line 304: line 11 has the key "p:7""#);
        assert_eq!(export(&[]), "", "a pipe is validated too");

        let some = json(&import(&[&file, "--match", "p:1?", "--json"], "").assert_ok());
        assert!(some["keys"] == 10 && some["warnings"][0].as_str().unwrap().contains("line 1"), "{some}");
        let rest = json(&import(&["--only-missing", "--json"], &text).assert_ok());
        assert!(rest["keys"] == 290 && rest["kept"] == 10, "{rest}");
        let hash = json(&export(&["--match", "p:299"]));
        assert_eq!(
            hash["value"],
            json(r#"{"id":"299","name":"Tea; no. 299","unit_price":"299,50","ttl":"3600"}"#)
        );
        assert!(hash["type"] == "hash" && hash["expires_at_ms"].is_null(), "{hash}");

        let before_ms = clockwise_transfer::entry::now_ms();
        import(&[&file, "--db", "2", "--value", "{unit_price} EUR", "--ttl", "{ttl}s"], "").assert_ok();
        let string = json(&export(&["--db", "2", "--match", "p:5"]));
        assert_eq!(string["value"], "5,50 EUR");
        assert!((3_500_000..4_000_000).contains(&(string["expires_at_ms"].as_u64().unwrap() - before_ms)));
        assert_eq!(export(&[]).lines().count(), 600);

        import(&["--last-wins", "--value", "v"], "id\tv\n1\told\n1\tnew\n").assert_ok();
        assert_eq!(json(&export(&["--db", "0", "--match", "p:1"]))["value"], "new");
    }
}
