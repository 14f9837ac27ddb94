-- Replaces the standard library functions that a script could use to crash the process or to avoid being
-- stopped. Runs before `prelude.lua`.
--
-- Lua's C functions truncate numbers to 32 bits, and the hook that stops a script counts only Lua
-- instructions. The functions that are not replaced check their ranges, and scan or copy their arguments at
-- most once: `string.byte`, `char`, `len` and `sub`, `table.getn`, `select`, `tonumber`, `error`, `ipairs`
-- and the `math` functions.

local native = ...
local error, rawget, rawset, select, tonumber, type, unpack = error, rawget, rawset, select, tonumber, type, unpack
local byte, format, rep, sub, modf = string.byte, string.format, string.rep, string.sub, math.modf
local lower, reverse, upper = string.lower, string.reverse, string.upper
local concat, insert, maxn, remove, sort = table.concat, table.insert, table.maxn, table.remove, table.sort
local foreach, foreachi, create, wrap = table.foreach, table.foreachi, coroutine.create, coroutine.wrap
local is_stopped, next_match = native.is_stopped, native.next_match

local INT_MAX = 2 ^ 31 - 1
-- Maximum number of values that a C function can return.
local MOST_RESULTS = 8000
-- A function that handles more bytes or elements than this also checks whether the script must stop.
local SMALL = 256
-- Maximum number of elements that a C function may move. The memory limit does not bound this number, because
-- a sparse table with 31 elements can have a length of 2^30.
local MOST_MOVED = 2 ^ 16

-- Raises an error if the script must stop, and otherwise returns its argument.
local function poll(result)
    if is_stopped() then
        error('the script was stopped', 0)
    end
    return result
end

local function poll_if_long(text)
    return #text > SMALL and poll(text) or text
end

local function bad_argument(place, name, expected, value)
    error(format("bad argument #%d to '%s' (%s expected, got %s)", place, name, expected, type(value)), 4)
end

local function check(value, expected, place, name)
    if type(value) ~= expected then
        bad_argument(place, name, expected, value)
    end
end

local function to_text(value, place, name)
    local kind = type(value)
    return kind == 'string' and value or kind == 'number' and value .. '' or bad_argument(place, name, 'string', value)
end

-- Truncates a number to an integer. The result may still be infinite or NaN.
local function to_whole(value, place, name, default)
    if value == nil and default then
        return default
    end
    return (modf(tonumber(value) or bad_argument(place, name, 'number', value)))
end

local function is_int(number)
    return -INT_MAX < number and number < INT_MAX
end

-- The result count overflows in Lua's own `unpack` (CVE-2025-46817).
function _G.unpack(list, first, last)
    if first == nil and last == nil then
        return unpack(list)
    end
    check(list, 'table', 1, 'unpack')
    first, last = to_whole(first, 2, 'unpack', 1), to_whole(last, 3, 'unpack', #list)
    if not (is_int(first) and is_int(last) and last - first < MOST_RESULTS) then
        error('too many results to unpack', 2)
    end
    return unpack(list, first, last)
end

-- Each coroutine counts its instructions from zero, so a script that runs many short coroutines would never
-- trigger the instruction hook that stops it.
function coroutine.create(body)
    return poll(create(body))
end

function coroutine.wrap(body)
    return poll(wrap(body))
end

-- The read-only proxies of `prelude.lua`. `table.insert` and `rawset` are the only Lua functions that add to
-- a table without consulting its metatable.
local behind = {}
native.behind = behind

function table.insert(list, ...)
    if behind[list] then
        error('Attempt to modify a readonly table', 2)
    end
    if select('#', ...) ~= 2 then
        return insert(list, ...)
    end
    check(list, 'table', 1, 'insert')
    local position, value = ...
    position = to_whole(position, 2, 'insert')
    if not is_int(position) then
        error("bad argument #2 to 'insert' (position out of bounds)", 2)
    end
    local moved = #list - position
    if moved <= MOST_MOVED then
        return insert(moved > SMALL and poll(list) or list, position, value)
    end
    for index = #list, position, -1 do
        rawset(list, index + 1, rawget(list, index))
    end
    rawset(list, position, value)
end

function table.remove(list, position)
    if position == nil then
        return remove(list)
    end
    check(list, 'table', 1, 'remove')
    position = to_whole(position, 2, 'remove')
    local last = #list
    if not (1 <= position and position <= last) then
        return
    end
    if last - position <= MOST_MOVED then
        return remove(last - position > SMALL and poll(list) or list, position)
    end
    local removed = rawget(list, position)
    for index = position, last do
        rawset(list, index, rawget(list, index + 1))
    end
    return removed
end

function table.concat(...)
    return poll(concat(...))
end

function table.maxn(...)
    return poll(maxn(...))
end

-- Wraps a callback in a Lua function, so that the instruction hook can stop the script even if the callback
-- is a C function.
local function hooked(callback)
    if type(callback) ~= 'function' then
        return callback
    end
    return function(one, other)
        return (callback(one, other))
    end
end

local function ascending(one, other)
    return one < other
end

function table.sort(list, less)
    return sort(list, less == nil and ascending or hooked(less))
end

function table.foreach(list, visit)
    return foreach(list, hooked(visit))
end

function table.foreachi(list, visit)
    return foreachi(list, hooked(visit))
end

function string.format(...)
    return poll_if_long(format(...))
end

function string.lower(...)
    return poll_if_long(lower(...))
end

function string.reverse(...)
    return poll_if_long(reverse(...))
end

function string.upper(...)
    return poll_if_long(upper(...))
end

function string.rep(text, count)
    text, count = to_text(text, 1, 'rep'), to_whole(count, 2, 'rep')
    if text == '' or not (count > 0) then
        return ''
    end
    if #text * count > native.memory or not is_int(count) then
        error(native.out_of_memory(), 0)
    end
    return poll_if_long(rep(text, count))
end

-- Returns the results of a native search, or raises its error. The error level is 3 because this function is
-- reached by a tail call, which counts as a stack level.
local function results(ok, ...)
    if not ok then
        error((...), 3)
    end
    return ...
end

function string.find(text, pattern, first, plain)
    text, pattern = to_text(text, 1, 'find'), to_text(pattern, 2, 'find')
    return results(native.find(text, pattern, to_whole(first, 3, 'find', 1), not not plain))
end

function string.match(text, pattern, first)
    text, pattern = to_text(text, 1, 'match'), to_text(pattern, 2, 'match')
    return results(native.match(text, pattern, to_whole(first, 3, 'match', 1)))
end

function string.gmatch(text, pattern)
    text, pattern = to_text(text, 1, 'gmatch'), to_text(pattern, 2, 'gmatch')
    local from = 0
    local function advance(ok, first, last, ...)
        if not ok then
            error(first, 3)
        elseif first then
            from = last < first and first or last
            return ...
        end
    end
    return function()
        return advance(next_match(text, pattern, from, false))
    end
end

string.gfind = string.gmatch

-- Returns the first and last position of a `gsub` match, and the replacement that the table or function
-- `replacement` gives for it.
local function look_up(replacement, ok, first, last, ...)
    if not ok then
        error(first, 3)
    elseif first and type(replacement) == 'table' then
        return first, last, replacement[(...)]
    elseif first then
        return first, last, (replacement(...))
    end
end

function string.gsub(text, pattern, replacement, most)
    text, pattern = to_text(text, 1, 'gsub'), to_text(pattern, 2, 'gsub')
    most = to_whole(most, 4, 'gsub', #text + 1)
    local kind = type(replacement)
    if kind == 'string' or kind == 'number' then
        return results(native.replace(text, pattern, replacement, most))
    elseif kind ~= 'table' and kind ~= 'function' then
        error("bad argument #3 to 'gsub' (string/function/table expected)", 2)
    end
    if most > 1 and byte(pattern) == byte('^') then
        most = 1
    end
    local captures = kind == 'table' and 1 or nil
    local parts, from, copied, count = {}, 0, 0, 0
    while count < most do
        local first, last, value = look_up(replacement, next_match(text, pattern, from, true, captures))
        if not first then
            break
        end
        if value then
            if type(value) ~= 'string' and type(value) ~= 'number' then
                error('invalid replacement value (a ' .. type(value) .. ')', 2)
            end
            parts[#parts + 1] = sub(text, copied + 1, first - 1) .. value
            copied = last
        end
        from, count = last < first and first or last, count + 1
    end
    parts[#parts + 1] = sub(text, copied + 1)
    return poll_if_long(concat(parts)), count
end
