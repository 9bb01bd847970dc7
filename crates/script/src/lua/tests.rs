//! Scripts, with their answers in the form of RESP2. The answers are those of Redis 7.

use crate::{begin, digest};
use clockwise_commands::{
    Change, ChangeResult, Script, apply,
    collection::{Collection, Item, ValueType},
};
use clockwise_core::changes::change::{Conditions, Effect, Entry, Target};
use clockwise_wire::resp::{Protocol, ReplyWriter};
use std::time::Duration;

fn script(text: &str) -> Script {
    let args = ["a1".into(), "a2".into()].into();
    Script { text: text.to_owned().into(), key: "k".into(), keys: 1, args, ..Script::default() }
}

/// Runs a script on one value.
fn run(script: &Script, old: Option<&Entry>, wall_ms: u64) -> (ChangeResult, Effect) {
    let conditions = Conditions::at(wall_ms);
    let target = Target { key: &script.key, old, others: &std::collections::BTreeMap::new() };
    let changed = apply(&Change::Eval(script.clone()).encode(), target, conditions, crate::run);
    (ChangeResult::decode(&changed.reply).expect("the result is whole"), changed.effect)
}

fn entry(text: &str) -> Entry {
    Entry::string(text.to_owned().into(), None)
}

/// The answer and what happens to the value `old`.
fn answer(script: &Script, old: Option<&Entry>) -> (String, Effect) {
    begin();
    rendered(run(script, old, 1_000))
}

/// Like [`answer`], without the limit on time. Page faults count as CPU time, and in a virtual machine those of 128 MiB can use up that
/// limit. So the machine would decide which limit a large script meets first.
fn untimed_answer(script: &Script, old: Option<&Entry>) -> (String, Effect) {
    begin();
    super::LEFT.set(super::TimeLeft { own: Duration::from_secs(60), ..Default::default() });
    rendered(run(script, old, 1_000))
}

fn rendered((reply, effect): (ChangeResult, Effect)) -> (String, Effect) {
    let mut bytes = Vec::new();
    reply.write(&mut ReplyWriter::new(&mut bytes, Protocol::Resp2));
    (String::from_utf8_lossy(&bytes).replace("\r\n", " ").trim_end().to_owned(), effect)
}

fn replies(text: &str, expected: &str) {
    let (reply, _) = answer(&script(text), Some(&entry("word")));
    assert_eq!(reply, expected.replace("SHA", &digest(text.as_bytes())), "{text}");
}

#[test]
fn lua_values_become_replies() {
    replies("return 3.99", ":3");
    replies("return {1, 'x', {true, false}, nil, 5}", "*3 :1 $1 x *2 :1 $-1");
    replies("return {ok='fine'}", "+fine");
    replies("return {err='x y'}", "-x y");
    replies("return redis.error_reply('CODE')", "-ERR CODE");
    replies("return {KEYS[1], ARGV[2], #ARGV}", "*3 $1 k $2 a2 :2");
    replies(
        "local t = {('x'):rep(99):byte(1, -1)} for i = 1, 25 do t = {t, t} end return t",
        "-ERR the script answers too much (at most 40 MiB and 262144 values); nothing of it was applied",
    );
    replies("return {double=1.5}", "$3 1.5");
    replies("return {double=1e308}", "$6 1e+308");
    replies("return {redis.setresp(3), redis.log(redis.LOG_DEBUG, 'x')}", "*0");
    replies("return 1e20", ":-9223372036854775808");
    replies("local t = {} t[1] = t return t", "-ERR reached lua stack limit");
}

#[test]
fn errors_name_the_script_and_the_line() {
    replies("error('boom')", "-ERR user_script:1: boom script: SHA, on @user_script:1.");
    replies("\nerror({err='custom'})", "-custom script: SHA, on @user_script:2.");
    replies(
        "return redis.call('incr', KEYS[1])",
        "-ERR value is not an integer or out of range script: SHA, on @user_script:1.",
    );
    replies("return redis.pcall('incr', KEYS[1])", "-ERR value is not an integer or out of range");
    replies("local _, e = pcall(redis.call, 'incr', KEYS[1]) return #e", ":43");
    replies(
        "return cjson.encode({[99] = 1})",
        "-ERR user_script:1: Cannot serialise table: excessively sparse array script: SHA, on @user_script:1.",
    );
    replies("return redis.sha1hex()", "-ERR wrong number of arguments script: SHA, on @user_script:1.");
    replies(
        "return x",
        "-ERR user_script:1: Script attempted to access nonexistent global variable 'x' script: SHA, on @user_script:1.",
    );
    replies(
        "not lua",
        "-ERR Error compiling script (new function): user_script:1: unexpected symbol near 'not'",
    );
}

#[test]
fn patterns_find_what_they_do_in_lua() {
    for (text, expected) in [
        ("('hello world'):find('o w')", "*2 :5 :7"),
        ("('hello world'):find('l+')", "*2 :3 :4"),
        ("('a.b'):find('.', 1, true)", "*2 :2 :2"),
        ("('a.b'):find('.', -1)", "*2 :3 :3"),
        ("('abc'):find('')", "*2 :1 :0"),
        ("('abc'):find('b', 9)", "*0"),
        ("('key = value'):match('^(%w+)%s*=%s*(%w+)$')", "*2 $3 key $5 value"),
        ("('  x '):match('^%s*(.-)%s*$')", "*1 $1 x"),
        ("('[[x]]'):match('%[(%b[])%]')", "*1 $3 [x]"),
        ("('THE (quick) fox'):find('%f[%a]%a+%f[%A]', 5)", "*2 :6 :10"),
        ("('abab'):match('(ab)%1')", "*1 $2 ab"),
        ("('x-1]'):match('[%]%-a]+')", "*1 $1 -"),
        ("('a]b'):match('[]]')", "*1 $1 ]"),
        ("('2024-05'):match('()(%d+)-?()')", "*3 :1 $4 2024 :6"),
        ("('hello'):gsub('l', {l = 'L'})", "*2 $5 heLLo :2"),
        ("('hello'):gsub('(h)(e)', '%2%1%%')", "*2 $6 eh%llo :1"),
        ("('abc'):gsub('', '-')", "*2 $7 -a-b-c- :4"),
        ("('abc'):gsub('%w', '%0%0', 2)", "*2 $5 aabbc :2"),
        ("('abc'):gsub('b', function(x) return nil end)", "*2 $3 abc :1"),
        ("('a,b'):gsub('^a', 'x')", "*2 $3 x,b :1"),
        (
            "(function() local t = {} for k, v in ('a=1, b=2'):gmatch('(%w+)=(%w+)') do t[#t + 1] = k .. v end return unpack(t) end)()",
            "*2 $2 a1 $2 b2",
        ),
    ] {
        replies(&format!("return {{{text}}}"), expected);
    }
    for (text, why) in [
        ("('a'):find('[a')", "malformed pattern (missing ']')"),
        ("('a'):find('%')", "malformed pattern (ends with '%')"),
        ("('a'):find('(a')", "unfinished capture"),
        ("('a'):gsub('a', '%2')", "invalid capture index"),
        ("('a'):gsub('a', true)", "bad argument #3 to 'gsub' (string/function/table expected)"),
    ] {
        replies(
            &format!("return {text}"),
            &format!("-ERR user_script:1: {why} script: SHA, on @user_script:1."),
        );
    }
}

#[test]
fn the_first_line_may_say_what_a_script_is() {
    replies("#!lua\nreturn 1", ":1");
    replies("#!lua flags=no-writes,allow-stale\nreturn redis.call('strlen', KEYS[1])", ":4");
    let write = script("#!lua flags=no-writes\nreturn redis.call('del', KEYS[1])");
    let (reply, effect) = answer(&write, Some(&entry("x")));
    assert!(reply.starts_with("-ERR Write commands are not allowed") && effect == Effect::None, "{reply}");
    replies("#!js\nreturn 1", "-ERR Unexpected engine in script shebang: js");
    replies("#!lua flags=x\nreturn 1", "-ERR Unexpected flag in script shebang: x");
    let reads_only = Script { reads_only: true, ..script("#!lua\nreturn 1") };
    assert_eq!(
        answer(&reads_only, None).0,
        "-ERR Can not execute a script with write flag using *_ro command."
    );
}

#[test]
fn nothing_outlives_a_script() {
    replies(
        "x = 1",
        "-ERR user_script:1: Attempt to modify a readonly table script: SHA, on @user_script:1.",
    );
    replies(
        "string.x = 1",
        "-ERR user_script:1: Attempt to modify a readonly table script: SHA, on @user_script:1.",
    );
    replies("rawset(string, 'len', 1) rawset(_G, 'left', 1) return left", ":1");
    replies("return string.len('abc')", ":3");
    replies("return rawget(_G, 'left')", "$-1");
    replies("return tostring(getmetatable(''))", "$5 false");
    replies("math.randomseed(0) return math.random(1000) .. ' ' .. math.random(1000)", "$7 171 750");
    replies("return loadstring(string.dump(function() return 1 end))", "$-1");
}

#[test]
fn a_script_sees_its_own_writes_and_they_take_effect_together() {
    let count = script(
        "local n = redis.call('incrby', KEYS[1], 2) if n == 2 then redis.call('pexpire', KEYS[1], 500) end \
         return {n, redis.call('pttl', KEYS[1]), redis.call('get', KEYS[1])}",
    );
    let effect = |bytes: &str, expires_ms| Effect::Set(Entry::string(bytes.to_owned().into(), expires_ms));
    assert_eq!(answer(&count, None), ("*3 :2 :500 $1 2".into(), effect("2", Some(1_500))));
    assert_eq!(answer(&count, Some(&entry("5"))), ("*3 :7 :-1 $1 7".into(), effect("7", None)));
    let release = script(
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0",
    );
    assert_eq!(answer(&release, Some(&entry("a1"))), (":1".into(), Effect::Delete));
    assert_eq!(answer(&release, Some(&entry("a2"))), (":0".into(), Effect::None));
    let reads_only = Script { reads_only: true, ..release };
    let (reply, effect) = answer(&reads_only, Some(&entry("a1")));
    assert!(reply.starts_with("-ERR Write commands are not allowed") && effect == Effect::None, "{reply}");
    replies("return redis.pcall('get', 'other')", "-CROSSSLOT Keys in request don't hash to the same slot");
    replies("return redis.call('getbit', KEYS[1], 1)", ":1");
    replies("return redis.call('time')", "*2 $1 1 $1 0");
}

#[test]
fn a_script_that_takes_too_much_is_ended_and_changes_nothing() {
    let old = entry("x");
    let begin = "redis.call('set', KEYS[1], 'y') ";
    for (text, why) in [
        ("while true do end", "longer than"),
        ("while true do pcall(function() while true do end end) end", "longer than"),
        ("local function f() while true do end end xpcall(f, f)", "longer than"),
        (
            "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
            "longer than",
        ),
        ("return ('a'):rep(40):find(('a?'):rep(40) .. ('a'):rep(40) .. 'b')", "longer than"),
        ("return ('a'):rep(1e5):find(('.-'):rep(9) .. 'b')", "longer than"),
        ("local s = ('x'):rep(5e6) while true do redis.sha1hex(s) end", "longer than"),
        ("local s = ('x'):rep(5e6) while true do pcall(cjson.encode, s) end", "longer than"),
        ("local s = ('x'):rep(5e6) while true do local t = s .. 'x' end", "longer than"),
    ] {
        let (reply, effect) = answer(&script(&format!("{begin}{text}")), Some(&old));
        assert!(reply.contains(why) && effect == Effect::None, "{text}: {reply}");
        replies("return 1", ":1");
    }
    for text in [
        "return string.find(('a'):rep(1e6), ('a?'):rep(1e6))",
        "return ('a'):rep(1e6):gsub('a', ('x'):rep(1e6))",
        "error({err = ('x'):rep(5e6)})",
        "return cjson.encode(('\\1'):rep(8e6))",
        "return redis.call('exists', unpack({}, 1, 1e6))",
        "local t = {} for i = 1, 7000 do t[i] = KEYS[1] end return redis.call('exists', unpack(t)) + nil",
    ] {
        let (reply, _) = answer(&script(text), Some(&old));
        assert!(reply.starts_with('-') && reply.len() < 2_000, "{text}: {reply}");
        replies("return 1", ":1");
    }
}

#[test]
fn a_script_that_is_too_large_is_ended_and_changes_nothing() {
    let old = entry("x");
    for (text, why) in [
        ("local t = {} while true do t[#t + 1] = ('x'):rep(1e6) .. #t end", "more than 128 MiB"),
        ("local s = ('x'):rep(15e6) pcall(cmsgpack.pack, {s, s, s})", "needs more than"),
        ("local s = ('x'):rep(15e6) pcall(struct.pack, 'sss', s, s, s)", "needs more than"),
        (
            "local v = ('x'):rep(1e6) while true do pcall(redis.call, 'append', KEYS[1], 'x') redis.call('set', KEYS[1], v) end",
            "writes too many",
        ),
    ] {
        let large = script(&format!("redis.call('set', KEYS[1], 'y') {text}"));
        let (reply, effect) = untimed_answer(&large, Some(&old));
        assert!(reply.starts_with('-') && reply.contains(why) && effect == Effect::None, "{text}: {reply}");
        let (reply, effect) = answer(&large, Some(&old));
        assert!(
            (reply.contains(why) || reply.contains("longer than")) && effect == Effect::None,
            "{text}: {reply}"
        );
        replies("return 1", ":1");
    }
}

#[test]
fn the_scripts_of_a_change_share_their_time() {
    let (endless, quick) = (script("while true do end"), script("return 1"));
    begin();
    for _ in 0..100 {
        let (reply, _) = run(&endless, None, 1_000);
        assert!(reply.is_error(), "{reply:?}");
    }
    assert!(run(&quick, None, 1_000).0.is_error());
    assert_eq!(answer(&quick, None).0, ":1");
}

#[test]
fn scripts_get_little_time_in_a_step_in_which_one_has_run_out_of_it() {
    let time_ms = |step, text| {
        crate::begin_in(step);
        let granted = super::LEFT.get();
        run(&script(text), None, 1_000);
        granted.own.as_millis()
    };
    let (quick, endless) = ("return 1", "while true do end");
    let steps = [(1, quick), (1, endless), (1, endless), (1, quick), (2, quick)];
    assert_eq!(steps.map(|(step, text)| time_ms(step, text)), [400, 400, 5, 5, 400]);
}

#[test]
fn a_table_whose_keys_collide_when_it_grows_does_not_hold_the_thread() {
    let colliding = script("local t = {} for i = 1, 32769 do t[2^52 + i * 65535] = 1 end return 1");
    let began = super::thread_cpu_time();
    assert!(answer(&colliding, None).0.contains("took longer"));
    assert!((super::thread_cpu_time() - began).as_millis() < 300);
    replies("return #string.rep('x', 2^20) + #redis.call('get', KEYS[1])", ":1048580");
}

#[test]
fn long_strings_that_differ_in_few_bytes_do_not_collide() {
    let args = (0..50_000).map(|id| format!("{id:0199}}}").into()).collect();
    assert_eq!(answer(&Script { args, ..script("return #ARGV") }, None).0, ":50000");
}

#[test]
fn libraries_work_as_in_redis() {
    replies("return cjson.encode({1, 2, {a = 1.5}})", "$15 [1,2,{\"a\":1.5}]");
    replies("return cjson.encode({[1] = 1, [3] = 'é/\\n'})", "$17 [1,null,\"é\\/\\n\"]");
    replies("return cjson.decode('[1, null, \"x\"]')", "*3 :1 $-1 $1 x");
    replies("return cjson.decode('{\"a\": {\"b\": [7]}}').a.b[1]", ":7");
    replies(
        "return {bit.tohex(bit.band(255, 15)), bit.lshift(1, 31), bit.bnot(5)}",
        "*3 $8 0000000f :-2147483648 :-6",
    );
    replies("return redis.sha1hex('')", "$40 da39a3ee5e6b4b0d3255bfef95601890afd80709");
}

#[test]
fn tables_become_the_types_of_resp3() {
    for (text, resp2, resp3) in [
        ("{map = {a = 1}}", "*2 $1 a :1", "%1 $1 a :1"),
        ("{set = {a = true}}", "*1 $1 a", "~1 $1 a"),
        ("{big_number = '123456789012345678901'}", "$21 123456789012345678901", "(123456789012345678901"),
        ("{verbatim_string = {format = 'md', string = 'hi'}}", "$2 hi", "=6 md :hi"),
        ("{1, 2, ok = 5, err = 1, double = '1', map = 3}", "*2 :1 :2", "*2 :1 :2"),
        ("{true, false}", "*2 :1 $-1", "*2 :1 _"),
        ("redis.setresp(3) or {true, false}", "*2 :1 :0", "*2 #t #f"),
    ] {
        let text = format!("return {text}");
        replies(&text, resp2);
        let mut bytes = Vec::new();
        run(&script(&text), None, 0).0.write(&mut ReplyWriter::new(&mut bytes, Protocol::Resp3));
        assert_eq!(String::from_utf8_lossy(&bytes).replace("\r\n", " ").trim_end(), resp3);
    }
    replies("local t = 7 for i = 1, 40 do t = {t} end return t", &format!("{}:7", "*1 ".repeat(40)));
    replies(
        "return {ok = ('x'):rep(1e5)}",
        "-ERR the script answers too much (at most 40 MiB and 262144 values); nothing of it was applied",
    );
}

#[test]
fn json_has_the_forms_and_the_settings_of_cjson() {
    replies("return cjson.decode('\"a\\tb\\\\u00e9\\\\ud83d\\\\ude00\"')", "$9 a\tbé😀");
    replies("return #cjson.decode('\"\\255\"')", ":1");
    replies(
        "return table.concat(cjson.decode('[007, +1, 0x10, Infinity, -1.5e1]'), ' ')",
        "$14 7 1 16 inf -15",
    );
    replies("local nan = cjson.decode('NaN') return nan ~= nan", ":1");
    replies("return #cjson.encode(cjson.decode(('['):rep(1000) .. '1' .. (']'):rep(1000)))", ":2001");
    for wrong in ["", "[1,]", "[,1]", "{\"a\" 1}", "{\"a\":1,}", "\"a", "\"\\\\ud83d\"", "1 1", "tru"] {
        replies(&format!("return (pcall(cjson.decode, '{wrong}'))"), "$-1");
    }
    replies("cjson.encode_sparse_array(true) return cjson.encode({[99] = 1})", "$8 {\"99\":1}");
    replies("return (pcall(cjson.encode, {[99] = 1}))", "$-1");
    replies(
        "local own = cjson.new() own.encode_number_precision(3) return own.encode(1/3) .. cjson.encode(1/3)",
        "$21 0.3330.33333333333333",
    );
    replies("cjson.decode_invalid_numbers(false) return (pcall(cjson.decode, '007'))", "$-1");
    replies("cjson.encode_max_depth(1) return (pcall(cjson.encode, {{}}))", "$-1");
}

#[test]
fn cmsgpack_and_struct_pack_and_unpack() {
    let hex =
        |call: &str| format!("return ({call}:gsub('.', function(c) return ('%02x'):format(c:byte()) end))");
    replies(&hex("cmsgpack.pack({1, -200, {a = 0.5}}, nil)"), "$28 9301d1ff3881a161ca3f000000c0");
    replies(&hex("struct.pack('>!4Bi4<Hc0s', 1, -2, 3, 'a', 'b')"), "$26 01000000fffffffe0300616200");
    replies("return {cmsgpack.unpack_limit(cmsgpack.pack(1, {'x'}, 3), 2)}", "*3 :4 :1 *1 $1 x");
    replies("return {struct.unpack('Bc0<h', '\\2ab\\254\\255')}", "*3 $2 ab :-2 :6");
    replies("local t = {} t[1] = t return #cmsgpack.pack(t)", ":17");
    replies("return #cmsgpack.unpack(('\\145'):rep(1000) .. '\\1')", ":1");
}

#[test]
fn cmsgpack_and_struct_stay_within_the_limits() {
    for (text, why) in [
        ("cmsgpack.unpack(('\\145'):rep(1001) .. '\\1')", "nested more than 1000 deep"),
        ("cmsgpack.unpack('\\221\\255\\255\\255\\255')", "Missing bytes"),
        ("cmsgpack.unpack(('\\161a'):rep(9000))", "too many return values"),
        ("cmsgpack.unpack_one('\\1', -1)", "Invalid request"),
        ("cmsgpack.unpack('\\221\\255\\255\\255\\255' .. ('\\144'):rep(8e6))", "nothing of it was applied"),
        ("local t = {} for i = 1, 7990 do t[i] = {} end cmsgpack.pack(unpack(t))", "Too many arguments"),
        ("local t = {} for i = 1, 99 do t[i] = t end pcall(cmsgpack.pack, t)", "longer than"),
        (
            "local t = {} for i = 1, 7990 do t[i] = 's' end struct.pack(('s'):rep(7991), unpack(t))",
            "string expected",
        ),
        ("struct.unpack(('c'):rep(9000), ('x'):rep(9000))", "too many results"),
        ("struct.unpack('b', 'x', -1)", "1 or greater"),
        ("local f = (' '):rep(9e6) while true do struct.size(f) end", "longer than"),
        ("cmsgpack.pack = nil", "readonly table"),
    ] {
        let (reply, _) = answer(&script(text), None);
        assert!(reply.starts_with("-ERR") && reply.contains(why), "{text}: {reply}");
    }
}

#[test]
fn reads_of_a_collection_count_as_time_and_memory_of_the_script() {
    let names: Vec<String> = (0..5_000).map(|number| number.to_string()).collect();
    let fields = names.iter().map(|name| Item { key: name.as_bytes(), value: b"value" });
    let hash = Collection::pack(ValueType::Hash, fields).unwrap().into_entry(None);
    for (text, why) in [
        ("while true do pcall(redis.call, 'hgetall', 'k') end", "longer than"),
        ("redis.setresp(3) while true do redis.pcall('hgetall', 'k') end", "longer than"),
        ("while true do redis.call('hget', 'k', 'none') end", "longer than"),
        ("local all = {} while true do all[#all + 1] = redis.call('hgetall', 'k') end", "nothing of it"),
    ] {
        let (reply, effect) = answer(&script(&format!("redis.call('hdel', 'k', 1) {text}")), Some(&hash));
        assert!(reply.contains(why) && effect == Effect::None, "{text}: {reply}");
    }
}

#[test]
fn guarded_functions_do_what_those_of_lua_do() {
    let long = "local t = {} for i = 1, 20000 do t[i] = i end";
    replies(
        &format!("{long} table.insert(t, 2, 0) return {{#t, t[1], t[2], t[3], t[#t]}}"),
        "*5 :20001 :1 :0 :2 :20000",
    );
    replies(&format!("{long} return {{table.remove(t, 2), #t, t[2], t[#t]}}"), "*4 :2 :19999 :3 :20000");
    replies(&format!("{long} return #table.concat(t, ',', 1001, 4000)"), ":14999");
    replies(
        "local t = {3, 1, 2} table.sort(t) table.insert(t, 1, 9) table.remove(t) return t",
        "*3 :9 :1 :2",
    );
    replies("return ('ab'):rep('2') .. (''):rep(2e9) .. ('x'):rep(-1) .. string.rep(1, 2.9)", "$6 abab11");
    replies(
        "local next = coroutine.wrap(function(a) return a + coroutine.yield(a, nil, 3) end) \
         return {select('#', next(1)), next(5)}",
        "*2 :3 :6",
    );
    replies("return (pcall(unpack, {}, -2^31, 2^31 - 1))", "$-1");
    replies("return {math.random('1'), math.random(1.5, 1.9)}", "*2 :1 :1");
    replies("local n = 0 for _ in pairs(string) do n = n + 1 end return n", ":15");
    replies(
        "\nlocal text = string.format('%d', 'x')",
        "-ERR user_script:2: bad argument #2 to 'format' (number expected, got string) script: SHA, on @user_script:2.",
    );
}

#[test]
fn commands_take_what_they_take_in_redis() {
    replies(
        "local t = {} for i = 1, 7990 do t[i] = KEYS[1] end return redis.call('exists', unpack(t))",
        ":7990",
    );
    replies(
        "redis.call('select', 0) redis.call('mset', 'k', 1, 'k', 2) return redis.call('get', 'k')",
        "$1 2",
    );
    replies("return not pcall(redis.call, 'mset', 'k', 1, 'other', 2) and redis.call('del', 'k', 'k')", ":1");
    replies("return redis.call('bitfield', 'k', 'get', 'u8', 4294967295)", "*1 :0");
    replies(
        "redis.call('setbit', 'k', 8e6, 1) for i = 1, 500 do redis.call('setbit', 'k', 100 + i, 1) end \
         return redis.call('bitcount', 'k', 4, -1)",
        ":501",
    );
    replies(
        "local v, t = ('x'):rep(1e6), {} for i = 1, 3000 do t[i] = v end return redis.pcall('set', 'k', unpack(t))",
        "-ERR the arguments of a command in a script may have at most 41943040 bytes",
    );
}

/// Without the guards, each of these takes seconds or hours.
#[test]
fn no_function_and_no_instruction_outlasts_the_time_limit() {
    for text in [
        "local function walk(n) for i = 1, n > 0 and 8 or 0 do coroutine.wrap(walk)(n - 1) end end walk(12)",
        "table.insert({1}, -2e9, 1)",
        "table.insert({1}, 2^32 - 2e9, 1)",
        "local s, t = ('\\0'):rep(1e6), {} for i = 1, 1e4 do t[i] = s end table.sort(t)",
        "local s = ('\\0'):rep(4e6) while s <= s do end",
        "local t = {} for i = 1, 2e5 do t[i] = 1e308 end while true do table.concat(t) end",
        "return ('a'):rep(1e6):find('[' .. ('b'):rep(1e6) .. 'a]*c')",
        "return ('a'):rep(1e6):gsub('', ('%0'):rep(1e6))",
        "loadstring('local a return ' .. ('a or '):rep(2e5) .. 'a')",
        &format!("local a return {}a", "a or ".repeat(200_000)),
    ] {
        let began = super::thread_cpu_time();
        let (reply, effect) = answer(&script(&format!("redis.call('set', 'k', 1) {text}")), None);
        let (took, shown) = (super::thread_cpu_time() - began, &text[..text.len().min(100)]);
        assert!(reply.contains("longer than") && effect == Effect::None, "{shown}: {reply}");
        assert!(took.as_millis() < 500, "{shown}: {took:?}");
    }
}

#[test]
fn a_script_cannot_catch_the_lack_of_memory_or_leave_memory_behind() {
    let too_much = "-ERR the script needs more than 128 MiB; nothing of it was applied";
    replies("pcall(string.rep, 'x', 2e9) return 1", too_much);
    let joined = script("local s = ('x'):rep(3e7) pcall(function() return s .. s .. s .. s end) return 1");
    assert_eq!(untimed_answer(&joined, None).0, too_much);
    for number in 0..6 {
        replies(&format!("rawset(_G, 'kept', ('{number}'):rep(7e6)) return 1"), ":1");
    }
}

#[test]
fn the_deepest_calls_with_the_deepest_json_fit_in_the_stack_of_a_thread() {
    let deepest = || {
        replies(
            "local function f(n) \
           if n == 0 then return #cjson.encode(cjson.decode(('{\"a\":'):rep(1000) .. '1' .. ('}'):rep(1000))) end \
           return (('a'):gsub('a', function() return f(n - 1) end)) \
         end return f(190)",
            "$4 6001",
        )
    };
    let thread = std::thread::Builder::new().stack_size(crate::STACK_BYTES).spawn(deepest);
    thread.expect("a thread can be made").join().expect("the script has its answer");
}

#[test]
fn a_library_is_there_although_the_script_does_not_name_it() {
    replies("return rawget(_G, 'ma' .. 'th').abs(-1)", ":1");
    replies("return loadstring('return ma' .. 'th.abs(-2)')()", ":2");
}
