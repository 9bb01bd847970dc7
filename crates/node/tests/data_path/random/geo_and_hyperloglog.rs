//! Random commands on positions and on HyperLogLogs. They have sequences of their own, because other commands would show what
//! differs on purpose: the count that Redis caches in a value, and the order of equal distances.

use super::{
    arguments::{Draft, Words},
    collections::{Family, in_script},
    generate::Made,
};

pub const HYPERLOGLOGS: &[Made] = &[
    ("pfadd", 12, |it| elements(key(it))),
    ("pfcount", 8, |it| key(it).maybe(2, key).maybe(3, key)),
    ("pfmerge", 4, |it| key(it).often(key).maybe(2, key)),
    ("pfdebug", 2, |it| key(it.one_of(&["ENCODING", "encoding", "DECODE", "decode", "TODENSE"]))),
    ("getrange", 5, |it| key(it).add("16").add("-1")),
    ("del", 3, key),
];

pub const POSITIONS: &[Made] = &[
    ("geoadd", 10, |it| places(key(it).maybe(3, add_option).maybe(5, add_option))),
    ("geopos", 2, |it| key(it).often(name).often(name)),
    ("geohash", 2, |it| key(it).often(name).often(name)),
    ("geodist", 3, |it| name(name(key(it))).often(unit)),
    ("georadius", 4, |it| options(radius(position(key(it)))).maybe(2, store).maybe(9, store)),
    ("georadius_ro", 2, |it| options(radius(position(key(it)))).maybe(9, store)),
    ("georadiusbymember", 4, |it| options(radius(name(key(it)))).maybe(2, store)),
    ("georadiusbymember_ro", 2, |it| options(radius(name(key(it))))),
    ("geosearch", 10, |it| options(area(key(it)).maybe(12, area))),
    ("geosearchstore", 2, |it| options(area(key(key(it))))),
    ("geosearchstore", 2, |it| options(area(key(it.add_key(DISTANCES)))).add("STOREDIST")),
    ("zrange", 2, |it| key(it).add("0").add("20").add("WITHSCORES")),
    ("zrange", 2, |it| it.add_key(DISTANCES).add("0").add("20").add("WITHSCORES")),
];

const ANY_TYPE: &[Made] = &[
    ("del", 3, key),
    ("set", 1, |it| key(it).add("text")),
    ("sadd", 1, |it| key(it).add("member")),
    ("expire", 2, |it| key(it).add("100000")),
    ("ttl", 4, key),
];

/// No search reads this key: as positions, all distances are in one corner.
const DISTANCES: &[u8] = b"distances";

fn key(it: &mut Draft) -> &mut Draft {
    let number = it.random.u8(..4).min(it.random.u8(..4));
    it.add_key(&[b'a' + number])
}

fn elements(it: &mut Draft) -> &mut Draft {
    for _ in 0..it.random.choice([0, 1, 1, 2, 5, 20, 100, 600]).unwrap() {
        let (number, width) = (it.random.u32(..300), it.random.usize(..20));
        it.add(format!("{number:0width$}"));
    }
    it
}

fn name(it: &mut Draft) -> &mut Draft {
    it.one_of(&["a", "b", "c", "d", "store", ""])
}

/// Anywhere, or near the origin, the date line or a pole.
fn position(it: &mut Draft) -> &mut Draft {
    let regions =
        [(0.0, 0.0, 170.0), (0.0, 0.0, 1.0), (13.0, 52.0, 0.5), (180.0, -70.0, 4.0), (-40.0, 83.0, 4.0)];
    let (longitude, latitude, span) = it.random.choice(regions).unwrap();
    let [east, north] = [2.0, 1.0].map(|stretch| (it.random.f64() - 0.5) * span * stretch);
    it.add(format!("{:.7}", (longitude + east + 180.0) % 360.0 - 180.0))
        .add(format!("{:.7}", latitude + north))
}

/// Sometimes enough for pages.
fn places(it: &mut Draft) -> &mut Draft {
    for _ in 0..it.random.u8(1..5) {
        name(position(it));
    }
    for _ in 0..if it.once_in(8) { 300 } else { 0 } {
        let number = it.random.u32(..1_000);
        position(it).add(format!("place:{number:030}"));
    }
    it
}

fn add_option(it: &mut Draft) -> &mut Draft {
    it.one_of(&["NX", "xx", "CH", "ch"])
}

fn unit(it: &mut Draft) -> &mut Draft {
    it.one_of(&["m", "km", "KM", "km", "mi", "ft"])
}

fn length(it: &mut Draft) -> &mut Draft {
    let length = 10_f64.powf(it.random.f64() * 5.0) - 1.0;
    it.add(format!("{length:.1}"))
}

fn radius(it: &mut Draft) -> &mut Draft {
    unit(length(it))
}

fn area(it: &mut Draft) -> &mut Draft {
    let it = if it.once_in(3) { name(it.add("FROMMEMBER")) } else { position(it.add("fromlonlat")) };
    if it.once_in(2) { radius(it.add("BYRADIUS")) } else { radius(length(it.add("bybox"))) }
}

fn options(it: &mut Draft) -> &mut Draft {
    for _ in 0..it.random.u8(..4) {
        match it.random.u8(..3) {
            0 => it.one_of(&["WITHDIST", "withcoord", "WITHHASH"]),
            1 => it.one_of(&["ASC", "desc"]),
            _ => it.add("COUNT").one_of(&["1", "3", "20", "200"]).maybe(2, |it| it.add("ANY")),
        };
    }
    it
}

fn store(it: &mut Draft) -> &mut Draft {
    if it.once_in(2) { key(it.add("STORE")) } else { it.add("storedist").add_key(DISTANCES) }
}

fn made(it: &mut Draft, table: &[Made]) -> Words {
    let table = if it.once_in(12) { ANY_TYPE } else { table };
    let weights: Vec<u32> = table.iter().map(|(_, weight, _)| *weight).collect();
    let (name, _, fill) = table[clockwise_sim::random::weighted(&mut it.random, &weights)];
    fill(it.begin(vec![name.into()]));
    if !name.starts_with("geo") && !name.starts_with("pf") {
        return it.take();
    }
    let words = it.maybe(8, Draft::spoil).take();
    if it.once_in(6) { in_script(words, &mut it.random) } else { words }
}

/// Makes a sequence of commands from a seed: alone, in scripts and in transactions.
pub fn sequence_of(table: &[Made], seed: u64, length: usize) -> Vec<Words> {
    let (it, mut commands) = (&mut Draft::new(seed, Family::String), Vec::new());
    while commands.len() < length {
        let is_transaction = it.once_in(4);
        commands.extend(is_transaction.then(|| vec!["multi".into()]));
        commands.extend((0..3).map(|_| made(it, table)));
        commands.extend(is_transaction.then(|| vec!["exec".into()]));
    }
    commands
}
