//! Tests of rules, users and roles. `crates/node/tests/data_path/users` compares the rules with those of Redis.

use super::{
    limits::{NAME_BYTES, PASSWORDS, PATTERN_BYTES, PATTERNS, RULES, USERS},
    *,
};
use clockwise_commands::{Category, Flag, all_specs};
use clockwise_wire::resp::Args;

/// Applies rules on a server with this start-up password.
fn set_on(users: &mut Users, startup: Option<&str>, name: &str, rules: &str) -> Result<(), String> {
    let startup = startup.map(|password| PasswordHash::of(password.as_bytes()));
    users.set(name.as_bytes(), &Rules::parse(&rules.split(' ').collect::<Vec<_>>(), startup.as_ref())?)
}

fn set(users: &mut Users, name: &str, rules: &str) -> Result<(), String> {
    set_on(users, None, name, rules)
}

fn user(rules: &str) -> User {
    let mut users = Users::default();
    set(&mut users, "u", rules).expect("valid rules");
    User::clone(users.get(b"u").expect("just made"))
}

fn error(rules: &str) -> String {
    set(&mut Users::default(), "u", rules).expect_err(rules)
}

fn line(user: &User) -> String {
    String::from_utf8_lossy(&user.line(None)).into_owned()
}

fn check(user: &User, command: &str) -> Result<(), Denial> {
    user.check(&Args::from_slices(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>()))
}

#[track_caller]
fn assert_rights(user: &User, allowed: &[&str], refused: &[&str]) {
    for command in allowed {
        assert_eq!(check(user, command), Ok(()), "{command}");
    }
    for command in refused {
        assert!(check(user, command).is_err(), "{command}");
    }
}

#[test]
fn a_new_user_is_off_and_may_only_log_in() {
    let user = user("");
    assert_eq!(line(&user), "user u off sanitize-payload resetchannels -@all");
    for spec in all_specs() {
        assert_eq!(user.check_command(spec).is_ok(), spec.has_flag(Flag::NoAuth), "{}", spec.name);
    }
    assert_eq!(check(&user, "script help"), Err(Denial::Command("script|help")));
}

#[test]
fn rules_keep_their_order_and_lose_what_later_rules_override() {
    for (rules, expected) in [
        ("+@all -@hash -@slow +hget -@HASH", "+@all -@slow +hget -@hash"),
        ("+config|get +get +config -GET", "-@all +config -get"),
        ("+select|1 +select|2 +select|1 +debug|sleep -debug", "-@all +select|2 +select|1 -debug"),
        ("+get +getdel -get", "-@all +getdel -get"),
        ("+get allcommands", "+@all"),
    ] {
        assert!(line(&user(rules)).ends_with(&format!("resetchannels {expected}")), "{}", line(&user(rules)));
    }
    assert!(line(&user("%R~a %W~a %w~b &c &c")).contains(" ~a %W~b resetchannels &c -@all"));
}

#[test]
fn wrong_rules_get_the_errors_of_redis() {
    for (rules, why) in [
        ("+hgett", "Unknown command or category name in ACL"),
        ("+@reed", "Unknown command or category name in ACL"),
        ("+", "Unknown command or category name in ACL"),
        ("+config|sett", "Unknown command or category name in ACL"),
        ("+cw.change|statu", "Unknown command or category name in ACL"),
        ("-select|1", "Unknown command or category name in ACL"),
        ("+config|get|port", "Allowing first-arg of a subcommand is not supported"),
        ("+select|", "Syntax error"),
        ("%X~a", "Syntax error"),
        ("%~a", "Syntax error"),
        ("%R", "Syntax error"),
        ("yes", "Syntax error"),
    ] {
        assert_eq!(error(rules), format!("ERR Error in ACL SETUSER modifier '{rules}': {why}"));
    }
    assert!(error("allkeys ~a").contains("'~a': Adding a pattern after the * pattern"));
    assert!(error("(+get ~a)").contains("Selectors are not supported"));
    assert!(error("startup-password").contains("started without a password"));
    assert!(error("startup-password-or-nopass").ends_with("Syntax error"));
    assert!(error("~a\r\nb").ends_with("'~a ...': Syntax error"));
}

#[test]
fn no_text_shows_a_password_or_its_hash() {
    let hash = PasswordHash::of(b"hunter2").to_hex();
    let long = format!(">hunter2{}", "x".repeat(2_000));
    let mut texts = ["<hunter2", &format!("!{hash}"), &format!("#{hash}0"), &long].map(error).to_vec();
    // Rules that were quoted as one argument.
    for word in ["on >hunter2", "on\t>hunter2", "~a\n>hunter2", "(on >hunter2)"] {
        texts.push(Rules::parse(&[word], None).expect_err(word));
    }
    let rules = Rules::parse(&["on", ">hunter2", &format!("!{hash}"), "%R~a", "+GET"], None).expect("valid");
    assert_eq!(rules.to_string(), "on >(redacted) <(redacted) %R~a +get");
    texts.extend([format!("{rules:?}"), format!("{:?}", user(">hunter2"))]);
    for text in texts {
        assert!(!text.contains("hunter2") && !text.contains(&hash[..8]), "{text}");
    }
}

#[test]
fn a_change_is_applied_entirely_or_not_at_all() {
    let mut users = Users::default();
    set(&mut users, "u", "on >a ~a +get").expect("valid");
    let before = users.clone();
    assert!(set(&mut users, "u", "off +set <b").is_err());
    assert!(set(&mut users, "new", "on <b").is_err());
    assert!(users.delete(&["u", "default"]).is_err());
    assert_eq!(users, before);
    assert_eq!(users.delete(&["u", "u", "nobody"]), Ok(1));
}

#[test]
fn everything_has_a_limit() {
    let many =
        |prefix: &str, count: usize| (0..count).map(|n| format!("{prefix}{n}")).collect::<Vec<_>>().join(" ");
    user(&format!("{} {} {}", many(">", PASSWORDS), many("~", PATTERNS), many("&", PATTERNS)));
    for rules in [
        many(">", PASSWORDS + 1),
        many("~", PATTERNS + 1),
        many("&", PATTERNS + 1),
        many("+select|", RULES),
        many("~", RULES + 1),
        format!("~{}", "a".repeat(PATTERN_BYTES + 1)),
    ] {
        assert!(error(&rules).contains("at most"), "{}", error(&rules));
    }
    let mut users = Users::default();
    for name in ["", "a b", "a\0", "a\n", &"a".repeat(NAME_BYTES + 1)] {
        assert!(set(&mut users, name, "on").is_err(), "{name:?}");
    }
    (1..USERS).for_each(|number| set(&mut users, &number.to_string(), "on").expect("below the limit"));
    assert!(set(&mut users, "more", "on").is_err() && set(&mut users, "1", "off").is_ok());
}

#[test]
fn each_key_needs_the_access_of_its_place() {
    let user = user("+@all %R~r %W~w ~b %R~split %W~spli?");
    let allowed =
        ["get r", "set w get", "exists r w", "copy r w", "bitop and w r b", "rename b w", "cw.set w if"];
    let refused = ["get w", "set r 1", "exists x", "copy w b", "bitop and b w", "rename r w", "incr split"];
    assert_rights(&user, &allowed, &refused);
    // These commands answer values.
    assert_rights(&user, &["cw.del b IF"], &["set w 1 GET", "cw.set w 1 IF", "cw.del w if", "cw.explain w"]);
    assert_rights(&user, &["cw.once t incr b"], &["cw.once t incr r", "cw.once t eval s 1 x"]);
    assert_eq!(check(&user, "mget r x"), Err(Denial::Key("x".into())));
}

#[test]
fn cw_once_needs_the_right_to_both_commands() {
    assert_rights(&user("~* +cw.once +incr"), &["cw.once t incr a"], &["cw.once t decr a"]);
    assert_rights(&user("~* +incr"), &[], &["cw.once t incr a"]);
}

#[test]
fn a_first_argument_rule_limits_the_databases() {
    let user = user("~* +@all -select +select|1");
    let allowed = ["select 1", "move a 1", "move a 0", "copy a b db 1", "copy db 2"];
    assert_rights(&user, &allowed, &["select 0", "select 2", "move a 2", "copy a b replace DB 2"]);
    assert_rights(&self::user("+select|1 -@connection"), &[], &["select 1"]);
}

#[test]
fn every_cw_command_is_for_keys_connections_or_administrators() {
    for spec in all_specs().filter(|spec| spec.name.starts_with("cw.")) {
        // It runs only with a subcommand, and those are of two kinds.
        if spec.name == "cw.changes" {
            continue;
        }
        let kinds = [Category::Read, Category::Write, Category::Connection, Category::Admin];
        // The releases have these two in `@connection`. The roles take them out with `-@admin`.
        let expected = if ["cw.status", "cw.identify"].contains(&spec.name) { 2 } else { 1 };
        assert_eq!(kinds.iter().filter(|kind| spec.is_in(**kind)).count(), expected, "{}", spec.name);
    }
}

#[test]
fn roles_and_key_rights_cover_geo_and_hyperloglog_commands() {
    let rules = [
        Role::Read.rules(&["*"]).join(" "),
        Role::Write.rules(&["*"]).join(" "),
        "+@all %R~r %W~w".to_owned(),
    ];
    for (line, expected) in [
        ("pfcount r r", [true, true, true]),
        ("pfadd w a", [false, true, true]),
        ("pfmerge r w", [false, true, false]),
        // As in Redis, a change of the encoding needs only the right to read.
        ("pfdebug todense r", [false, false, true]),
        ("georadius_ro r 1 2 3 m", [true, true, true]),
        ("georadius r 1 2 3 m store w", [false, true, true]),
        ("georadius r 1 2 3 m store w storedist r", [false, true, false]),
        ("georadiusbymember r store 3 m store r", [false, true, false]),
        ("geosearchstore w r frommember a byradius 1 m", [false, true, true]),
        ("geosearchstore w w frommember a byradius 1 m", [false, true, false]),
        ("hgetdel w fields 1 a", [false, true, false]),
        ("set w a ifeq b", [false, true, false]),
    ] {
        let args = Args::from_slices(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        assert_eq!(rules.each_ref().map(|rules| user(rules).check(&args).is_ok()), expected, "{line}");
    }
}

#[test]
fn roles_serve_stock_clients_and_only_admin_administers() {
    let of = |role: Role| user(&role.rules(&["cart:*"]).join(" "));
    let connecting = [
        "hello 3",
        "ping",
        "client setinfo lib-name x",
        "client setname x",
        "client id",
        "command",
        "command docs",
        "cluster slots",
        "cluster shards",
        "cluster nodes",
        "cluster info",
        "readonly",
        "info",
        "select 1",
        "acl whoami",
        "cw.session",
        "role",
    ];
    let administering = [
        "client kill id 1",
        "client pause 1",
        "client list",
        "client unblock 1",
        "config set a b",
        "config get a",
        "acl list",
        "acl getuser default",
        "acl setuser u",
        "flushall",
        "flushdb",
        "slowlog get",
        "cw.change abort 1",
        "cw.scale pause",
        "cw.install a",
        "cw.meet a",
        "cw.force-complete all",
    ];
    for role in Role::ALL {
        assert_eq!((Role::of(&of(role)), Role::find(role.name())), (Some(role), Some(role)));
        assert_rights(&of(role), &connecting, if role == Role::Admin { &[] } else { &administering });
    }
    assert_eq!(Role::of(&user("+@all -@admin -flushall -flushdb")), Some(Role::Write), "as 0.5 stored it");
    let status = ["cw.status", "cw.identify", "cw.change status", "cw.scale status"];
    assert_rights(&of(Role::Read), &["get cart:1", "scan 0", "multi", "exec"], &["get a", "del cart:1"]);
    assert_rights(&of(Role::Write), &["incr cart:1", "eval s 1 cart:1", "keys *"], &["set a 1", "cw.status"]);
    assert_rights(&of(Role::Monitor), &status, &["get cart:1", "scan 0", "cw.backup", "cw.policy"]);
    assert_rights(&of(Role::Backup), &["get a", "cw.backup", "cw.status"], &["set a 1"]);
    assert!(of(Role::Admin).is_unrestricted() && !of(Role::Write).is_unrestricted());
}

#[test]
fn the_last_administrator_stays() {
    let mut users = Users::default();
    let is_kept = |result: Result<(), String>| result.is_err_and(|text| text.contains("no administrator"));
    set(&mut users, "certificate", "on +@all").expect("valid");
    set(&mut users, "absent", "off >a +@all").expect("valid");
    for rules in ["off", "reset", "resetpass", "-@admin", "-acl|setuser", ">a <a"] {
        assert!(is_kept(set(&mut users, "default", rules)), "{rules}");
    }
    set(&mut users, "root", "on >a +acl").expect("valid");
    set(&mut users, "default", "off").expect("root is left");
    assert!(is_kept(users.delete(&["root"]).map(drop)) && is_kept(set(&mut users, "root", "<a")));
    set(&mut users, "root", "<a >b").expect("root has a password at the end");
}

#[test]
fn the_start_up_password_is_rotated_like_any_other_and_never_stored() {
    let [old, new] = [b"old", b"new"].map(|password| PasswordHash::of(password));
    let mut users = Users::default();
    assert_eq!(line(users.default_user()), "user default on nopass ~* &* +@all");
    let accepted =
        |users: &Users| [old, new].map(|given| users.default_user().has_password(&given, Some(&old)));
    assert_eq!(accepted(&users), [true, false]);
    for (rules, expected) in [
        (">new", [true, true]),
        ("<old", [false, true]),
        ("startup-password", [true, true]),
        ("resetpass >new", [false, true]),
    ] {
        set_on(&mut users, Some("old"), "default", rules).expect(rules);
        assert_eq!(accepted(&users), expected, "{rules}");
        assert!(!users.default_user().is_nopass(None));
        assert!(!serde_json::to_string(&users).expect("serialises").contains(&old.to_hex()));
    }
    assert!(set_on(&mut users, Some("old"), "u", "startup-password").is_err());
    assert!(set_on(&mut users, Some("old"), "u", "<old").is_err());
}

#[test]
fn the_stored_form_is_text_that_later_versions_may_extend() {
    let mut users = Users::default();
    let rules: [&[u8]; 7] = [b"on", b">a", b"%RW~*", b"%R~\xff\\*", b"&news", b"+@read", b"+select|1"];
    users.set(b"caf\xc3\xa9", &Rules::parse(&rules, None).expect("valid")).expect("valid");
    let golden = concat!(
        r#"{"caf\\xc3\\xa9":"on sanitize-payload #ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb "#,
        r#"%RW~* %R~\\xff\\x5c* &news -@all +@read +select|1","default":"on startup-password-or-nopass ~* &* +@all"}"#
    );
    assert_eq!(serde_json::to_string(&users).expect("serialises"), golden);
    assert_eq!(serde_json::from_str::<Users>(golden).expect("golden"), users);

    let later = r#"{"default":"on nopass ~* -@all +@json +vadd +get +client|future -cw.next"}"#;
    let users: Users = serde_json::from_str(later).expect("unknown names are kept");
    assert_eq!(serde_json::to_string(&users).expect("serialises"), later);
    assert_rights(users.default_user(), &["get a"], &["set a 1", "client id", "client help"]);
    for damaged in ["{}", r#"{"default":"on what"}"#, r#"{"default":"~\\x4"}"#, r#"{"default":"~\\xé1"}"#] {
        assert!(serde_json::from_str::<Users>(damaged).is_err(), "{damaged}");
    }
}

#[test]
fn random_rules_are_read_back_as_the_same_user() {
    let words = "on off nopass resetpass >a >b <a reset ~* %RW~* ~a %R~a %W~b resetkeys &* &a resetchannels +@all \
                 -@all +@read -@slow +@connection -@connection +get -get +select -select +select|1 +select|2 +client \
                 -client +client|id -client|help +command -command|help +hget skip-sanitize-payload \
                 read-level=one read-level=default write-level=2:strict write-level=default revoke";
    let words: Vec<&str> = words.split(' ').collect();
    let (mut random, mut users) = (fastrand::Rng::with_seed(1), Users::default());
    for _ in 0..3_000 {
        let _ = set(&mut users, "u", words[random.usize(..words.len())]);
        let text = serde_json::to_string(&users).expect("serialises");
        assert_eq!(serde_json::from_str::<Users>(&text).expect("parses"), users, "{text}");
    }
}

#[test]
fn only_the_rule_revoke_ends_logins_and_its_count_is_not_shown() {
    assert_eq!(user("on >a off resetpass reset").revocations(), 0);
    let revoked = user("revoke reset revoke on");
    assert_eq!((revoked.revocations(), line(&revoked)), (2, line(&user("on"))));
    assert_eq!(revoked.restoring_rules(), user("on").restoring_rules());
    assert!(error("revocations=0").ends_with("Syntax error"));
}

#[test]
fn levels_outlast_other_rules_and_are_restored_exactly() {
    let levels = |users: &Users| {
        let own = users.get(b"u").unwrap().levels();
        [own.read, own.write].map(|level| level.map_or("-".to_owned(), |it| it.to_string())).join(" ")
    };
    let mut users = Users::default();
    for (rules, expected) in [
        ("on read-level=ONE write-level=quorum:sloppy", "one:sloppy quorum:sloppy"),
        ("off resetpass >a resetkeys nocommands", "one:sloppy quorum:sloppy"),
        ("read-level=default write-level=3:strict", "- 3:strict"),
    ] {
        set(&mut users, "u", rules).unwrap();
        assert_eq!(levels(&users), expected, "{rules}");
    }
    let mut restored = Users::default();
    set(&mut restored, "u", "read-level=all").unwrap();
    restored.set(b"u", &Rules::parse(&users.get(b"u").unwrap().restoring_rules(), None).unwrap()).unwrap();
    assert_eq!(restored, users);
    set(&mut users, "u", "reset").unwrap();
    assert_eq!(levels(&users), "- -");
}

#[test]
fn levels_that_cannot_hold_are_refused() {
    for rule in ["read-level=", "read-level=0", "write-level=17", "write-level=quorum:", "write-level=some"] {
        assert!(error(rule).contains(&format!("'{rule}': A level is")), "{rule}");
    }
    assert!(error("namespace=app write-level=one").contains("cannot have levels"));
    let four = Rules::parse(&["on", "write-level=4"], None).unwrap();
    assert!(four.check_levels(4).is_ok() && four.check_levels(3).unwrap_err().contains("the 3 replicas"));
}
