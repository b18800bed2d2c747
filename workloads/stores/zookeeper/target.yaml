# ZooKeeper 3.8, with ticks of half a second. Sources: the administrator's guide
# (https://zookeeper.apache.org/doc/r3.8.0/zookeeperAdmin.html) and runs. A server tells the others the
# address at which it listens, so each has a network of its own.
name: zookeeper
about: ZooKeeper, replicated by its protocol Zab
set:
  reads: { default: plain, values: [sync, plain], about: "whether clients send `sync` before each read" }
  options: { about: "more options for Java, such as `-Dzookeeper.forceSync=no`" }
run: >-
  sh -c "mkdir -p {data} && echo {id} >{data}/myid && exec java -Xmx128m -XX:+UseSerialGC
  -Djava.net.preferIPv4Stack=true {options}...
  -Dorg.slf4j.simpleLogger.showDateTime=true -cp /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar
  org.apache.zookeeper.server.quorum.QuorumPeerMain {folder}/zoo.cfg"
# A server has a second port, for elections. A process that sleeps has the address for it.
sidecars: { election: sleep infinity }
before: ["cc -shared -fPIC -O2 -o {folder}/proxied.so {folder}/proxied.c -ldl"]
env: { LD_PRELOAD: "{folder}/proxied.so" }
links: namespaces
exits: [143]
on-disk: { log: "version-2/log.*", snapshot: "version-2/snapshot.*", metadata: "version-2/*Epoch" }
version: >-
  java -cp /usr/share/java/zookeeper.jar org.apache.zookeeper.version.VersionInfoMain
console: /usr/share/zookeeper/bin/zkCli.sh -server {client}
install: "install it: scripts/install-targets.sh zookeeper"

files:
  zoo.cfg: |
    tickTime=500
    initLimit=10
    syncLimit=5
    dataDir={data}
    clientPort={client.port}
    clientPortAddress={client.host}
    maxClientCnxns=0
    admin.enableServer=false
    4lw.commands.whitelist=srvr
    server.{all.id}={all.peer}:{all.election.peer.port}
  proxied.c: |
    #define _GNU_SOURCE
    #include <dlfcn.h>
    #include <errno.h>
    #include <poll.h>
    #include <sys/socket.h>

    /* A proxy accepts, and hangs up if nobody listens behind it. A server that elects a leader must see
     * that as a refusal: it tries again then, and otherwise begins another election. */
    int connect(int socket, const struct sockaddr *address, socklen_t length) {
        int (*next)(int, const struct sockaddr *, socklen_t) = dlsym(RTLD_NEXT, "connect");
        int result = next(socket, address, length), error = errno;
        struct pollfd end = {.fd = socket};
        if (address->sa_family == AF_INET && (result == 0 || error == EINPROGRESS) && poll(&end, 1, 100) == 1) {
            result = -1;
            error = ECONNREFUSED;
        }
        errno = error;
        return result;
    }

status: { driver: status }
role: /role
epoch: /epoch
applied: /last
committed: /last

driver: splitbrain-zookeeper --reads {reads}
can: [compare-and-set, local-read]
