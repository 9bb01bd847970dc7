//! Random commands on collections of one hash tag that grow to many pages and shrink to one value again.

use super::{
    arguments::Words,
    collections::{Family, in_script, with_context},
};
use fastrand::Rng;

/// The beginning of all keys. Their hashes have no order, here and in Redis.
pub const LARGE: &str = "{large}";
/// How many different members there are.
const MEMBERS: usize = 900;

/// Forms of commands, each with how often it is chosen. The first one makes a collection large. `;` separates commands, `|`
/// alternatives. [`argument`] replaces the words that begin with `$`.
type Forms = &'static [(u32, &'static str)];

const HASHES: Forms = &[
    (5, "hset $key $many_fields"),
    (3, "hdel $key $most"),
    (2, "hdel $key $many"),
    (6, "hset|hsetnx $key $member $value"),
    (6, "hdel|hmget $key $member $member $member"),
    (2, "hmget $key $many"),
    (3, "hincrby $key $member $rank"),
    (6, "hget|hexists|hstrlen $key $member"),
    (8, "hlen|hgetall|hkeys|hvals $key"),
    (2, "hrandfield $key $rank"),
    (1, "hrandfield $key $rank withvalues"),
];

const LISTS: Forms = &[
    (5, "rpush|lpush $key $many"),
    (2, "ltrim $key $rank $rank"),
    (2, "ltrim $key 0|-30 20|-1"),
    (4, "lpop|rpop $key $count"),
    (8, "lpop|rpop|llen $key"),
    (6, "lpush|rpush|lpushx|rpushx $key $value"),
    (3, "lset $key $rank $value"),
    (4, "linsert $key before|after $member $value"),
    (3, "lrem $key 0|1|-1|2 $member"),
    (6, "lmove $key $key left|right left|right"),
    (2, "rpoplpush $key $key"),
    (2, "lmpop 2 $key $key left|right count $count"),
    (3, "lindex $key $rank"),
    (4, "lrange $key $rank $rank"),
    (3, "lrange $key 0 -1"),
    (3, "lpos $key $member rank 1|2|-1|-2 count 0|1|3 maxlen 0|0|200"),
    (1, "sort $key alpha limit $count $count"),
    (1, "sort $key alpha desc store $key"),
];

const SETS: Forms = &[
    (5, "sadd $key $many"),
    (3, "srem $key $most"),
    (2, "srem|smismember $key $many"),
    (10, "sadd|srem|sismember $key $member"),
    (6, "smove $key $key $member"),
    (6, "scard|smembers $key"),
    (2, "srandmember $key $rank"),
    (1, "spop $key $count"),
    (4, "sunion|sinter|sdiff $key $key"),
    (2, "sintercard 2 $key $key limit $count"),
    (4, "sunionstore|sinterstore|sdiffstore $key $key $key"),
];

const SORTED_SETS: Forms = &[
    (5, "zadd $key $many_scored"),
    (1, "zadd $key nx|xx|gt|lt ch $many_scored"),
    (2, "zrem $key $most"),
    (2, "zrem|zmscore $key $many"),
    (8, "zadd|zincrby $key $score $member"),
    (8, "zrem|zscore|zrank|zrevrank $key $member"),
    (3, "zpopmin|zpopmax $key $count"),
    (1, "zmpop 2 $key $key min|max count $count"),
    (2, "zremrangebyrank $key $rank $rank"),
    (4, "zremrangebyscore|zcount $key $score $score"),
    (2, "zcard $key"),
    (3, "zrange $key 0 -1 withscores"),
    (3, "zrange|zrevrange $key $rank $rank withscores"),
    (4, "zrangebyscore|zrevrangebyscore $key $score $score withscores limit $count $count"),
    (1, "zrandmember $key $rank withscores"),
    (2, "zrangestore $key $key $rank $rank"),
    (2, "zunion|zinter|zdiff 2 $key $key withscores"),
    (3, "zunionstore|zinterstore|zdiffstore $key 2 $key $key"),
    // Ranges of members are defined only for equal scores.
    (2, "zadd {large}equal $many_equal"),
    (6, "zrangebylex|zrevrangebylex|zlexcount|zremrangebylex {large}equal $bound $bound"),
];

const ANY_TYPE: Forms = &[
    (3, "rename|renamenx|copy $key $key"),
    (2, "copy $key $key replace"),
    (1, "del|unlink $key"),
    (1, "set $key text; type $key; del $all_keys"),
    (1, "expire $key 100000|-1"),
    (3, "ttl|persist|type|exists $key"),
    (2, "keys *; scan 0 count 1000"),
];

/// The keys of a sequence, except the sorted set with equal scores.
pub fn keys() -> [String; 3] {
    [0, 1, 2].map(|number| format!("{LARGE}{number}"))
}

/// A third of the members differ only after 70 bytes, which is more than an inner page keeps of them.
fn member(number: usize) -> String {
    match number % 3 {
        0 => format!("{number:075}"),
        _ => format!("{number}:{}", "m".repeat(30 + number % 40)),
    }
}

/// Few scores, so that many members have the same.
fn score(random: &mut Rng) -> String {
    format!("{}{}", random.u8(..40), ["", ".5"][random.usize(..2)])
}

/// The arguments for one word of a form.
fn argument(word: &str, random: &mut Rng) -> Vec<String> {
    let mut many = |each: fn(String, &mut Rng) -> Vec<String>| {
        (0..random.usize(250..350)).flat_map(|_| each(member(random.usize(..MEMBERS)), random)).collect()
    };
    let one = match word {
        "$many" => return many(|member, _| vec![member]),
        "$many_fields" => return many(|member, random| vec![member, random.u32(..).to_string()]),
        "$many_scored" => return many(|member, random| vec![score(random), member]),
        "$many_equal" => return many(|member, _| vec!["0".to_owned(), member]),
        "$most" => return (0..MEMBERS).filter(|_| random.u8(..30) > 0).map(member).collect(),
        "$all_keys" => return keys().to_vec(),
        "$key" => keys()[random.usize(..3).min(random.usize(..3))].clone(),
        "$member" => member(random.usize(..MEMBERS)),
        // Some values fill a page alone.
        "$value" if random.u8(..8) == 0 => "v".repeat(random.usize(2_000..12_000)),
        "$value" => member(random.usize(..MEMBERS)),
        "$rank" => random.i32(-500..500).to_string(),
        "$count" => [1, 2, 10, 150, 400][random.usize(..5)].to_string(),
        "$score" => score(random),
        "$bound" if random.u8(..4) == 0 => ["-", "+"][random.usize(..2)].to_owned(),
        "$bound" => format!("{}{}", ["[", "("][random.usize(..2)], member(random.usize(..MEMBERS))),
        _ => {
            assert!(!word.starts_with('$'), "{word} has no meaning");
            let choices: Vec<&str> = word.split('|').collect();
            choices[random.usize(..choices.len())].to_owned()
        }
    };
    vec![one]
}

fn fill(form: &str, random: &mut Rng) -> Vec<Words> {
    let command = |line: &str| {
        line.split(' ').flat_map(|word| argument(word, random)).map(String::into_bytes).collect()
    };
    form.split("; ").map(command).collect()
}

fn choose(forms: Forms, random: &mut Rng) -> Vec<Words> {
    let weights: Vec<u32> = forms.iter().map(|(weight, _)| *weight).collect();
    fill(forms[clockwise_sim::random::weighted(random, &weights)].1, random)
}

/// Makes a sequence of commands from a seed: alone, in scripts and in transactions.
pub fn large_sequence(seed: u64, family: Family, length: usize) -> Vec<Words> {
    let forms = match family {
        Family::Hash => HASHES,
        Family::List => LISTS,
        Family::Set => SETS,
        Family::SortedSet => SORTED_SETS,
        Family::String => panic!("a string has no pages"),
    };
    let random = &mut Rng::with_seed(seed);
    let mut commands = [fill(forms[0].1, random), fill(forms[0].1, random)].concat();
    while commands.len() < length {
        let made = match random.u8(..12) {
            0 => choose(ANY_TYPE, random),
            1 | 2 => choose(forms, random).into_iter().map(|words| in_script(words, random)).collect(),
            3 => {
                let queued: Vec<Words> = (0..random.u8(2..5)).flat_map(|_| choose(forms, random)).collect();
                [fill("multi", random), queued, fill("exec", random)].concat()
            }
            _ => choose(forms, random),
        };
        commands.extend(made.into_iter().flat_map(with_context));
    }
    commands
}

#[test]
fn the_first_command_of_each_type_needs_pages() {
    for (seed, forms) in (0..40).zip([HASHES, LISTS, SETS, SORTED_SETS].into_iter().cycle()) {
        let words = fill(forms[0].1, &mut Rng::with_seed(seed)).remove(0);
        let members: std::collections::BTreeSet<_> = words.iter().filter(|word| word.len() > 30).collect();
        assert!(members.len() > 128 && members.iter().map(|member| member.len()).sum::<usize>() > 8 << 10);
    }
}
