-- Builds the globals of scripts, and the function that runs one.
--
-- Credentials with different rights share this interpreter, so no script may leave state behind. Scripts reach shared tables only through
-- empty proxies, and get no function that exposes an environment, loads code or registers a finalizer.
local native = ...
local error_value = native.error_value

-- Whole cycles: the incremental collector falls behind large strings, and their garbage would exhaust the heap.
collectgarbage("setstepmul", 0)
collectgarbage("setpause", 150)

local function raise(message)
  error("user_script:" .. native.line() .. ": " .. message, 0)
end

local function refuse_write()
  raise("Attempt to modify a readonly table")
end

local proxies = {}
local function read_only(contents)
  local proxy = setmetatable({}, { __index = contents, __newindex = refuse_write, __metatable = false })
  proxies[proxy] = true
  return proxy
end

local globals = {
  _VERSION = _VERSION, assert = assert, error = error, getmetatable = getmetatable, ipairs = ipairs, next = next, pairs = pairs,
  rawequal = rawequal, rawget = rawget, select = select, setmetatable = setmetatable, tonumber = tonumber, tostring = tostring, type = type,
}

function globals.rawset(target, key, value)
  if proxies[target] then error("Attempt to modify a readonly table", 0) end
  return rawset(target, key, value)
end

-- Like rawset, this ignores metatables. The other functions of `table` write nothing to an empty table.
local insert = table.insert
function table.insert(list, ...)
  if proxies[list] then error("Attempt to modify a readonly table", 0) end
  insert(list, ...)
end

function globals.collectgarbage(option)
  if option ~= nil and option ~= "collect" and option ~= "count" and option ~= "step" then
    raise("collectgarbage supports only 'collect', 'count' and 'step'")
  end
  return collectgarbage(option)
end

-- The length of a huge range overflows in Lua's own check.
function globals.unpack(list, first, last)
  if type(list) ~= "table" then raise("bad argument #1 to 'unpack' (table expected, got " .. type(list) .. ")") end
  first, last = first or 1, last or #list
  if not (math.abs(first) < 2 ^ 30 and math.abs(last) < 2 ^ 30 and last - first < 7997) then raise("too many results to unpack") end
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
  return with_error_text(pcall(...))
end

function globals.xpcall(body, handler)
  return with_error_value(xpcall(body, function(caught) return handler(error_value(caught)) end))
end

local resume = coroutine.resume
function coroutine.resume(...)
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

local random, randomseed, seeded = math.random, math.randomseed, false
function math.randomseed(seed)
  randomseed(seed)
  seeded = true
end

function math.random(...)
  if not seeded then math.randomseed(native.seed()) end
  return random(...)
end

local redis = {
  call = native.call, pcall = native.pcall, sha1hex = native.sha1hex,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3, REDIS_VERSION = "7.0.0", REDIS_VERSION_NUM = 0x070000,
}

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

-- Discards the message: tenants cannot read the member's log, and must not fill it.
function redis.log(level, ...)
  if select("#", ...) == 0 then error({ err = "ERR redis.log() requires two arguments or more." }) end
  if not tonumber(level) then error({ err = "ERR First argument must be a number (log level)." }) end
end

function redis.replicate_commands()
  return true
end

function redis.setresp(version)
  if version ~= 2 then error({ err = "ERR scripts receive only RESP2 replies: remove redis.setresp" }) end
end

string.dump = nil
local cjson = { encode = native.encode, decode = native.decode, null = native.null }
local shared = { _G = globals, cjson = cjson, coroutine = coroutine, math = math, redis = redis, string = string, table = table }
for name, library in pairs(shared) do
  globals[name] = read_only(library)
end
getmetatable("").__metatable = read_only({ __index = globals.string })
setmetatable(globals, {
  __index = function(_, name) raise("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'") end,
})

local function message_and_line(caught)
  caught = error_value(caught)
  local line = native.line()
  if type(caught) ~= "table" then return { "ERR " .. tostring(caught):gsub("^environment:%d+", "user_script:" .. line), line } end
  local message = rawget(caught, "err")
  return { type(message) == "string" and message or "ERR unknown error", line }
end

local function run(script, keys, arguments)
  globals.KEYS, globals.ARGV = keys, arguments
  seeded = false
  local succeeded, result = xpcall(script, message_and_line)
  globals.KEYS, globals.ARGV = false, false
  return succeeded, result
end

return globals._G, run
