-- Formats the results of a call as text, so that two interpreters can be compared.

local function show(...)
    local shown = ''
    for place = 1, select('#', ...) do
        local value = select(place, ...)
        shown = shown .. type(value) .. ' ' .. tostring(value) .. ', '
    end
    return shown
end

local function show_results(call, ...)
    return show(call(...))
end

local function try(...)
    local ok, text = pcall(show_results, ...)
    return (ok and text or 'error ' .. text:gsub('^[%w_]+:%d+: ', '')) .. '; '
end
