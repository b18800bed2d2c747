%% Replaces the epmd client, so that a node connects to its peers through the proxies in PEERS.
-module(peers).
-compile([export_all, nowarn_export_all]).
start_link() -> erl_epmd:start_link().
register_node(Name, Port) -> erl_epmd:register_node(Name, Port).
register_node(Name, Port, Driver) -> erl_epmd:register_node(Name, Port, Driver).
names() -> erl_epmd:names().
names(Host) -> erl_epmd:names(Host).
listen_port_please(Name, Host) -> erl_epmd:listen_port_please(Name, Host).
port_please(Name, Host) -> erl_epmd:port_please(Name, Host).
port_please(Name, Host, Timeout) -> erl_epmd:port_please(Name, Host, Timeout).
%% Command line tools have no PEERS, and connect to the nodes directly.
address_please(Name, Host, Family) ->
    Peers = [string:split(Peer, "=") || Peer <- string:lexemes(os:getenv("PEERS", ""), ",")],
    case [Address || [Peer, Address] <- Peers, Peer =:= Name] of
        [] -> erl_epmd:address_please(Name, Host, Family);
        [Address] ->
            [Ip, Port] = string:split(Address, ":"),
            {ok, Parsed} = inet:parse_address(Ip),
            case erl_epmd:port_please(Name, Host) of
                {port, _, Version} -> {ok, Parsed, list_to_integer(Port), Version};
                _ -> {error, nxdomain}
            end
    end.
