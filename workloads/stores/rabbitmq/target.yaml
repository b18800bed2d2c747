# RabbitMQ 4 with a quorum queue or a classic queue. Sources: the manual (https://www.rabbitmq.com/docs,
# quorum queues, clustering and configuration) and runs. Nodes ask epmd for the ports of the others;
# peers.erl answers with those of the proxies.
name: rabbitmq
about: RabbitMQ with a quorum queue or a classic queue; clients publish with confirms
set:
  queue: { default: quorum, values: [quorum, classic], about: "the type of the queue; a classic queue is on one node" }
  messages: { default: persistent, values: [persistent, transient], about: "whether publishers ask for messages that survive a restart" }
host: 127.0.0.1
services:
  epmd: { run: "epmd -address {client.host} -port {client.port}" }
before: ["sh {folder}/prepare.sh"]
run: sh {folder}/server.sh
env:
  HOME: "{folder}"
  ERL_EPMD_PORT: "{epmd.client.port}"
  PEERS: "{others.node}={others.dial}"
  RABBITMQ_NODENAME: "{node}@localhost"
  RABBITMQ_DIST_PORT: "{peer.port}"
  RABBITMQ_CONFIG_FILE: "{folder}/rabbitmq.conf"
  RABBITMQ_CONF_ENV_FILE: "{folder}/none"
  RABBITMQ_ENABLED_PLUGINS_FILE: "{folder}/plugins"
  RABBITMQ_MNESIA_BASE: "{data}"
  RABBITMQ_LOGS: "-"
  # Without a shell that would outlive a kill of the server.
  RUNNING_UNDER_SYSTEMD: "true"
  RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: >-
    -pa {folder} -epmd_module peers -start_epmd false -kernel inet_dist_use_interface {127,0,0,1} +S 2:2 +sbwt none
# A quorum queue has its replicas on the nodes that are in the cluster when it is declared.
after:
  - command: sh {folder}/joined.sh {all.folder}/stdout.log...
  - driver: prepare
# On two idle cores the cluster is up after 10 s. Each node computes for some seconds.
start-timeout: 150s
exits: [0]
on-disk: { log: "*/quorum/*.wal", data: "*/quorum/*.segment", metadata: "*/quorum/*.dets" }
version: >-
  sh -c 'cd "$(dirname "$(readlink -f "$(command -v rabbitmq-server)")")/..";
  ls -d plugins/rabbit-4* lib/*/plugins/rabbit-4* 2>/dev/null | sed "s/.*-//"'
install: "install it: scripts/install-targets.sh rabbitmq"

driver: splitbrain-rabbitmq --queue {queue} --messages {messages}
can: [atomic-list]

files:
  plugins: |
    [].
  rabbitmq.conf: |
    listeners.tcp.1 = {client}
    cluster_formation.peer_discovery_backend = classic_config
    cluster_formation.classic_config.nodes.{all.id} = {all.node}@localhost
    default_user = splitbrain
    default_pass = {cluster.password}
    net_ticktime = 3
    log.console.level = info
  # The program on PATH insists on being root. What it starts lies beside it, or below it in Debian's package.
  server.sh: |
    folder=$(dirname "$(readlink -f "$(command -v rabbitmq-server)")")
    set -- "$folder"/../lib/rabbitmq_server-*/sbin
    [ -d "$1" ] && folder=$1
    exec "$folder/rabbitmq-server"
  joined.sh: |
    for log; do
      grep -q 'Server startup complete' "$log" || { sleep 0.3; exit 1; }
    done
  prepare.sh: |
    set -e
    cd {folder}
    # The cookie allows running any command as the user of the server.
    (umask 377; echo {cluster.password} >.erlang.cookie)
    [ {node} = n1 ] || exec cp ../n1/peers.beam .
    erlc peers.erl
  peers.erl: |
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
    %% A command of an operator has no PEERS, and reaches the nodes themselves.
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
