-- wrk's script for put.py. Each request sells a basket, and each answer must be 200.
-- Arguments: a unique name for this run, the first and the last number for each of the three items, the kind of
-- basket, and the time after which its order expires, in ms. The kinds:
--   plain     an order and its items
--   hold      an id, a reason, the items, and an order whose expiry returns them
--   deleted   the same, but the expiry only deletes the order
--   items     an id, a reason and the items

local failures = dofile(debug.getinfo(1, "S").source:match("^@(.-)[^/]*$") .. "failures.lua")
local threads = {}
local prefix, ranges, kind, after_ms
local count = 0

function setup(thread)
  table.insert(threads, thread)
  thread:set("number", #threads)
end

function init(arguments)
  prefix = "order/" .. arguments[1] .. "-" .. number .. "-"
  ranges = {}
  for index = 1, 6 do
    ranges[index] = tonumber(arguments[index + 1])
  end
  kind, after_ms = arguments[8], arguments[9]
  wrong = 0
  wrk.headers["Content-Type"] = "application/json"
  math.randomseed(tonumber(arguments[1]) % 1e9 * 100 + number)
end

local function additions(items, addend)
  return string.format(
    '{"key":"item-%d","add":%d},{"key":"item-%d","add":%d},{"key":"item-%d","add":%d}',
    items[1], addend, items[2], addend, items[3], addend
  )
end

local function order(key, items)
  local start = '{"key":"' .. key .. '","if_absent":true,"value":'
  if kind == "plain" then
    return start .. '"sold"},'
  elseif kind == "deleted" then
    return start .. '"sold","expires":{"after_ms":' .. after_ms .. "}},"
  elseif kind == "hold" then
    local stored = '{"key":"' .. key .. '","value":"expired"},' .. additions(items, 1)
    return start .. '"held","expires":{"after_ms":' .. after_ms .. ',"writes":[' .. stored .. "]}},"
  end
  return ""
end

function request()
  count = count + 1
  local key = prefix .. count
  local items = {}
  for index = 1, 5, 2 do
    table.insert(items, math.random(ranges[index], ranges[index + 1]))
  end

  local names = kind == "plain" and "" or '"id":"' .. key .. '","reason":"sale",'
  return wrk.format("POST", nil, nil, "{" .. names .. '"writes":[' .. order(key, items) .. additions(items, -1) .. "]}")
end

function response(status)
  if status ~= 200 then
    wrong = wrong + 1
  end
end

function done(summary, latency)
  print(summary.requests, summary.duration / 1e6, latency:percentile(50) / 1000, failures(summary, threads))
end
