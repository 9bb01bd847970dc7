//! `import` of RDB files and of gzip.

mod memory;
mod reader;
mod samples;

use super::*;
use crate::harness::{Ports, RedisServer};
use samples::{RARE_RECORDS, file, gzip};

#[test]
fn a_file_is_checked_first_and_all_that_is_left_out_is_named() {
    let (cluster, whole) = (TestCluster::ready(1, &FLAGS), file(&RARE_RECORDS));
    let (server, path) = (cluster.cluster(0), save(&cluster, "saved", gzip(&whole)));
    let cut = &whole[..whole.len() - 1];
    run(server, &["import", &save(&cluster, "cut", cut)]).assert_err(1, "Nothing was imported");
    assert!(run(server, &["import", &path, "--db", "1"]).err.contains("one database only"));
    let checked = run(server, &["import", &path, "--check"]);
    assert_eq!(checked.code, Some(3));
    for text in
        ["would write 11 keys", "Skipped key \"high\" of database 16", "Left out the function library"]
    {
        assert!(checked.out.contains(text), "{checked:?}");
    }
    assert_eq!(succeed(server, &["export"]), "");

    let moved = run(server, &["import", &path, "--match", "hi*", "--db", "0", "--json"]);
    assert!(moved.code == Some(3) && json(&moved.out)["skipped"] == 0, "{moved:?}");
    assert_eq!(succeed(server, &["export"]), plain_line("high", "v"));
    let through_pipe = |input: &[u8]| {
        let child = spawn(server, &["import", "--json"]);
        child.stdin.as_ref().unwrap().write_all(input).unwrap();
        end_with(child, "")
    };
    let lines = gzip(String::from_iter((0..100).map(|at| plain_line(&format!("k{at}"), "v"))).as_bytes());
    let mut damaged = [whole.clone(), lines.clone()];
    // This byte belongs to the checksum in both formats.
    damaged.iter_mut().for_each(|bytes| *bytes.iter_mut().nth_back(5).unwrap() ^= 1);
    for bad in [cut, &lines[..lines.len() - 1], &damaged[0], &damaged[1]] {
        through_pipe(bad).assert_err(1, "Nothing was imported");
    }
    assert_eq!(succeed(server, &["export"]), plain_line("high", "v"));
    let piped = |input: &[u8]| {
        let done = through_pipe(input);
        (done.code.unwrap(), json(&done.out))
    };
    let (code, result) = piped(&whole);
    assert!(
        code == 3 && result["keys"] == 11 && result["expired"] == 1 && result["skipped"] == 4,
        "{result}"
    );
    assert_eq!(result["left_out"].as_array().unwrap().len(), 5);
    let (code, result) = piped(&gzip(plain_line("a", "1").as_bytes()));
    assert!(code == 0 && result["keys"] == 1, "{result}");
}

#[test]
#[ignore = "long: needs redis-server"]
fn the_file_of_a_redis_gives_the_same_keys_as_a_copy_of_it() {
    const FILL: &str = "for _, size in ipairs{3, 700} do for at = 1, size do
            local text = string.rep(at, at % 200 + 1)
            redis.call('HSET', 'hash' .. size, at, text) redis.call('SADD', 'set' .. size, text)
            redis.call('ZADD', 'zset' .. size, at / 7, text) redis.call('RPUSH', 'list' .. size, text)
            redis.call('XADD', 'stream' .. size, at, 'f', text) redis.call('SET', at, text, 'PXAT', '4000000000000')
        end end";
    let ports = Ports::reserve();
    let Some(mut redis) = RedisServer::source("the_file_of_a_redis", ports.of(0)[0], &[]) else { return };
    redis.pipe.call(&[b"EVAL", FILL.as_bytes(), b"0"]).unwrap();
    for command in [
        "XGROUP CREATE stream700 g 0",
        "XREADGROUP GROUP g c COUNT 5 STREAMS stream700 >",
        "MOVE set3 9",
        "SAVE",
    ] {
        say(&mut redis.pipe, command);
    }
    let folder = say(&mut redis.pipe, "CONFIG GET dir");
    let folder = String::from_utf8_lossy(folder.as_elements().unwrap()[1].as_bytes().unwrap());
    let [read, copied] =
        [format!("{folder}/dump.rdb"), format!("--from=redis://{}", redis.address)].map(|source| {
            let cluster = TestCluster::ready(1, &FLAGS);
            assert_eq!(json(&succeed(cluster.cluster(0), &["import", &source, "--json"]))["keys"], 710);
            succeed(cluster.cluster(0), &["export"])
        });
    assert_same_lines(&read, &copied);
}
