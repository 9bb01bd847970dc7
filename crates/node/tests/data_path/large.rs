//! Large collections, transactions and scripts.

use super::harness::{Client, Cluster, text};
use clockwise_commands::{
    collection::{Collection, Item, ValueType},
    rdb,
};
use clockwise_wire::resp::Reply;
use std::{
    ops::Range,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

/// With 12,000 of these a collection is read as a snapshot, and changed in a large batch.
fn long(number: usize) -> String {
    format!("{number:0400}")
}

fn short(number: usize) -> String {
    number.to_string()
}

/// A change of a thousand pages can miss the default deadline in a debug build on a busy machine.
fn patient(cluster: &Cluster, server: usize) -> Client {
    let mut client = cluster.servers[server].plain_client();
    assert_eq!(client.text("CW.SESSION TIMEOUT 30000"), "OK");
    client.set_timeout(Duration::from_secs(120));
    client
}

/// Sends `command` with a thousand items at a time, and returns the replies.
fn fill(
    client: &mut Client,
    command: &str,
    range: Range<usize>,
    item: impl Fn(usize) -> String,
) -> Vec<usize> {
    let items: Vec<String> = range.map(item).collect();
    let replies = items.chunks(1_000).map(|some| client.say(&format!("{command} {}", some.join(" "))));
    numbers(&Reply::Array(replies.collect()))
}

/// The elements of a reply, as numbers.
fn numbers(reply: &Reply) -> Vec<usize> {
    let elements = reply.as_elements().unwrap_or_else(|| panic!("{}", text(reply)));
    elements
        .iter()
        .map(|element| text(element).parse().unwrap_or_else(|_| panic!("{}", text(element))))
        .collect()
}

fn is_range(reply: &Reply, range: Range<usize>) -> bool {
    numbers(reply).into_iter().eq(range)
}

fn a_list_is_read_copied_and_trimmed(len: usize, element: fn(usize) -> String) {
    let cluster = Cluster::start([1, 2, 1]);
    let (mut client, mut other) = (patient(&cluster, 0), patient(&cluster, 1));
    assert_eq!(fill(&mut client, "RPUSH l", 0..len, element).pop(), Some(len));
    assert!(is_range(&other.say("LRANGE l 500 599"), 500..600));
    assert!(is_range(&other.say("LRANGE l 0 -1"), 0..len));
    assert!(is_range(&other.say("LRANGE l 5 4"), 0..0));
    assert_eq!(other.say(&format!("LINDEX l {len}")), Reply::Null);

    assert_eq!([client.text("EXPIRE l 5000"), client.text("COPY l copy")], ["1", "1"]);
    assert_eq!(client.text("RENAME copy renamed"), "OK");
    assert_eq!(other.text("EXISTS copy renamed"), "1");
    assert_eq!(other.text("PEXPIRETIME renamed"), other.text("PEXPIRETIME l"));
    assert!(is_range(&other.say("LRANGE renamed 0 -1"), 0..len));

    let payload = client.say("DUMP l");
    let restore: [&[u8]; 4] = [b"RESTORE", b"restored", b"0", payload.as_bytes().unwrap()];
    assert_eq!(text(&other.call(&restore)), "OK");
    assert!(text(&other.call(&restore)).starts_with("BUSYKEY"));
    let backup = other.say("CW.DUMP restored");
    let [_, _, Reply::Array(values)] = backup.as_elements().unwrap() else { panic!("it has the values") };
    assert!(values[0].as_elements().unwrap()[3] == payload);

    // The later commands wait for the earlier ones.
    let (third, sixth) = (len / 3, len / 6);
    client.send(&[
        format!("LTRIM l {third} -{}", third + 1),
        "LRANGE l 0 -1".into(),
        format!("LPOP l {sixth}"),
    ]);
    client.send(&["LINDEX l 0".into(), "DEL l".into()]);
    assert_eq!(text(&client.reply()), "OK");
    assert!(is_range(&client.reply(), third..len - third));
    assert!(is_range(&client.reply(), third..third + sixth));
    assert_eq!([client.reply(), client.reply()].map(|it| text(&it)), [element(third + sixth), "1".into()]);
}

#[test]
#[ignore = "long: a shard that needs a second for a large batch counts as silent"]
fn timed_a_large_list_is_read_copied_and_trimmed() {
    a_list_is_read_copied_and_trimmed(18_000, long);
}

/// Restores a hash whose values are its fields, adds 5,000 fields to reach `len`, reads it, and removes the first 3,000.
fn a_hash_is_changed_and_read(client: &mut Client, len: usize, value: fn(usize) -> String) {
    let pairs: Vec<[String; 2]> = (0..len - 5_000).map(|number| [short(number), value(number)]).collect();
    let items = pairs.iter().map(|[field, value]| Item { key: field.as_bytes(), value: value.as_bytes() });
    let payload = rdb::encode_collection(&Collection::pack(ValueType::Hash, items).unwrap());
    assert_eq!(text(&client.call(&[b"RESTORE", b"h", b"0", &payload])), "OK");
    let added = fill(client, "HSET h", len - 5_000..len, |number| format!("{number} {}", value(number)));
    assert_eq!(added, [1_000; 5]);
    assert_eq!(client.text("HGET h 77"), value(77));
    let mut fields = numbers(&client.say("HKEYS h"));
    assert!(fields == numbers(&client.say("HVALS h")));
    fields.sort_unstable();
    assert!(fields.into_iter().eq(0..len));

    let mut transaction = vec!["MULTI".to_owned()];
    transaction.extend((0..3_000).map(|number| format!("HDEL h {number}")));
    transaction.extend(["HLEN h".into(), "EXEC".into()]);
    client.send(&transaction);
    let replies = numbers(&transaction.iter().map(|_| client.reply()).reduce(|_, last| last).unwrap());
    assert!(replies[..3_000] == [1; 3_000] && replies[3_000..] == [len - 3_000]);
}

#[test]
#[ignore = "long: a shard that needs a second for a large batch counts as silent"]
fn timed_a_large_hash_is_changed_and_read() {
    let cluster = Cluster::start([1, 2, 1]);
    let mut client = patient(&cluster, 2);
    a_hash_is_changed_and_read(&mut client, 24_000, long);
    let all = numbers(&client.say("HGETALL h"));
    assert!(all.len() == 2 * 21_000 && all.chunks(2).all(|pair| pair[0] == pair[1] && pair[0] >= 3_000));
}

#[test]
#[ignore = "long: a shard that needs a second for a large batch counts as silent"]
fn timed_a_whole_read_shows_one_moment_while_the_list_rotates() {
    let (cluster, len, ends) = (Cluster::start([1, 2, 1]), 12_000, AtomicBool::new(false));
    let (mut reader, mut writer) = (patient(&cluster, 0), patient(&cluster, 1));
    fill(&mut writer, "RPUSH l", 0..len, long);
    let replies: Vec<Reply> = thread::scope(|scope| {
        scope.spawn(|| {
            while !ends.load(Relaxed) {
                assert_eq!(writer.text("LMOVE l l LEFT RIGHT").len(), 400);
            }
        });
        let replies = (0..5).map(|_| reader.say("LRANGE l 0 -1")).collect();
        ends.store(true, Relaxed);
        replies
    });
    let all: Vec<Vec<usize>> = replies.iter().map(numbers).collect();
    assert!(all.iter().all(|list| list.iter().copied().eq((list[0]..len).chain(0..list[0]))));
    assert_ne!(all[0][0], all[4][0], "the list has changed during the reads");
}

#[test]
#[ignore = "long: a shard that needs a second for a large batch counts as silent"]
fn timed_large_sets_are_combined_and_sorted() {
    sets_are_combined_and_sorted(&mut patient(&Cluster::start([1, 2, 1]), 1));
}

#[test]
fn large_sets_are_combined_and_sorted_by_a_single_server() {
    sets_are_combined_and_sorted(&mut patient(&Cluster::start_with(&[1], |_| {}), 0));
}

fn sets_are_combined_and_sorted(client: &mut Client) {
    assert_eq!(client.text("SELECT 2"), "OK");
    fill(client, "SADD {t}a", 0..6_000, long);
    fill(client, "SADD {t}b", 5_000..12_000, long);
    assert_eq!(client.text("SUNIONSTORE {t}a {t}a {t}b"), "12000");
    assert_eq!(client.text("SINTERSTORE both {t}a {t}b"), "7000");
    assert!(is_range(&client.say("SDIFF {t}a both"), 0..5_000));
    assert_eq!(client.text("SORT {t}a ALPHA STORE sorted"), "12000");
    assert!(is_range(&client.say("LRANGE sorted 0 -1"), 0..12_000));

    let popped = client.say("BLMPOP 0 1 sorted LEFT COUNT 12000");
    let popped = numbers(&popped.as_elements().unwrap()[1]);
    assert!(popped.len() > 1_000 && popped.iter().copied().eq(0..popped.len()));
    assert_eq!(client.text("LLEN sorted"), (12_000 - popped.len()).to_string());
}

#[test]
#[ignore = "long: moves 50,000 keys and 32 MiB"]
fn timed_the_largest_ordinary_changes_are_atomic() {
    let cluster = Cluster::start([1, 1, 1]);
    let mut client = patient(&cluster, 0);
    let mut exec = |commands: Vec<String>| {
        for some in [vec!["MULTI".to_owned()], commands].concat().chunks(1_000) {
            client.send(some);
            some.iter().for_each(|_| assert!(matches!(client.reply(), Reply::Simple(_))));
        }
        client.say("EXEC")
    };
    let job = |id| [format!("HSET {{q}}{id} state done"), format!("ZADD {{q}}done {id} {id}")];
    assert!(numbers(&exec((0..50_000).flat_map(job).collect())) == vec![1; 100_000]);
    assert!(is_range(&exec((0..84_000).map(|id| format!("RPUSH l {}", long(id))).collect()), 1..84_001));
    let taken = exec(vec!["LRANGE l 0 -1".into(), "DEL l".into()]);
    assert!(is_range(&taken.as_elements().unwrap()[0], 0..84_000));
    let spread = |id| [format!("SET key{id} {id}"), format!("INCR key{id}")];
    let replies = exec((0..50_000).flat_map(spread).collect());
    assert!(replies.as_elements().unwrap()[1..].iter().step_by(2).map(text).eq((1..=50_000).map(short)));
    let keys: String = (0..50_000).map(|id| format!(" {{q}}{id}")).collect();
    assert_eq!(client.text(&format!("DEL{keys}")), "50000");

    let members: String = (0..200_000).map(|id| format!(" {id} member{id}")).collect();
    for key in ["new", "{q}done"] {
        assert_eq!(client.text(&format!("ZADD {key}{members}")), "200000");
    }
}
