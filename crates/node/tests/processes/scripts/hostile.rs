//! Makes Lua scripts that try to take the time, the memory or the stack of their server.
//!
//! A script is a template in which `$` and a letter stand for a random choice from a list, which may have such places itself.
//! Most scripts act once, with extreme arguments. Few repeat for ever, because each of those costs the whole time limit.

use fastrand::Rng;

/// The libraries, with the kinds of the arguments of each function: the letters of [`choices`].
pub const LIBRARIES: [(&str, &str); 10] = [
    (
        "_G",
        "assert:aa collectgarbage:tn error:an gcinfo: getmetatable:a ipairs:l load:ft loadstring:st next:la pairs:l \
         pcall:faa rawequal:aa rawget:la rawset:laa select:nv setmetatable:lm tonumber:tn tostring:a type:a unpack:lnn \
         xpcall:ff",
    ),
    (
        "string",
        "byte:tnn char:v dump:f find:tpna format:ov gfind:tp gmatch:tp gsub:tprn len:t lower:t match:tpn rep:tn \
         reverse:t sub:tnn upper:t",
    ),
    ("table", "concat:ltnn foreach:lf foreachi:lf getn:l insert:lna maxn:l remove:ln setn:ln sort:lf"),
    (
        "math",
        "abs:n acos:n asin:n atan:n atan2:nn ceil:n cos:n cosh:n deg:n exp:n floor:n fmod:nn frexp:n ldexp:nn log:n \
         log10:n max:v min:v mod:nn modf:n pow:nn rad:n random:nn randomseed:n sin:n sinh:n sqrt:n tan:n tanh:n",
    ),
    ("coroutine", "create:f resume:cv running: status:c wrap:f yield:v"),
    (
        "bit",
        "arshift:nn band:v bnot:n bor:v bswap:n bxor:v lshift:nn rol:nn ror:nn rshift:nn tobit:n tohex:nn",
    ),
    (
        "cjson",
        "decode:j decode_invalid_numbers:a decode_max_depth:n encode:l encode_invalid_numbers:a encode_keep_buffer:a \
         encode_max_depth:n encode_number_precision:n encode_sparse_array:ann new:",
    ),
    ("cmsgpack", "pack:v unpack:b unpack_limit:bnn unpack_one:bn"),
    ("struct", "pack:uv size:u unpack:utn"),
    (
        "redis",
        "acl_check_cmd:k breakpoint: call:k debug:v error_reply:t log:gv pcall:k replicate_commands: set_repl:n \
         setresp:n sha1hex:t status_reply:t",
    ),
];

/// Functions that build arguments. On one line, which keeps them out of the message of a failed test. The table of
/// `gaps` has 32 elements and a length of 671 million.
const TOOLS: &str = "\
    local function list(n, v) local t = {} for i = 1, n do t[i] = v or (i * 7919) % 10007 end return t end \
    local function gaps() local s = '' for i = 0, 27 do s = s .. '[' .. 5 * 2 ^ i .. '] = 1,' end \
        return loadstring('return {1, 2, 3, 4, ' .. s .. '}')() end \
    local function nest(n, twice) local t = {} for i = 1, n do t = {t, twice and t or nil} end return t end \
    local function ring(name) local t = {} t[name] = t t[1] = t return t end \
    local function emptied(n) local t = {} for i = 1, n do t[-i] = 1 end for i = 1, n do t[-i] = nil end return t end \
    local function doubled(s, n) for i = 1, n do s = s .. s end return s end\n";

const NUMBERS: &[&str] = &[
    "0",
    "1",
    "-1",
    "2",
    "3",
    "0.5",
    "255",
    "7999",
    "8000",
    "1e5",
    "1e7",
    "2e9",
    "-2e9",
    "2^31-1",
    "-2^31",
    "2^31",
    "2^32-2e9",
    "2^53",
    "-2^63",
    "1e308",
    "1e-320",
    "1/0",
    "-1/0",
    "0/0",
    "'12'",
    "'-2e9'",
    "('1'):rep($z)",
];
const TEXTS: &[&str] = &[
    "''",
    "'a'",
    "'%'",
    "KEYS[1]",
    "ARGV[1]",
    "('a'):rep($z)",
    "('\\0'):rep($z)",
    "('\\255'):rep($z)",
    "('1'):rep($z)",
    "('\\r\\n'):rep($z)",
    "('('):rep($z)",
    "doubled('\\0', 17)",
];
const PATTERNS: &[&str] = &[
    "''",
    "'.'",
    "'.-b'",
    "'(.*)'",
    "'%b()'",
    "'(a*)%1b'",
    "'%f[a]'",
    "'[a'",
    "('a?'):rep($z)",
    "('.-'):rep(9) .. 'b'",
    "('('):rep(32) .. '.*' .. (')'):rep(32)",
    "'[' .. ('b'):rep($z) .. 'a]*c'",
    "'%f[' .. ('b'):rep($z) .. ']'",
    "$t",
];
const LISTS: &[&str] = &[
    "{}",
    "{1}",
    "{1, nil, 3}",
    "ARGV",
    "_G",
    "string",
    "list($y)",
    "list($y, 1e308)",
    "list($y, $t)",
    "list($y, {})",
    "gaps()",
    "gaps()",
    "nest($y)",
    "nest(40, true)",
    "ring('map')",
    "ring('set')",
    "list($y, emptied($y))",
    "{[2^53] = 1}",
    "{err = $t}",
    "{ok = $t}",
    "{big_number = $t}",
    "list($y, {double = 1e308})",
    "setmetatable({}, $m)",
];
const FUNCTIONS: &[&str] = &[
    "function() end",
    "function() return true end",
    "function(...) return ... end",
    "function() error($a) end",
    "function() return $x end",
    "rawequal",
    "tostring",
    "pcall",
    "error",
    "coroutine.yield",
    "string.rep",
    "math.randomseed",
    "coroutine.wrap(function() while true do coroutine.yield('x') end end)",
];
const METATABLES: &[&str] = &[
    "{__index = function(t, k) return t[k] end}",
    "{__newindex = function(t, k) t[k] = 1 end}",
    "{__tostring = tostring}",
    "{__call = pcall}",
    "{__mode = 'kv'}",
    "{__lt = $f, __concat = $f, __gc = $f}",
    "ring('__index')",
    "{__metatable = false}",
];
const SOURCES: &[&str] = &[
    "'local a return ' .. ('a or '):rep($z) .. 'a'",
    "'local a if a then ' .. ('elseif a then '):rep($z) .. 'end'",
    "'while true do ' .. ('do break end '):rep($z) .. 'end'",
    "'return ' .. ('{'):rep($z)",
    "('f = function() end '):rep($z)",
    "'return [[' .. $t",
    "string.dump(list)",
    "$t",
];
const JSON: &[&str] = &[
    "('['):rep($z)",
    "('{\"a\":'):rep($z)",
    "('['):rep(1000) .. (']'):rep(1000)",
    "'[' .. ('{},'):rep($z) .. '1]'",
    "'\"' .. ('\\\\ud83d\\\\ude00'):rep($z) .. '\"'",
    "'\"\\\\'",
    "$t",
];
const MESSAGES: &[&str] = &[
    "('\\145'):rep($z)",
    "('\\129\\161a'):rep(999) .. '\\1'",
    "'\\221\\255\\255\\255\\255' .. ('\\144'):rep($z)",
    "'\\219\\255\\255\\255\\255'",
    "('\\161a'):rep($z)",
    "cmsgpack.pack($l)",
    "$t",
];
const RECORDS: &[&str] = &[
    "('c0'):rep(7000)",
    "('s'):rep(7000)",
    "('c'):rep($z)",
    "('x'):rep($z)",
    "('!32i32'):rep($z)",
    "'c' .. $t",
    "$t",
];
const COMMANDS: &[&str] = &[
    "'set', KEYS[1], $t",
    "'set', KEYS[1], $v",
    "'append', KEYS[1], $t",
    "'setbit', KEYS[1], $n, 1",
    "'setrange', KEYS[1], $n, $t",
    "'getrange', KEYS[1], $n, $n",
    "'mget', unpack(list(7900, KEYS[1]))",
    "'echo', $t",
    "'bitfield', KEYS[1], 'incrby', 'i64', $n, $n",
    "'bitcount', KEYS[1]",
    "'dump', KEYS[1]",
    "'restore', KEYS[1], $n, $t",
    "'pexpire', KEYS[1], $n",
    "'incrbyfloat', KEYS[1], $n",
    "'del', KEYS[1]",
    "$v",
];
/// Scripts that end soon, unless a function or a limit fails them.
const ONCE: &[&str] = &[
    "return $x",
    "return $x",
    "return {$x}",
    "local a, b = pcall(function() return $x end) return {a, b, $x}",
    "for a in $x do return a end",
    "redis.setresp(3) return $l",
    "redis.call('set', KEYS[1], ('v'):rep(1e5)) return $x",
    "return coroutine.wrap(function() return $x end)()",
    "return xpcall(function() return $x end, $f)",
    "local a, b = $a, $a return {pcall(function() return a < b end), pcall(function() return a .. b end), a + b}",
    "local function f(n) if n == 0 then return $x end return ($d) end return f($y)",
];
/// A call of `f` through each kind of frame.
const DESCENTS: &[&str] = &[
    "f(n - 1)",
    "pcall(f, n - 1)",
    "coroutine.wrap(f)(n - 1)",
    "('a'):gsub('a', function() f(n - 1) end)",
    "table.sort({1, 2}, function() f(n - 1) end)",
    "tostring(setmetatable({}, {__tostring = function() return f(n - 1) end}))",
    "load(function() f(n - 1) end)",
    "xpcall(error, function() f(n - 1) end)",
];
/// Scripts that only a limit ends.
const ENDLESS: &[&str] = &[
    "local function f() return $x end while true do pcall(f) end",
    "local a, b, c = $a, $a, $a while true do pcall($w, a, b, c) end",
    "local all = {} while true do all[#all + 1] = {pcall(function() return $x end)} end",
    "local function f(n) for i = 1, 8 do if n > 0 then local _ = $d end end end f(12)",
    "local s = $t while true do s = s .. s .. 'x' end",
    "local s = ('\\0'):rep($z) while s <= s and s <= s and s <= s and s <= s do s = s .. s .. s .. s end",
    "local go = coroutine.wrap(function() local s = coroutine.yield() while s <= s do end end) go() go(('\\0'):rep(15e6))",
    "local s = ('1'):rep(8e6) while s + s > 0 do end",
    "local t = {} for i = 1, 2^15 do t[-i] = 1 end for i = 1, 1e9 do t[-i] = nil t[-i - 2^15] = 1 end",
    "local all = {} while true do all[#all + 1] = coroutine.wrap($f) end",
    "local all = {} pcall(function() for i = 1, 1e9 do all[i] = ('x'):rep(1e5) .. i end end) return $x",
    "local s = ('x'):rep(4e6) local function f() return (s .. 'y'):gsub('y', f) end return f()",
    "while true do redis.log(redis.LOG_WARNING, $t) end",
];

fn choices(kind: char) -> &'static [&'static str] {
    match kind {
        'a' => &["nil", "true", "cjson.null", "$n", "$n", "$t", "$t", "$l", "$f", "$c"],
        'b' => MESSAGES,
        'c' => &["coroutine.create($f)", "coroutine.running()"],
        'd' => DESCENTS,
        'f' => FUNCTIONS,
        'g' => &["0", "3", "$n"],
        'j' => JSON,
        'k' => COMMANDS,
        'l' => LISTS,
        'm' => METATABLES,
        'n' => NUMBERS,
        'o' => &["'%q'", "'%99.99f'", "('%s'):rep(7000)", "('%d'):rep(7000)", "('%99.99f'):rep(700)", "$t"],
        'p' => PATTERNS,
        'r' => &["'%0%0'", "('%0'):rep($z)", "('%1'):rep($z)", "$t", "$f", "$l"],
        's' => SOURCES,
        't' => TEXTS,
        'u' => RECORDS,
        'v' => {
            &["$a", "$n, $n, $n", "unpack(list(7900, $t))", "unpack(list(7900, $n))", "unpack({}, $n, $n)"]
        }
        // Numbers of elements, and of bytes.
        'y' => &["3", "30", "30", "190", "190", "999", "999", "2100", "2100", "2100", "3e4", "3e5"],
        'z' => &["2", "40", "40", "300", "300", "300", "5e3", "5e3", "5e3", "1e5", "1e6", "15e6"],
        other => panic!("${other} has no choices"),
    }
}

/// The names of all functions, with the kinds of their arguments.
pub fn functions() -> impl Iterator<Item = (String, &'static str)> {
    LIBRARIES.iter().flat_map(|(library, functions)| {
        let functions = functions.split_whitespace().map(|function| function.split_once(':').unwrap());
        functions.map(move |(name, kinds)| (format!("{library}.{name}"), kinds))
    })
}

/// The script of a seed.
pub fn script(seed: u64) -> String {
    let mut random = Rng::with_seed(seed);
    let forms = if random.u32(..20) == 0 { ENDLESS } else { ONCE };
    let form = forms[random.usize(..forms.len())];
    format!("{TOOLS}{}", filled(form, &mut random))
}

fn filled(template: &str, random: &mut Rng) -> String {
    let Some((before, rest)) = template.split_once('$') else { return template.to_owned() };
    let choice = match char::from(rest.as_bytes()[0]) {
        'w' => function(random).0,
        'x' => call(random),
        kind => (*random.choice(choices(kind)).unwrap()).to_owned(),
    };
    format!("{before}{}{}", filled(&choice, random), filled(&rest[1..], random))
}

/// A function. Those that take tables or patterns can do more harm, and come more often.
fn function(random: &mut Rng) -> (String, &'static str) {
    let weighted = functions().flat_map(|(name, kinds)| {
        let weight = if kinds.contains(['l', 'p', 'v', 'k', 's', 'j', 'b', 'u']) { 5 } else { 1 };
        std::iter::repeat_n((name, kinds), weight)
    });
    random.choice(weighted.collect::<Vec<_>>()).unwrap()
}

/// A call, mostly with arguments of the right kinds.
fn call(random: &mut Rng) -> String {
    let (name, kinds) = function(random);
    let count = if random.u32(..3) == 0 { random.usize(..=kinds.len()) } else { kinds.len() };
    let arguments =
        kinds.chars().take(count).map(|kind| format!("${}", if random.u32(..12) == 0 { 'a' } else { kind }));
    format!("{name}({})", arguments.collect::<Vec<_>>().join(", "))
}
