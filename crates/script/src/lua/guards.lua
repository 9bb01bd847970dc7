-- Keeps Lua's C functions within the budget of a script. Replaces library functions with guards, and returns the guards
-- that belong to no library.
--
-- The clock is only read between instructions. So a C function needs a guard if it can take much longer than one pass over
-- its largest argument, or make a result much larger than that. Wrong arguments are passed on, so that Lua raises its
-- own error. That error names the function by its variable, so the originals keep their names here.

local native = ...
local int, is_short, look, switched = native.int, native.is_short, native.look, native.switched
local error, getfenv, getmetatable, load, rawget, rawset, select, tonumber, type, unpack =
  error, getfenv, getmetatable, load, rawget, rawset, select, tonumber, type, unpack
local byte, char, format, rep, sub = string.byte, string.char, string.format, string.rep, string.sub
local concat, foreach, foreachi, insert, remove, sort =
  table.concat, table.foreach, table.foreachi, table.insert, table.remove, table.sort
local create, resume, yield = coroutine.create, coroutine.resume, coroutine.yield
local ceil, floor, max, min = math.ceil, math.floor, math.max, math.min
local own_globals = _G

-- Elements or bytes that a C function gets at a time.
local PIECE = 1024
-- Most results of a C function.
local RESULTS = 8000
-- The first byte of bytecode.
local ESCAPE = 27

local guards = {}

-- Converts an argument to an integer as the C code does, or returns nil.
---@type fun(value: any): integer?
local function integer(value)
  local number = tonumber(value)
  if not number then return nil end
  if number >= 0 and number < 2 ^ 31 then return floor(number) end
  if number < 0 and number > -2 ^ 31 then return ceil(number) end
  return int(number)
end

---@type fun(value: any): boolean
local function is_text(value)
  local kind = type(value)
  return kind == 'string' or kind == 'number'
end

-- Lets the budget see a new string before the script can use it.
---@type fun(text: string): string
local function seen(text)
  if #text > PIECE then look() end
  return text
end

-- Limits the total length of the arguments: one long string may be passed thousands of times, and be parsed each time.
---@type fun(...: any)
local function measure(...)
  local count = select('#', ...)
  if count <= 4 then return end
  local arguments, bytes = {...}, 0
  for at = 1, count do
    if type(arguments[at]) == 'string' then bytes = bytes + #arguments[at] end
  end
  if bytes > native.string_bytes then
    error('the arguments of a function may have at most ' .. native.string_bytes .. ' bytes')
  end
end

-- Wraps a built-in callback in Lua code, so that the budget's hook runs in a C loop. A script's functions have other globals.
---@type fun(act: any): any
local function counted(act)
  if type(act) ~= 'function' or getfenv(act) ~= own_globals then return act end
  return function(first, second) return (act(first, second)) end
end

-- Called after each caught error, so that a script that has exceeded a limit cannot continue.
---@type fun(problem: any)
function guards.caught(problem)
  if problem == 'not enough memory' then native.lacks_memory() end
  switched()
end

---@type fun(...: integer): string
function string.char(...) measure(...) return seen(char(...)) end
---@type fun(...: any): string
function string.format(...) measure(...) return seen(format(...)) end
---@type fun(...: number): number
function math.max(...) measure(...) return max(...) end
---@type fun(...: number): number
function math.min(...) measure(...) return min(...) end
for _, name in ipairs({'band', 'bor', 'bxor'}) do
  local act = native.bit[name]
  native.bit[name] = function(...) measure(...) return act(...) end
end

---@type fun(text: string|number, times: number): string
function string.rep(text, times)
  local count = integer(times)
  if count and is_text(text) then return native.rep(text, count) end
  return rep(text, times)
end

---@type fun(text: string, pattern: string): function
function string.gmatch(text, pattern)
  local place = 0
  local function keep(next, ...)
    place = next
    return ...
  end
  return function() return keep(native.next_match(text, pattern, place)) end
end
string.gfind = string.gmatch

-- Moves each element from `first` to `last` by one index, against the direction of `step`. A table with gaps can have
-- any length, so this loop is written in Lua, where it can be stopped.
---@type fun(list: table, first: integer, last: integer, step: integer)
local function shift(list, first, last, step)
  if getmetatable(list) == nil then
    for at = first, last, step do list[at - step] = list[at] end
  else
    for at = first, last, step do rawset(list, at - step, rawget(list, at)) end
  end
end

---@type fun(list: table, ...: any)
function table.insert(list, ...)
  if select('#', ...) == 2 and type(list) == 'table' then
    local place, value = ...
    place = integer(place)
    if place and not is_short(#list - place) then
      shift(list, #list, place, -1)
      rawset(list, place, value)
      return
    end
  end
  return insert(list, ...)
end

---@type fun(list: table, position: number?): any
function table.remove(list, position)
  local place = position and type(list) == 'table' and integer(position)
  if not place or place < 1 or is_short(#list - place) then return remove(list, position) end
  local last, value = #list, rawget(list, place)
  shift(list, place + 1, last, 1)
  rawset(list, last, nil)
  return value
end

---@type fun(first: any, second: any): boolean
local function less(first, second) return first < second end

---@type fun(list: table, order: function?)
function table.sort(list, order)
  if order == nil then order = less else order = counted(order) end
  return sort(list, order)
end

---@type fun(list: table, act: function): any
function table.foreach(list, act) return foreach(list, counted(act)) end
---@type fun(list: table, act: function): any
function table.foreachi(list, act) return foreachi(list, counted(act)) end

---@type fun(list: table, separator: string?, from: number?, to: number?): string
function table.concat(list, separator, from, to)
  local first = from == nil and 1 or integer(from)
  local last = type(list) == 'table' and (to == nil and #list or integer(to))
  if not first or not last or last - first < PIECE then return seen(concat(list, separator, from, to)) end
  local pieces = {}
  for at = first, last, PIECE do
    pieces[#pieces + 1] = concat(list, separator, at, min(at + PIECE - 1, last))
    look()
  end
  return seen(concat(pieces, separator))
end

-- In C the number of results can overflow.
---@type fun(list: table, from: number?, to: number?): ...
function guards.unpack(list, from, to)
  local first = from and type(list) == 'table' and integer(from)
  local last = first and (to == nil and #list or integer(to))
  if last and last - first >= RESULTS then error('too many results to unpack') end
  return unpack(list, from, to)
end

-- Each coroutine counts its own instructions, so the budget must be notified of every switch.
---@type fun(...: any): ...
local function after_switch(...)
  switched()
  return ...
end

---@type fun(act: function, name: string): thread
local function thread(act, name)
  if type(act) ~= 'function' then error("bad argument #1 to '" .. name .. "' (Lua function expected)") end
  return create(function(...) return act(after_switch(...)) end)
end

---@type fun(ok: boolean, ...: any): ...
local function unwrapped(ok, ...)
  if ok then return after_switch(...) end
  guards.caught((...))
  error((...))
end

---@type fun(act: function): thread
function coroutine.create(act) return thread(act, 'create') end
---@type fun(...: any): boolean, ...
function coroutine.resume(...) return after_switch(resume(...)) end
---@type fun(...: any): ...
function coroutine.yield(...) return after_switch(yield(...)) end
---@type fun(act: function): function
function coroutine.wrap(act)
  local wrapped = thread(act, 'wrap')
  return function(...) return unwrapped(resume(wrapped, ...)) end
end

-- Compiles source text. Returns the function, which still needs its global variables, or nil and the error. The time that the
-- compiler takes can grow with the square of the length, so it gets the text in pieces.
---@type fun(text: string, name: string): function?, string?
function guards.compile(text, name)
  -- Bytecode could do anything.
  if byte(text) == ESCAPE then return nil, 'attempt to load a binary chunk' end
  local at = 1 - PIECE
  local function read()
    look()
    at = at + PIECE
    return sub(text, at, at + PIECE - 1)
  end
  -- The compiler only protects the name from Lua's garbage collector if it is this very string, so it must have no zero bytes.
  local chunk, problem = load(read, format('%.99s', name))
  if not chunk then guards.caught(problem) end
  return chunk, problem
end

return guards
