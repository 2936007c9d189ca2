-- Chooses the backend of each request from the table that control.sh publishes, so that backends change without a reload.
--
-- The table's version is a number in memory that all workers map. A request compares it with the one that its worker has loaded, so no
-- request uses an old table once the script has written the number. table.rs describes the table's lines.
local balancer = require "ngx.balancer"
local ffi = require "ffi"

local TABLE, VERSION = "/dev/shm/routes.table", "/dev/shm/routes.version"
-- An instance that fails this often is left out for this many seconds, as in the upstreams of upstream.rs.
local FAILS_MAX, FAIL_TIMEOUT = 3, 3
-- The seconds for which a worker collects requests before it adds them to a job's counter.
local COUNT_DELAY = 0.05
local NONE = {}

local function map_version()
    ffi.cdef [[
        int open(const char *path, int flags);
        int close(int fd);
        void *mmap(void *address, size_t length, int protection, int flags, int fd, long offset);
        int munmap(void *address, size_t length);
    ]]
    local O_RDONLY, PROT_READ, MAP_SHARED = 0, 1, 1
    local fd = ffi.C.open(VERSION, O_RDONLY)
    local memory = ffi.C.mmap(nil, 8, PROT_READ, MAP_SHARED, fd, 0)
    ffi.C.close(fd)
    assert(ffi.cast("long", memory) ~= -1, "cannot map " .. VERSION)
    -- Eight digits and spaces are always a finite double, which Lua compares without allocating.
    return ffi.gc(ffi.cast("double *", memory), function(own) ffi.C.munmap(own, 8) end)
end

local published, loaded = map_version(), nil
-- The line of each route, and the routes that this worker has parsed.
local lines, routes = {}, {}
-- The requests that have not been added to each counter file yet.
local uncounted = {}

-- A route whose line has not changed keeps its turn and its failures.
local function load_table()
    local version = published[0]
    local file = io.open(TABLE)
    if not file then return end
    local before = lines
    lines = {}
    for line in file:lines() do lines[line:match("^%S*")] = line end
    file:close()
    for name in pairs(routes) do
        if lines[name] ~= before[name] then routes[name] = nil end
    end
    loaded = version
end

local function optional(field)
    return field ~= "-" and field or nil
end

-- Returns the candidates for one kind of request: lists of members, of which a later one is used only if the earlier ones have failed.
local function candidates(members, ...)
    local all, taken = { count = 0 }, {}
    for _, fits in ipairs { ... } do
        local tier = {}
        for _, member in ipairs(members) do
            if not taken[member.address] and fits(member) then
                taken[member.address], all.count = true, all.count + 1
                tier[#tier + 1] = { member = member, credit = 0 }
            end
        end
        if tier[1] then all[#all + 1] = tier end
    end
    return all
end

local function is_active(member) return member.role == "direct" or member.role == "holder" end
local function is_backup(member) return member.role == "backup" end
local function is_instance(member) return member.role == "direct" or member.role == "former" end

-- `pinned_pages` and `pinned_assets` hold the candidates for each value of the route's cookie.
local function parse(line)
    local counter, cookie, rest = line:match("^%S+ (%S+) (%S+)(.*)")
    local members = {}
    local route = { counter = optional(counter), cookie = optional(cookie), at = {}, pinned_pages = {}, pinned_assets = {} }
    for address, weight, role, version, responses, errors in rest:gmatch(" ([^,]+),(%d+),(%a+),([^,]+),([^,]+),(%S+)") do
        local member = { address = address, weight = tonumber(weight), role = role, version = optional(version), fails = 0, retry_at = 0 }
        member.responses, member.errors = optional(responses), optional(errors)
        members[#members + 1], route.at[address] = member, member
        route.is_trial = route.is_trial or member.responses ~= nil
    end
    route.pages = candidates(members, is_active, is_backup)
    route.assets = candidates(members, is_active, is_instance, is_backup)
    for _, member in ipairs(members) do
        local version = member.version
        if version and not route.pinned_assets[version] then
            local function has_version(other) return other.version == version end
            local function serves_version(other) return has_version(other) and is_active(other) end
            route.pinned_assets[version] = candidates(members, has_version, is_instance, is_backup)
            route.pinned_pages[version] = route.is_trial and candidates(members, serves_version, is_active, is_backup) or nil
        end
    end
    return route
end

local function is_up(member)
    return member.fails < FAILS_MAX or ngx.now() >= member.retry_at
end

-- Nginx's smooth weighted round robin, among the members of the first tier that has one which is not excluded.
local function choose(tiers, excluded, accepts_down)
    for position = 1, #tiers do
        local tier, best, total = tiers[position], nil, 0
        for index = 1, #tier do
            local entry = tier[index]
            local member = entry.member
            if not excluded[member.address] and (accepts_down or is_up(member)) then
                entry.credit, total = entry.credit + member.weight, total + member.weight
                if not best or entry.credit > best.credit then best = entry end
            end
        end
        if best then
            best.credit = best.credit - total
            return best.member
        end
    end
end

local function record_failure(member)
    if not member or not is_instance(member) then return end
    if member.fails < FAILS_MAX and ngx.now() > member.retry_at then member.fails = 0 end
    member.fails, member.retry_at, member.is_probed = member.fails + 1, ngx.now() + FAIL_TIMEOUT, false
end

-- A member that was down gets one request. It is up again if no failure has been recorded by its next turn.
local function record_probe(member)
    if ngx.now() < member.retry_at then return end
    if member.is_probed then member.fails = 0 end
    member.is_probed, member.retry_at = not member.is_probed, ngx.now() + FAIL_TIMEOUT
end

-- Returns the member for another try, and whether one more is left. After a 404 for an asset, only another version can help. Nginx has
-- already discarded that response, so if there is none, any member repeats it.
local function choose_again(route, tiers, failure)
    local excluded, last = {}, nil
    for address in ngx.var.upstream_addr:gmatch("[^%s,]+") do excluded[address], last = true, route.at[address] end
    if failure == "failed" then
        record_failure(last)
    elseif last then
        for address, other in pairs(route.at) do
            if other.version == last.version or not is_instance(other) then excluded[address] = true end
        end
    end
    local member = choose(tiers, excluded)
    if not member then
        return failure == "failed" and choose(tiers, excluded, true) or choose(route.pages, NONE) or choose(route.pages, NONE, true)
    end
    for _, tier in ipairs(tiers) do
        for _, entry in ipairs(tier) do
            if entry.member ~= member and not excluded[entry.member.address] then return member, true end
        end
    end
    return member
end

local function write_counter(_, path)
    local file, requests = io.open(path, "a"), uncounted[path]
    uncounted[path] = nil
    if file then
        file:write(("\n"):rep(requests))
        file:close()
    end
end

local function count(path)
    local requests = uncounted[path]
    if requests or ngx.timer.at(COUNT_DELAY, write_counter, path) then uncounted[path] = (requests or 0) + 1 end
end

-- Returns a request's candidates during a deployment. versions.rs has the same rules for Nginx without Lua.
local function pinned_candidates(route)
    local version = ngx.var["cookie_" .. route.cookie]
    if ngx.var.is_asset == "1" then return route.pinned_assets[version] or route.assets end
    return route.pinned_pages[version] or route.pages
end

local function record_version(route, member)
    local var = ngx.var
    var.trial_responses, var.trial_errors = member.responses or "", member.errors or ""
    local is_page = var.is_asset ~= "1" and (route.is_trial or (var.http_accept or ""):find("text/html", 1, true))
    local is_new = is_page and member.version and member.version ~= var["cookie_" .. route.cookie]
    var.version_cookie = is_new and route.cookie .. "=" .. member.version .. "; Path=/; HttpOnly; SameSite=Lax" or ""
end

-- Returns the value of the cookie that ties a visitor to a member. It is the same on every server, and does not depend on other members.
local function sticky_id(member)
    member.sticky_id = member.sticky_id or ngx.md5(member.address)
    return member.sticky_id
end

-- Returns the member that a visitor's cookie names, if it is up and among the preferred candidates.
local function sticky_member(tiers)
    local id = ngx.var.sticky_id
    for _, entry in ipairs(tiers[1] or NONE) do
        if sticky_id(entry.member) == id and is_up(entry.member) then return entry.member end
    end
end

local function record_sticky(member)
    local is_new = member.role == "direct" and sticky_id(member) ~= ngx.var.sticky_id
    ngx.var.sticky_new = is_new and sticky_id(member) or ""
end

-- Sets the backend for one try of a request. Without a backend, Nginx raises the error 500, which the route turns into 503.
local function pick(name, is_sticky)
    if published[0] ~= loaded then load_table() end
    local route = routes[name]
    if not route then
        route = parse(lines[name] or name .. " - -")
        routes[name] = route
    end
    local tiers, failure = route.cookie and pinned_candidates(route) or route.pages, balancer.get_last_failure()
    local member, has_more
    if failure then
        member, has_more = choose_again(route, tiers, failure)
    else
        member = is_sticky and sticky_member(tiers) or choose(tiers, NONE) or choose(tiers, NONE, true)
        has_more = tiers.count > 1
        if member and route.counter then count(route.counter) end
    end
    if not member then
        ngx.var.no_backend = "1"
        return ngx.exit(ngx.ERROR)
    end
    if member.fails >= FAILS_MAX then record_probe(member) end
    if route.cookie then record_version(route, member) end
    if is_sticky then record_sticky(member) end
    if has_more then balancer.set_more_tries(1) end
    assert(balancer.set_current_peer(member.address))
end

return { pick = pick }
