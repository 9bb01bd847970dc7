//! The Redis command for a task, and what its reply says.

use super::history::{
    Access, BLOCK, GroupCall, GroupKind, ItemId, KeyGroup, KeyIndex, Register, Returned, SIDE, Task,
};
use clockwise_wire::resp::Reply;

/// A transaction on registers. Its arguments are the number of the call and the [accesses](Access). It declares only one key, so the
/// proposer finds the others while it runs. A register is stored as its amount and its writers, with commas between.
const TRANSACTION: &str = "\
local group, reply, access = string.sub(KEYS[1], 1, -2), {}, {}
local function write(key, old, amount, ...)
  local sum, writers = string.match(old or '0', '([^,]+)(.*)')
  redis.call('set', group .. key, (sum + amount) .. writers .. ',' .. ARGV[1], ...)
end
function access.get(key) return redis.call('get', group .. key) end
function access.read(key)
  local value = access.get(key)
  table.insert(reply, {tonumber(key), value})
  return value
end
function access.add(key, amount) write(key, access.read(key), amount) end
function access.take(key) access.read(key) redis.call('del', group .. key) end
function access.derive(from, to) write(to, access.read(from), 0) end
function access.choose(by, present, absent) access.add(access.read(by) and present or absent, 0) end
function access.psetex(key, ms) write(key, false, 0, 'px', ms) end
for at = 2, #ARGV do
  local word = string.gmatch(ARGV[at], '[^,]+')
  access[word()](word(), word(), word())
end
return reply";

const BOTH_LISTS: &str = "\
local jobs = redis.call('lrange', KEYS[1], 0, -1)
for _, job in ipairs(redis.call('lrange', KEYS[2], 0, -1)) do table.insert(jobs, job) end
return jobs";

fn argument(access: &Access) -> String {
    match *access {
        Access::Read(key) => format!("read,{key}"),
        Access::Add(key, amount) => format!("add,{key},{amount}"),
        Access::Take(key) => format!("take,{key}"),
        Access::Derive(from, to) => format!("derive,{from},{to}"),
        Access::Choose(by, present, absent) => format!("choose,{by},{present},{absent}"),
        Access::ReadSide => format!("get,{SIDE}"),
        Access::WriteSide(lives) => format!("psetex,{SIDE},{}", 10 * u64::from(lives)),
    }
}

/// The command of the call with this number.
pub fn line(group: &KeyGroup, number: u32, call: &GroupCall) -> String {
    let key = group.key(call.key);
    match (&call.task, group.kind) {
        (Task::Transaction(accesses), _) => {
            let arguments: Vec<String> = accesses.iter().map(argument).collect();
            // A space would end the script.
            format!("EVAL {} 1 {key} {number} {}", TRANSACTION.replace(' ', "\t"), arguments.join(" "))
        }
        (Task::Get, _) if call.key == SIDE => format!("CW.GET {key}"),
        (Task::Get, _) => format!("GET {key}"),
        (Task::Set(None), _) => format!("SET {key} 0,{number}"),
        (Task::Set(Some(ms)), _) => format!("SET {key} 0,{number} PX {ms}"),
        (Task::Del, _) => format!("DEL {key}"),
        (Task::Sibling, _) => format!("CW.SET {key} 0,{number}"),
        (Task::Insert, GroupKind::Hashes) => format!("HSET {key} {}", block(number, |_, item| item + " v")),
        // These scores spread each block over all pages.
        (Task::Insert, GroupKind::SortedSets) => {
            format!("ZADD {key} {}", block(number, |index, item| format!("{index} {item}")))
        }
        (Task::Insert, _) => format!("RPUSH {key} {}", block(number, |_, item| item)),
        (Task::Remove(of), GroupKind::Hashes) => format!("HDEL {key} {}", block(*of, |_, item| item)),
        (Task::Remove(of), _) => format!("ZREM {key} {}", block(*of, |_, item| item)),
        (Task::Pop(count), _) => format!("LPOP {key} {count}"),
        (Task::Move, _) => format!("LMOVE {key} {} LEFT RIGHT", group.key(1 - call.key)),
        (Task::Rename, _) => format!("RENAME {key} {}", group.key(1 - call.key)),
        (Task::Expire(ms), _) => format!("PEXPIRE {key} {ms}"),
        (Task::ReadAll, GroupKind::Hashes) => format!("HKEYS {key}"),
        (Task::ReadAll, GroupKind::SortedSets) => format!("ZRANGE {key} 0 -1"),
        (Task::ReadBoth, _) => format!("EVAL {} 2 {key} {}", BOTH_LISTS.replace(' ', "\t"), group.key(1)),
        (Task::ReadAll, _) => format!("LRANGE {key} 0 -1"),
    }
}

/// The arguments for the items of a call. Items are long enough for three blocks to exceed the size of an inline collection.
fn block(call: u32, arguments: fn(u16, String) -> String) -> String {
    (0..BLOCK).map(|index| arguments(index, format!("{call}:{index:060}"))).collect::<Vec<_>>().join(" ")
}

/// The result of a call. `None`: the reply does not fit the task, such as `DAMAGED`.
pub fn returned(call: &GroupCall, reply: &Reply) -> Option<Returned> {
    Some(match (&call.task, reply) {
        (Task::Transaction(_), _) => Returned::Registers(each(reply, read_in)?),
        (Task::Get, _) if call.key == SIDE => {
            Returned::Versions(each(reply, register_in)?.into_iter().flat_map(|it| it.writers).collect())
        }
        (Task::Get, _) => Returned::Registers(vec![(call.key, register_in(reply)?)]),
        (_, Reply::Error(error)) => {
            let is_harmless = error.starts_with(b"WRONGTYPE") || error.starts_with(b"ERR no such key");
            return is_harmless.then_some(Returned::NoEffect);
        }
        (Task::Set(_) | Task::Del | Task::Sibling | Task::Insert | Task::Rename | Task::Expire(_), _) => {
            Returned::Done
        }
        (Task::Remove(of), Reply::Integer(count)) => {
            Returned::Items((0..*count as u16).map(|index| (*of, index)).collect())
        }
        (_, Reply::Null | Reply::NullArray) => Returned::Items(Vec::new()),
        (Task::Move, item) => Returned::Items(vec![item_in(item)?]),
        (_, items) => Returned::Items(each(items, item_in)?),
    })
}

fn each<T>(reply: &Reply, parse: fn(&Reply) -> Option<T>) -> Option<Vec<T>> {
    reply.as_elements()?.iter().map(parse).collect()
}

fn item_in(reply: &Reply) -> Option<ItemId> {
    let (call, index) = std::str::from_utf8(reply.as_bytes()?).ok()?.split_once(':')?;
    Some((call.parse().ok()?, index.parse().ok()?))
}

fn read_in(reply: &Reply) -> Option<(KeyIndex, Register)> {
    let [Reply::Integer(key), value] = reply.as_elements()? else { return None };
    Some((*key as KeyIndex, register_in(value)?))
}

fn register_in(reply: &Reply) -> Option<Register> {
    if *reply == Reply::Null {
        return Some(Register::default());
    }
    let mut words = std::str::from_utf8(reply.as_bytes()?).ok()?.split(',');
    let amount = words.next()?.parse().ok()?;
    Some(Register { amount, writers: words.map(|word| word.parse().ok()).collect::<Option<_>>()? })
}
