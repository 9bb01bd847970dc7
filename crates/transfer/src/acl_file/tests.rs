//! Forms of files, and rules that mean something else here.

use super::{AclFile, RedisUser, command_named};
use clockwise_policy::User;

fn only(text: &str) -> RedisUser {
    let [(_, user)] = AclFile::parse(text).unwrap().users.try_into().unwrap();
    user
}

#[test]
fn all_forms_give_the_same_user() {
    let expected = only("user a on >p\"é ~k:* &* +get");
    assert!(expected.rules.as_ref().unwrap().iter().all(|rule| !rule.starts_with('>')));
    for text in [
        "# users\r\n\r\n  USER\ta  on >p\"é ~k:* &* +GET \r\n",
        "# users\ruser a on >p\"é ~k:* &* alldbs +get\r",
        "127.0.0.1:6379> acl list\n 1) \"user a on >p\\\"\\xc3\\xa9 ~k:* &* +get\"",
        "user a on >'p\"é' \"~k:*\" +get\nacl-pubsub-default allchannels\nhz 10\nsave \"\"",
    ] {
        assert_eq!(only(text), expected, "{text}");
    }
    assert_eq!(only("requirepass \"x\""), only("user default on >x ~* &* +@all"));
    assert!(AclFile::parse("requirepass old\naclfile a.acl").unwrap().users.is_empty());
    assert_eq!(AclFile::parse("aclfile a.acl\nrename-command KEYS \"\"").unwrap().left_out.len(), 2);
}

#[test]
fn errors_name_the_line_and_no_password() {
    for line in [
        "user b on >open sesame",
        "user b #sesame",
        "user b \">sesame",
        "user b +@all -flushal",
        "user b +@all +get,-del",
        "user b +@all ~*\u{a0}-del",
        "user b (+get",
        "user a",
        "user",
        "usr b >sesame",
        "-del -unlink\nport 1",
        "off -del\nport 1",
    ] {
        let error = AclFile::parse(&format!("user a +@all\n{line}")).unwrap_err();
        assert!(error.starts_with("line 2: ") && !error.contains("sesame"), "{line}: {error}");
    }
}

#[test]
fn no_user_gains_a_right() {
    for (rules, allowed, forbidden, left_out) in [
        ("+@all -del -unlink -getdel", "cw.set", "cw.del delifeq", 0),
        ("+@all -config -acl", "cw.del", "cw.config|set cw.policy cw.change|begin", 0),
        ("+@all -@dangerous -json.del", "cw.get", "cw.load", 0),
        ("+@all -set", "cw.load", "cw.set cw.put", 0),
        ("+@all -restore", "cw.set", "cw.load cw.put", 0),
        ("+@read -get +@connection", "hget", "cw.get cw.dump cw.status", 0),
        ("+cw.del +hgetex +@json +@array", "cw.del", "del", 0),
        ("+get (~b:* +set +del ) +json.get", "get", "set del", 2),
    ] {
        let imported = only(&format!("user a on >p ~* {rules}"));
        let user =
            User::from_line(format!("user a {}", imported.rules.unwrap().join(" ")).as_bytes()).unwrap();
        let may_run = |name| user.check_command(command_named(name).unwrap()).is_ok();
        assert!(may_run(allowed) && !forbidden.split(' ').any(may_run), "{rules}");
        assert_eq!(imported.left_out.len(), left_out, "{rules}");
    }
    assert_eq!(only("user a on >p db=1 +@all").rules, None);
    assert_eq!(only("user a on +@all").rules.unwrap()[0], "off");
}
