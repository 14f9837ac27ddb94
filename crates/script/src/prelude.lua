-- The script environment: the functions and libraries that Redis provides, all read-only.
--
-- All runs share one read-only environment in which only `KEYS` and `ARGV` change, so no state leaks from one
-- script to the next. `native` holds the functions written in Rust. Each returns `true` and its result, or
-- `false` and an error message.

local native, redis_call, redis_pcall = ...
local error, getmetatable, next, pcall, rawequal = error, getmetatable, next, pcall, rawequal
local rawget, rawset, select, setfenv, setmetatable, type = rawget, rawset, select, setfenv, setmetatable, type
local tostring, unpack, xpcall, floor, resume = tostring, unpack, xpcall, math.floor, coroutine.resume
local modf, tonumber = math.modf, tonumber

-- Maps each read-only proxy to its real table.
local behind = native.behind

local function refuse()
    error('Attempt to modify a readonly table', 2)
end

local function frozen(real)
    local shown = setmetatable({}, { __index = real, __newindex = refuse, __metatable = false })
    behind[shown] = real
    return shown
end

-- Passes on the results of a protected call, but raises an error if the call failed and the script must stop.
local function stopped(ok, ...)
    if not ok then
        if native.is_stopped() then
            error('the script was stopped', 0)
        end
        -- The script has caught the error, so a later one has a different cause.
        native.take_out_of_memory()
    end
    return ok, ...
end

-- Wraps a native function so that it raises its error at the call site.
local function raising(call)
    return function(...)
        local ok, result = call(...)
        if not ok then
            error(result, 2)
        end
        return result
    end
end

-- Wraps a native function with several results so that it raises its error at the call site.
local function raising_list(call)
    return function(...)
        local ok, results, count = call(...)
        if not ok then
            error(results, 2)
        end
        return unpack(results, 1, count)
    end
end

-- The error level is 3 because this function is reached by a tail call, which counts as a stack level.
local function results(ok, ...)
    if not ok then
        error((...), 3)
    end
    return ...
end

-- Like `raising_list`, for a native function that returns its results without a list.
local function raising_all(call)
    return function(...)
        return results(call(...))
    end
end

local base = {
    _VERSION = _VERSION,
    assert = assert,
    error = error,
    gcinfo = gcinfo,
    getmetatable = getmetatable,
    ipairs = ipairs,
    rawequal = rawequal,
    select = select,
    setmetatable = setmetatable,
    tonumber = tonumber,
    tostring = tostring,
    type = type,
    unpack = unpack,
}

local environment = frozen(base)
base._G = environment

-- As in Redis 7.0, `pcall` returns an error reply as a string, and `xpcall` returns it as a table.
local function caught(ok, ...)
    if ok then
        return ok, ...
    end
    local raised = ...
    local text = type(raised) == 'table' and rawget(raised, 'err')
    return stopped(ok, (type(text) == 'string' or type(text) == 'number') and text or raised)
end

function base.pcall(call, ...)
    return caught(pcall(call, ...))
end

-- Skip the error handler if the script is being stopped, because the handler could not be interrupted.
function base.xpcall(call, handler)
    return stopped(xpcall(call, function(raised)
        if native.is_stopped() then
            return raised
        end
        return handler(raised)
    end))
end

function base.next(of, key)
    return next(behind[of] or of, key)
end

function base.pairs(of)
    local real = behind[of]
    if not real then
        if type(of) ~= 'table' then
            error("bad argument #1 to 'pairs' (table expected, got " .. type(of) .. ')', 2)
        end
        return next, of, nil
    end
    return function(_, key)
        return next(real, key)
    end, of, nil
end

function base.rawget(of, key)
    return rawget(behind[of] or of, key)
end

function base.rawset(of, key, value)
    if getmetatable(of) == false then
        refuse()
    end
    return rawset(of, key, value)
end

-- Scripts can ask how much memory is in use. They do not control the collector, which the next script inherits.
function base.collectgarbage(option)
    if option == 'count' then
        return collectgarbage('count')
    end
    return option == 'step' or 0
end

function base.loadstring(text)
    local ok, loaded = native.load(text)
    if not ok then
        return stopped(nil, loaded)
    end
    return setfenv(loaded, environment)
end

function base.load(read)
    local parts = {}
    if type(read) == 'string' then
        return base.loadstring(read)
    end
    for part in read do
        if part == '' then
            break
        end
        parts[#parts + 1] = part
    end
    return base.loadstring(table.concat(parts))
end

local libraries = {}

libraries.string = string
string.dump = nil
getmetatable('').__metatable = false

libraries.table = table

libraries.coroutine = {
    create = coroutine.create,
    resume = function(...)
        return stopped(resume(...))
    end,
    running = coroutine.running,
    status = coroutine.status,
    wrap = coroutine.wrap,
    yield = coroutine.yield,
}

libraries.math = math

function math.random(low, high)
    local random = native.random()
    if not low then
        return random
    end
    if not high then
        low, high = 1, low
    end
    low, high = tonumber(low), tonumber(high)
    if not (low and high) then
        error("bad argument to 'random' (number expected)", 2)
    end
    low, high = modf(low), (modf(high))
    if not (low <= high) then
        error("bad argument to 'random' (interval is empty)", 2)
    end
    return floor(random * (high - low + 1)) + low
end

function math.randomseed(seed)
    native.seed(seed)
end

libraries.bit = {}
for _, name in ipairs({
    'arshift', 'band', 'bnot', 'bor', 'bswap', 'bxor', 'lshift', 'rol', 'ror', 'rshift', 'tobit', 'tohex',
}) do
    libraries.bit[name] = raising(native['bit_' .. name])
end

-- The `cjson` library with these options, or with the run's options if `options` is nil.
local function json_library(options)
    local function bound(call)
        return function(value)
            local ok, result = call(value, options and native.json_select(options))
            if not ok then
                error(result, 2)
            end
            return result
        end
    end
    local cjson = {
        _NAME = 'cjson',
        decode = bound(native.json_decode),
        encode = bound(native.json_encode),
        null = native.null,
    }
    function cjson.new()
        return json_library(native.json_options())
    end
    for _, name in ipairs({
        'decode_invalid_numbers', 'decode_max_depth', 'encode_invalid_numbers', 'encode_keep_buffer', 'encode_max_depth',
        'encode_number_precision', 'encode_sparse_array',
    }) do
        cjson[name] = raising(function(...)
            return native.json_option(options, name, ...)
        end)
    end
    return cjson
end

libraries.cjson = json_library(nil)

libraries.cmsgpack = {
    _NAME = 'cmsgpack',
    pack = raising(native.msgpack_pack),
    unpack = raising_all(native.msgpack_unpack),
    unpack_limit = raising_all(native.msgpack_unpack_limit),
    unpack_one = raising_all(native.msgpack_unpack_one),
}

libraries.struct = {
    pack = raising(native.struct_pack),
    size = raising(native.struct_size),
    unpack = raising_list(native.struct_unpack),
}

local redis = {
    LOG_DEBUG = 0,
    LOG_VERBOSE = 1,
    LOG_NOTICE = 2,
    LOG_WARNING = 3,
    REPL_NONE = 0,
    REPL_AOF = 1,
    REPL_REPLICA = 2,
    REPL_SLAVE = 2,
    REPL_ALL = 3,
    REDIS_VERSION = native.version,
    REDIS_VERSION_NUM = native.version_number,
}
libraries.redis = redis

redis.call, redis.pcall = redis_call, redis_pcall

-- These functions raise error replies, which carry no source position.
local function fail(text)
    error({ err = 'ERR ' .. text }, 0)
end

local function text_of(...)
    if select('#', ...) ~= 1 or type((...)) ~= 'string' then
        fail('wrong number or type of arguments')
    end
    return (...)
end

function redis.error_reply(...)
    local text = text_of(...)
    if text:sub(1, 1) == '-' then
        return { err = text:sub(2) }
    end
    return { err = text:find(' ', 1, true) and text or 'ERR ' .. text }
end

function redis.status_reply(...)
    return { ok = text_of(...) }
end

local sha1hex = raising(native.sha1hex)

function redis.sha1hex(...)
    if select('#', ...) ~= 1 then
        fail('wrong number of arguments')
    end
    return sha1hex(tostring((...)))
end

function redis.log(level, ...)
    if type(level) ~= 'number' or select('#', ...) == 0 then
        fail('redis.log() requires two arguments or more.')
    end
    if level < 0 or level > 3 then
        fail('Invalid log level.')
    end
    local parts = { ... }
    for place = 1, #parts do
        parts[place] = tostring(parts[place])
    end
    native.log(level, table.concat(parts, ' '))
end

function redis.setresp(...)
    if select('#', ...) ~= 1 then
        fail('redis.setresp() requires one argument.')
    end
    if (...) ~= 2 and (...) ~= 3 then
        fail('RESP version must be 2 or 3.')
    end
    native.set_version((...))
end

-- In Redis, this function switches to replicating a script's effects. Mnemon always does that, so it is a no-op.
function redis.replicate_commands()
    return true
end

function redis.set_repl() end

function redis.breakpoint()
    return false
end

function redis.debug() end

for name, library in pairs(libraries) do
    base[name] = frozen(library)
end

setmetatable(base, {
    __index = function(_, name)
        error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
    end,
})

-- Converts a raised value to an error reply with its line number.
local function describe(raised)
    local text = type(raised) == 'table' and rawget(raised, 'err')
    if type(text) ~= 'string' then
        text = type(raised) == 'table' and 'ERR unknown error' or 'ERR ' .. tostring(raised)
    end
    return { err = text, line = native.line() }
end

return environment, base, describe
