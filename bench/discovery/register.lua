-- Registers s0 to s9999 over and over, each time with another port, so that each request changes something that must be written.
-- API=catalog: by the catalog API, as c0 to c9999 on 100 nodes, instead of the agent API.
local number = -1
-- Each run has ports of its own: to register what the run before did would change nothing.
local first_port = os.time() * 20
local catalog = os.getenv("API") == "catalog"

function request()
    number = number + 1
    local port = (first_port + math.floor(number / 10000)) % 60000 + 1
    local id = number % 10000
    local address = string.format("10.77.%d.%d", math.floor(id / 250), id % 250 + 1)
    if catalog then
        local service = string.format('{"ID":"c%d","Service":"c%d","Address":"%s","Port":%d}', id, id, address, port)
        local entry = string.format('{"Node":"n%d","Address":"10.76.0.%d","Service":%s}', id % 100, id % 100 + 1, service)
        return wrk.format("PUT", "/v1/catalog/register", nil, entry)
    end
    local body = string.format('{"ID":"s%d","Name":"s%d","Address":"%s","Port":%d}', id, id, address, port)
    return wrk.format("PUT", "/v1/agent/service/register", nil, body)
end
