-- Builds the globals of scripts, and the function that runs one.
--
-- Credentials with different rights share this interpreter, so no script may leave state behind. Scripts reach shared tables only through
-- empty proxies, and get no function that exposes this chunk's environment, loads bytecode or registers a finalizer.
local globals, native = ...
local location, pcall_list = native.location, native.pcall_list
-- Makes all further commands of the script wait. The member can end a script at a command that did not wait, but cannot pass the error to
-- a handler. The lines that need not wait are known only for the script's own chunk.
local wait_for_replies = native.wait_for_replies
local next, pairs, select, type, unpack = next, pairs, select, type, unpack

for name in ("_VERSION assert coroutine error gcinfo ipairs math rawequal select string table tonumber tostring type"):gmatch("%S+") do
  globals[name] = _G[name]
end

local function raise(message)
  error("user_script:" .. location() .. ": " .. message, 0)
end

local function wrong_type(name, position, expected, value)
  raise(("bad argument #%d to '%s' (%s expected, got %s)"):format(position, name, expected, type(value)))
end

-- Attributes an error of a function in this chunk to the script.
local function error_value(caught)
  caught = native.error_value(caught)
  if type(caught) ~= "string" or not caught:find("^environment:%d") then return caught end
  return (caught:gsub("^environment:%d+", "user_script:" .. location()))
end

local READ_ONLY = "Attempt to modify a readonly table"
local function refuse_write()
  raise(READ_ONLY)
end

-- The shared table of each proxy. No function may pass one to a script.
local contents_of = {}
local function read_only(contents)
  local metatable = { __index = contents, __newindex = refuse_write, __metatable = false }
  local proxy = setmetatable({}, metatable)
  contents_of[proxy] = contents
  return proxy, metatable
end

local function refuse_raw_write()
  error(READ_ONLY, 0)
end

function globals.rawset(target, ...)
  if contents_of[target] then refuse_raw_write() end
  return rawset(target, ...)
end

function globals.setmetatable(target, ...)
  if contents_of[target] then refuse_raw_write() end
  return setmetatable(target, ...)
end

-- Like rawset, this ignores metatables. The other functions of `table` write nothing to an empty table.
local insert = table.insert
function table.insert(list, ...)
  if contents_of[list] then refuse_raw_write() end
  insert(list, ...)
end

function globals.getmetatable(value)
  if contents_of[value] then return getmetatable(value) or nil end
  return getmetatable(value)
end

function globals.rawget(target, ...)
  return rawget(contents_of[target] or target, ...)
end

function globals.next(target, key)
  return next(contents_of[target] or target, key)
end

function globals.pairs(target)
  if type(target) ~= "table" then wrong_type("pairs", 1, "table", target) end
  return contents_of[target] and globals.next or next, target, nil
end

local foreach = table.foreach
function table.foreach(target, ...)
  return foreach(contents_of[target] or target, ...)
end

-- The limit of the heap depends on the collector's settings, so these options only return what they return in Redis.
local ignored_options = { stop = 0, restart = 0, setpause = 200, setstepmul = 200 }
function globals.collectgarbage(option)
  if option == nil or option == "collect" or option == "count" or option == "step" then return collectgarbage(option) end
  return ignored_options[option] or raise("bad argument #1 to 'collectgarbage' (invalid option '" .. tostring(option) .. "')")
end

function globals.newproxy(with_metatable)
  if with_metatable then raise("newproxy cannot create a metatable: use a table instead") end
  return newproxy()
end

function globals.unpack(list, first, last)
  -- Each argument takes the place of one of 8,000 results.
  if first == nil and last == nil then return unpack(list) end
  -- The length of a huge range overflows in Lua's own check.
  local from, to = tonumber(first) or 1, tonumber(last) or type(list) == "table" and #list or 0
  if not (math.abs(from) < 2 ^ 30 and math.abs(to) < 2 ^ 30) then raise("too many results to unpack") end
  if last == nil then return unpack(list, first) end
  return unpack(list, first, last)
end

local function with_error_value(succeeded, ...)
  if succeeded then return true, ... end
  return false, error_value((...))
end

local function with_error_text(succeeded, ...)
  if succeeded then return true, ... end
  local caught = error_value((...))
  return false, type(caught) == "table" and type(caught.err) == "string" and caught.err or caught
end

function globals.pcall(...)
  wait_for_replies()
  return with_error_text(pcall(...))
end

function globals.xpcall(body, handler)
  wait_for_replies()
  return with_error_value(xpcall(body, function(caught) return handler(error_value(caught)) end))
end

local resume = coroutine.resume
function coroutine.resume(...)
  wait_for_replies()
  return with_error_value(resume(...))
end

-- Lua's own version would turn a memory error into an ordinary one.
local function results_or_raise(succeeded, ...)
  if succeeded then return ... end
  error((...), 0)
end

function coroutine.wrap(body)
  local thread = coroutine.create(body)
  return function(...) return results_or_raise(coroutine.resume(thread, ...)) end
end

local function is_text(value)
  return type(value) == "string" or type(value) == "number"
end

function globals.loadstring(text, name)
  wait_for_replies()
  if not is_text(text) then wrong_type("loadstring", 1, "string", text) end
  if name ~= nil and not is_text(name) then wrong_type("loadstring", 2, "string", name) end
  -- Lua's parser cuts the name at NUL, and does not protect the result from the garbage collector. This reference does.
  name = string.match(name or text, "^%Z*")
  -- Lua recognizes bytecode by its first byte.
  local chunk, message = loadstring(" " .. text, name)
  if not chunk then return nil, error_value(message) end
  return setfenv(chunk, globals._G)
end

function globals.load(read, name)
  wait_for_replies()
  if type(read) ~= "function" then wrong_type("load", 1, "function", read) end
  local pieces = {}
  -- The limit of the heap ends an endless reader.
  while true do
    local succeeded, piece = with_error_value(pcall(read))
    if not succeeded then return nil, piece end
    if piece == nil or piece == "" then return globals.loadstring(table.concat(pieces), name or "=(load)") end
    if not is_text(piece) then return nil, "reader function must return a string" end
    pieces[#pieces + 1] = piece
  end
end

local redis = globals.redis
redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = "7.0.0", 0x070000

function redis.status_reply(text, ...)
  if type(text) ~= "string" or select("#", ...) > 0 then return { err = "ERR wrong number or type of arguments" } end
  return { ok = text }
end

function redis.error_reply(...)
  local reply = redis.status_reply(...)
  if reply.err then return reply end
  local text = reply.ok:gsub("^%-", ""):gsub("[\r\n]+$", "")
  return { err = text:find(" ", 1, true) and text or "ERR " .. text }
end

function redis.replicate_commands()
  return true
end

-- Both do nothing in Redis unless its debugger is active.
function redis.debug() end
function redis.breakpoint()
  return false
end

-- A native function takes slightly fewer arguments than `unpack` can return, so a script that uses `unpack` gets these instead.
local function list_pcall(...)
  return pcall_list({ ... }, select("#", ...))
end

local function list_call(...)
  local reply = pcall_list({ ... }, select("#", ...), 2)
  if type(reply) == "table" and reply.err then error(reply) end
  return reply
end

-- `return redis.call()` then replaces the script's frame, so an error names the line that last read `redis.call`.
local call_line
local function index_with_lists(_, name)
  if name ~= "call" then return name == "pcall" and list_pcall or redis[name] end
  call_line = location()
  return list_call
end

local function missing_global(_, name)
  if not is_text(name) then raise("Second argument to luaProtectedTableError must be a string or number") end
  raise("Script attempted to access nonexistent global variable '" .. name .. "'")
end

local metatables = {}
globals._G = globals
for name, value in pairs(globals) do
  if type(value) == "table" then globals[name], metatables[name] = read_only(value) end
end
getmetatable("").__metatable = read_only({ __index = globals.string })
metatables._G.__metatable = read_only({ __index = missing_global })
setmetatable(globals, { __index = missing_global })

local function message_and_location(caught)
  caught = error_value(caught)
  local line, chunk, after_tail_call = location()
  if type(caught) ~= "table" then return { "ERR " .. tostring(caught), chunk .. ":" .. line } end
  local message = rawget(caught, "err")
  return { type(message) == "string" and message or "ERR unknown error", chunk .. ":" .. (after_tail_call and call_line or line) }
end

local function run(script, keys, arguments, uses_unpack)
  globals.KEYS, globals.ARGV = keys, arguments
  metatables.redis.__index = uses_unpack and index_with_lists or redis
  local succeeded, result = xpcall(script, message_and_location)
  globals.KEYS, globals.ARGV, call_line = false, false, nil
  setfenv(script, globals._G)
  return succeeded, result
end

return globals._G, run
