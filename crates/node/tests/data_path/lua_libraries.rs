//! `cmsgpack`, `struct` and the replies of collections in scripts, against a real Redis.

use crate::harness::{Client, Cluster, RedisServer, setting};
use clockwise_wire::resp::Reply;
use fastrand::Rng;

/// `show(…)` makes a text of any values. On one line, so that errors name the same line in all scripts.
const SHOW: &str = "local function one(v) \
    if type(v) == 'number' then return string.format('%.17g', v) end \
    if type(v) == 'string' then return '<' .. v .. '>' end \
    if type(v) ~= 'table' then return tostring(v) end \
    local parts = {} v.ignore_error_stats_update = nil for k, e in pairs(v) do parts[#parts + 1] = one(k) .. '=' .. one(e) end \
    table.sort(parts) return '{' .. table.concat(parts, ',') .. '}#' .. #v end \
    local function show(...) local all = {} for i = 1, select('#', ...) do all[i] = one((select(i, ...))) end return all end ";

const NUMBERS: &str = "0 -0 1 -1 0.1 1.5 -2.5 31 -32 -33 127 128 -128 -129 255 256 32767 -32768 -32769 65535 65536 2^31 -2^31 \
    -2^31-1 2^32-1 2^32 2^53 2^63 -2^63 2^63+2048 2^64 -2^64 1e38 1e39 1e300 1e-320 1/0 -1/0 0/0";
const OPTIONS: &str =
    "b B h H l L T i I i0 i1 I2 i3 I5 i7 i8 I8 I12 i16 I32 f d x c c0 c0 c3 s s < > > ! !2 !4 !16";
const WRONG_OPTIONS: &str = "i33 !3 !0 c99999999999 = z 7";

fn pick(words: &'static str, random: &mut Rng) -> &'static str {
    random.choice(words.split_whitespace().collect::<Vec<_>>()).unwrap()
}

fn joined(count: usize, mut part: impl FnMut() -> String) -> String {
    (0..count).map(|_| part()).collect::<Vec<_>>().join(", ")
}

/// A Lua expression.
fn value(depth: usize, random: &mut Rng) -> String {
    let key = |random: &mut Rng| pick("1 2 3 4 0 -1 1.5 2^40 true 'a' 'b' 'field' '1'", random);
    match random.u32(..if depth < 3 { 10 } else { 7 }) {
        0..3 => pick(NUMBERS, random).to_owned(),
        3 => random.i64(..).wrapping_shr(random.u32(..64)).to_string(),
        4 => format!("('\\0\\255x'):rep(22000):sub(1, {})", pick("0 1 31 32 255 256 65535 65536", random)),
        5 => pick("'' 'word' '12' '0x10'", random).to_owned(),
        6 => pick("nil true false type cjson.null", random).to_owned(),
        7 => format!("{{{}}}", joined(random.usize(..5), || value(depth + 1, random))),
        8 => format!("{{{}}}", joined(random.usize(14..18), || pick(NUMBERS, random).to_owned())),
        _ => format!(
            "{{{}}}",
            joined(random.usize(..5), || format!("[{}] = {}", key(random), value(depth + 1, random)))
        ),
    }
}

/// Appends one value of MessagePack, in any of its forms.
fn message(depth: usize, random: &mut Rng, out: &mut Vec<u8>) {
    let tag = match random.u32(..if depth < 3 { 8 } else { 6 }) {
        0 => random.u8(..0x80) | if random.bool() { 0xe0 } else { 0 },
        1 => random.choice([0xc0, 0xc2, 0xc3, 0xa0, 0xa3]).unwrap(),
        2..5 => random.u8(0xca..=0xd3),
        5 => random.u8(0xd9..=0xdb),
        6 => random.choice([0x80, 0x90]).unwrap() + random.u8(..6),
        _ => random.u8(0xdc..=0xdf),
    };
    out.push(tag);
    let count = random.u8(..5);
    let (length_bytes, bytes, values) = match tag {
        0x80..=0x8f => (0, 0, 2 * (tag & 15)),
        0x90..=0x9f => (0, 0, tag & 15),
        0xa3 => (0, 3, 0),
        0xca..=0xd3 => (0, [4, 8, 1, 2, 4, 8, 1, 2, 4, 8][usize::from(tag - 0xca)], 0),
        0xd9..=0xdb => (1 << (tag - 0xd9), count, 0),
        0xdc..=0xdf => (2 << (tag & 1), 0, if tag < 0xde { count } else { 2 * count }),
        _ => (0, 0, 0),
    };
    out.extend(&u32::from(count).to_be_bytes()[4 - length_bytes..]);
    out.extend((0..bytes).map(|_| random.u8(..)));
    (0..values).for_each(|_| message(depth + 1, random, out));
}

/// A call of a library, and its `ARGV[1]`.
fn call(random: &mut Rng) -> (String, Vec<u8>) {
    let mut input = Vec::new();
    (0..random.usize(..4)).for_each(|_| message(0, random, &mut input));
    match (random.u32(..6), input.len()) {
        (0, length @ 1..) => input.truncate(random.usize(..length)),
        (1, length @ 1..) => input[random.usize(..length)] = random.u8(..),
        _ => {}
    }
    let option = |random: &mut Rng| pick(if random.u32(..40) == 0 { WRONG_OPTIONS } else { OPTIONS }, random);
    let options: Vec<&str> = (0..random.usize(..6)).map(|_| option(random)).collect();
    let format = options.join(" ");
    let call = match random.u32(..8) {
        0 | 1 => format!("cmsgpack.pack({})", joined(random.usize(..4), || value(0, random))),
        2 => "cmsgpack.unpack(ARGV[1])".to_owned(),
        3 => format!("cmsgpack.unpack_one(ARGV[1]{})", pick(",0 ,nil ,1 ,'2' ,9 ,{}", random)),
        4 => format!(
            "cmsgpack.unpack_limit(ARGV[1], {}, {})",
            pick("0 1 2 2.9 9 nil", random),
            pick("0 0 nil 1", random)
        ),
        5 => {
            let values = options.iter().filter(|option| !option.starts_with(['<', '>', '!', 'x'])).map(
                |option| match () {
                    () if random.u32(..20) == 0 => value(2, random),
                    () if option.starts_with(['c', 's']) => {
                        pick("'' 'ab' 'word' 'a\\0b' 12.5 1e100", random).to_owned()
                    }
                    () => pick(NUMBERS, random).to_owned(),
                },
            );
            format!("struct.pack('{format}'{})", values.map(|value| format!(", {value}")).collect::<String>())
        }
        6 => {
            input = (0..random.usize(..60))
                .map(|_| if random.bool() { random.u8(..4) } else { random.u8(..) })
                .collect();
            format!("struct.unpack('{format}', ARGV[1], {})", pick("nil nil 1 2 5 0 70", random))
        }
        _ => format!("struct.size('{format}')"),
    };
    (call, input)
}

/// The reply of both servers to a command.
#[track_caller]
fn same(clients: &mut [Client; 2], words: &[&[u8]], what: &str) -> Reply {
    let [ours, theirs] = clients.each_mut().map(|client| client.call(words));
    assert!(
        ours == theirs,
        "{what}\nClockwise: {:.2000}\nRedis:     {:.2000}",
        format!("{ours:?}"),
        format!("{theirs:?}")
    );
    ours
}

fn with_both(test: &str, act: impl FnOnce(&mut [Client; 2])) {
    let Some(redis) = RedisServer::start(test) else { return };
    let cluster = Cluster::start([1, 1, 1]);
    let mut clients = [cluster.servers[0].plain_client(), Client::connect(redis.address)];
    assert_eq!(clients[0].text("CW.SESSION TIMEOUT 9000"), "OK");
    act(&mut clients);
}

/// `CLOCKWISE_LUA_CALLS` is their number. They have the seeds from `CLOCKWISE_LUA_SEED` on.
#[test]
#[ignore = "long: needs redis-server"]
fn random_calls_of_cmsgpack_and_struct_answer_as_in_redis() {
    let (first, count) = (setting("CLOCKWISE_LUA_SEED", 0), setting("CLOCKWISE_LUA_CALLS", 3_000));
    with_both("random_calls_of_cmsgpack_and_struct_answer_as_in_redis", |clients| {
        let mut errors = 0;
        for seed in first..first + count {
            let (call, input) = call(&mut Rng::with_seed(seed));
            let (script, what) =
                (format!("{SHOW}return show({call})"), format!("seed {seed}: {call} {input:02x?}"));
            errors += u64::from(matches!(
                same(clients, &[b"EVAL", script.as_bytes(), b"0", &input], &what),
                Reply::Error(_)
            ));
        }
        assert!(count < 100 || (count / 10..count / 2).contains(&errors), "{errors} errors");
    });
}

#[test]
#[ignore = "long: needs redis-server"]
fn scripts_see_collections_as_in_redis() {
    let writes = "HSET h f 1 g two;SADD s 3 1 2;ZADD z 1.5 a -inf b 7 c;RPUSH l a b a";
    let calls = "hgetall h;hmget h f none g;hkeys h;hscan h 0;hincrbyfloat h f 0.5;hrandfield one 1 withvalues;hgetall none;\
        smembers s;smembers none;smismember s 1 9;spop s 9;sinter s s;\
        zrange z 0 -1 withscores;zscore z a;zscore z b;zscore z none;zmscore z a none c;zincrby z 1 a;zadd z incr 2 c;zpopmin z;\
        zpopmax z 2;zpopmin none;zscan z 0 match a;zmpop 1 z min count 2;zrandmember none 2 withscores;\
        lrange l 0 -1;lpop l 2;lpop none 2;lpos l a count 0;lmpop 1 l left;lmpop 1 none left;hget l f;get h;type z";
    with_both("scripts_see_collections_as_in_redis", |clients| {
        for (call, protocol) in calls.split(';').flat_map(|call| [(call, 2), (call, 3)]) {
            let words: Vec<&str> = call.split(' ').collect();
            let key = words[if words[1] == "1" { 2 } else { 1 }];
            let write =
                writes.split(';').chain(["HSET one f v"]).find(|line| line.split(' ').nth(1) == Some(key));
            // What the script sees, and what it makes of the reply for its client.
            for result in ["show(redis.pcall(unpack(ARGV)))", "redis.pcall(unpack(ARGV))"] {
                for client in clients.iter_mut() {
                    client.say(&format!("DEL {key}"));
                    write.map(|line| client.say(line));
                }
                // Both servers return a table with a map or a set in the order of Lua's hash table.
                let is_unordered = protocol == 3
                    && !result.starts_with("show")
                    && ["hgetall", "smembers", "spop", "sinter"].contains(&words[0]);
                let script = format!(
                    "{SHOW}redis.setresp({protocol}) return {}",
                    if is_unordered { "1" } else { result }
                );
                let command = ["EVAL", &script, "1", key].into_iter().chain(words.iter().copied());
                same(
                    clients,
                    &command.map(str::as_bytes).collect::<Vec<_>>(),
                    &format!("{call}: {result} in RESP{protocol}"),
                );
            }
        }
    });
}

#[test]
#[ignore = "long: needs redis-server"]
fn collections_have_the_encodings_of_redis() {
    with_both("collections_have_the_encodings_of_redis", |clients| {
        let sizes = [1, 128, 129, 512, 513].map(|count| (count, 1)).into_iter().chain([(1, 64), (1, 65)]);
        for (count, bytes) in sizes {
            for (command, words) in [("HSET", 2), ("SADD", 1), ("ZADD", 2), ("RPUSH", 1)] {
                let key = format!("{command}:{count}:{bytes}");
                let items: String = (0..count).map(|at| format!(" {at:0bytes$}").repeat(words)).collect();
                for line in [
                    format!("{command} {key}{items}"),
                    format!("OBJECT ENCODING {key}"),
                    format!("OBJECT REFCOUNT {key}"),
                ] {
                    same(clients, &line.split(' ').map(str::as_bytes).collect::<Vec<_>>(), &line);
                }
            }
        }
    });
}
