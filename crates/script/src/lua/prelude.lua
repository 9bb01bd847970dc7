-- The environment of scripts. Gets the Rust functions and the guards, and returns the function that compiles a script.
--
-- Nothing that a script can reach outlives it: its global variables and its views of the libraries are made for each run.

local native, guards = ...
local error, getmetatable, next, pairs, pcall, rawequal, rawget, setfenv, setmetatable, tostring, type, xpcall =
  error, getmetatable, next, pairs, pcall, rawequal, rawget, setfenv, setmetatable, tostring, type, xpcall
local concat, find, sub = table.concat, string.find, string.sub
local caught, compile = guards.caught, guards.compile

-- The global variables of the script that is running.
local running

-- All strings share this metatable. It is hidden, because a script could reach the real `string` library through it.
getmetatable('').__metatable = false

local redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = native.version, REDIS_VERSION_NUM = native.version_number,
  call = native.call, pcall = native.pcall, log = native.log, setresp = native.setresp, sha1hex = native.sha1hex,
  acl_check_cmd = native.acl_check_cmd,
  -- All writes are replicated. These are accepted because scripts for older versions of Redis use them.
  replicate_commands = function() return true end,
  set_repl = function() end,
  breakpoint = function() return false end,
  debug = function() end,
}

function redis.error_reply(text)
  if type(text) ~= 'string' then return {err = 'ERR wrong number or type of arguments'} end
  text = text:gsub('^%-', '')
  return {err = text:find(' ', 1, true) and text or 'ERR ' .. text}
end

function redis.status_reply(text)
  if type(text) ~= 'string' then return {err = 'ERR wrong number or type of arguments'} end
  return {ok = text}
end

-- Rewrites an error from within a guard so that it names the line of the script, not the line of the guard.
local function located(text)
  local _, last = find(text, '^prelude:%d+: ')
  if not last then return text end
  -- Each `coroutine.wrap` that the error has passed has added its own prefix.
  for _ = 1, 200 do
    local _, further = find(text, '^prelude:%d+: ', last + 1)
    if not further then break end
    last = further
  end
  local line = native.line()
  return (line and 'user_script:' .. line .. ': ' or '') .. sub(text, last + 1)
end

-- The results of a protected call as scripts see them.
local function settle(ok, ...)
  if ok then return true, ... end
  local problem = ...
  caught(problem)
  if type(problem) == 'string' then return false, located(problem) end
  if type(problem) == 'userdata' then return false, native.text(problem) end
  if type(problem) == 'table' and rawget(problem, 'err') ~= nil then return false, rawget(problem, 'err') end
  return false, problem
end

local function refuse()
  error('Attempt to modify a readonly table', 2)
end

local resume = coroutine.resume
coroutine.resume = function(...) return settle(resume(...)) end

-- A script sees an empty table in place of each library. These are their metatables.
local views = {}
for name, library in pairs({
  string = string, table = table, math = math, coroutine = coroutine, bit = native.bit, cjson = native.cjson,
  cmsgpack = native.cmsgpack, struct = native.struct, redis = redis, server = redis,
}) do
  views[name] = {__index = library, __newindex = refuse, __metatable = false}
end

-- `pairs`, which can also iterate over a library without exposing the real table.
local function entries(list)
  if getmetatable(list) == false then
    for name, view in pairs(views) do
      if rawequal(list, rawget(running, name)) then
        return function(_, key) return next(view.__index, key) end, list, nil
      end
    end
  end
  return pairs(list)
end

local base = {
  _VERSION = _VERSION, assert = assert, error = error, getmetatable = getmetatable, ipairs = ipairs, next = next,
  pairs = entries, rawequal = rawequal, rawget = rawget, rawset = rawset, select = select, setmetatable = setmetatable,
  tonumber = tonumber, tostring = tostring, type = type, unpack = guards.unpack,
  pcall = function(...) return settle(pcall(...)) end,
  -- The handler runs after `pcall` has returned and the budget is checked: no time limit applies inside a real error handler.
  xpcall = function(act, handler)
    local function handled(ok, ...)
      if ok then return true, ... end
      return false, handler(...)
    end
    return handled(settle(pcall(act)))
  end,
  collectgarbage = function(what) return what == 'count' and native.used() or 0 end,
  gcinfo = native.used,
}

math.random, math.randomseed = native.random, native.randomseed

setmetatable(base, {__index = function(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end})
local globals = {__index = base, __newindex = refuse, __metatable = false}

-- Turns an error into a table with its text and line. Calls no code of the script, because no time limit applies here.
local function describe(problem)
  -- The other native functions would fail, and Lua would call this handler again until its stack overflows.
  if native.is_over() then return nil end
  local kind = type(problem)
  local text
  if kind == 'table' then
    text = rawget(problem, 'err')
  elseif kind == 'userdata' then
    text = native.text(problem)
  else
    text = 'ERR ' .. located(tostring(problem))
  end
  if type(text) ~= 'string' then text = 'ERR the error has no text' end
  return {err = text, line = native.line()}
end

-- `loadstring`.
local function load_text(text, name)
  local chunk, problem = compile(text, name or text)
  if not chunk then return nil, problem end
  return setfenv(chunk, running)
end

base.loadstring = function(text, name) return load_text(tostring(text), name) end
base.load = function(read, name)
  local pieces = {}
  for piece in read do
    if piece == '' then break end
    pieces[#pieces + 1] = piece
  end
  return load_text(concat(pieces), name)
end

local nothing = {}
-- A longer script is not searched for the names of libraries.
local SEARCHED = 8192

local function run(chunk, libraries, keys, args)
  local world = {KEYS = keys, ARGV = args, _G = false}
  world._G = world
  for at = 1, #libraries do world[libraries[at]] = setmetatable({}, views[libraries[at]]) end
  running = world
  setfenv(chunk, setmetatable(world, globals))
  local ok, result = xpcall(chunk, describe)
  -- The compiled script is kept, and must not keep the data of this run.
  running = nil
  setfenv(chunk, nothing)
  return ok, result
end

return function(text, name)
  local chunk, problem = compile(text, name)
  if not chunk then return nil, problem end
  -- A run gets only the libraries that the script can reach: by their names, through `_G`, or from code that it loads.
  local libraries = {}
  local gets_all = #text > SEARCHED or find(text, '_G', 1, true) or find(text, 'load', 1, true)
  for library in pairs(views) do
    if gets_all or find(text, library, 1, true) then libraries[#libraries + 1] = library end
  end
  return function(keys, args) return run(chunk, libraries, keys, args) end
end
