// A key-value store on hashicorp/raft, with an HTTP API. Reads go through the log, like writes.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

type request struct {
	Op     string
	Key    string
	Value  string
	Expect *string
	Local  bool
}

type answer map[string]any

// table is the replicated state machine.
type table struct {
	sync.Mutex
	values map[string]string
}

func (t *table) run(r request) answer {
	t.Lock()
	defer t.Unlock()
	if r.Op == "list" {
		values := []string{}
		for key, value := range t.values {
			if strings.HasPrefix(key, r.Key) {
				values = append(values, value)
			}
		}
		return answer{"values": values}
	}
	old, exists := t.values[r.Key]
	matches := (r.Expect == nil && !exists) || (r.Expect != nil && exists && *r.Expect == old)
	if r.Op == "write" || (r.Op == "swap" && matches) {
		t.values[r.Key] = r.Value
		return answer{"written": true}
	}
	return answer{"written": false, "value": old}
}

func (t *table) Apply(entry *raft.Log) any {
	var r request
	check(json.Unmarshal(entry.Data, &r))
	return t.run(r)
}

func (t *table) Snapshot() (raft.FSMSnapshot, error) {
	t.Lock()
	defer t.Unlock()
	return snapshot(maps.Clone(t.values)), nil
}

func (t *table) Restore(source io.ReadCloser) error {
	defer source.Close()
	values := map[string]string{}
	if err := json.NewDecoder(source).Decode(&values); err != nil {
		return err
	}
	t.Lock()
	defer t.Unlock()
	t.values = values
	return nil
}

type snapshot map[string]string

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(s); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (s snapshot) Release() {}

var (
	id         = flag.String("id", "", "the name of this node")
	client     = flag.String("client", "", "the address for clients")
	peer       = flag.String("peer", "", "the address for other nodes")
	members    = flag.String("members", "", "NAME=ADDRESS of all nodes, with commas")
	data       = flag.String("data", "", "the data directory")
	entries    = flag.Uint64("snapshot-entries", 8192, "the entries between two snapshots, and those kept before one")
	fastPath   = flag.Bool("heartbeat-fast-path", true, "handle heartbeats outside the main thread, as the library does by default")
	hasVersion = flag.Bool("version", false, "print the version of the library")
)

func start(state *table, servers []raft.Server, own raft.ServerAddress) *raft.Raft {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(*id)
	config.LogLevel = "INFO"
	// Half of the defaults.
	config.HeartbeatTimeout, config.ElectionTimeout = 500*time.Millisecond, 500*time.Millisecond
	config.LeaderLeaseTimeout = 250 * time.Millisecond
	config.SnapshotThreshold, config.TrailingLogs = *entries, *entries
	config.SnapshotInterval = 500 * time.Millisecond

	check(os.MkdirAll(*data, 0o700))
	store, err := raftboltdb.NewBoltStore(filepath.Join(*data, "raft.db"))
	check(err)
	snapshots, err := raft.NewFileSnapshotStore(*data, 2, os.Stderr)
	check(err)
	advertised, err := net.ResolveTCPAddr("tcp", string(own))
	check(err)
	transport, err := raft.NewTCPTransport(*peer, advertised, 3, 10*time.Second, os.Stderr)
	check(err)
	err = raft.BootstrapCluster(config, store, store, snapshots, transport, raft.Configuration{Servers: servers})
	if !errors.Is(err, raft.ErrCantBootstrap) {
		check(err)
	}
	node, err := raft.NewRaft(config, state, store, store, snapshots, transport)
	check(err)
	if !*fastPath {
		transport.SetHeartbeatHandler(nil)
	}
	return node
}

func main() {
	flag.Parse()
	if *hasVersion {
		build, _ := debug.ReadBuildInfo()
		for _, module := range build.Deps {
			if module.Path == "github.com/hashicorp/raft" {
				fmt.Println(strings.TrimPrefix(module.Version, "v"))
			}
		}
		return
	}
	var servers []raft.Server
	addresses := map[string]raft.ServerAddress{}
	for _, member := range strings.Split(*members, ",") {
		name, address, _ := strings.Cut(member, "=")
		addresses[name] = raft.ServerAddress(address)
		servers = append(servers, raft.Server{ID: raft.ServerID(name), Address: addresses[name]})
	}
	state := &table{values: map[string]string{}}
	node := start(state, servers, addresses[*id])

	http.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		_, leader := node.LeaderWithID()
		reply(w, http.StatusOK, answer{
			"role": node.State().String(), "leader": leader, "term": node.CurrentTerm(),
			"committed": node.CommitIndex(), "applied": node.AppliedIndex(),
		})
	})
	// Only the leader acts on this. It answers at once, and the status shows the outcome.
	http.HandleFunc("POST /transfer/{to}", func(w http.ResponseWriter, r *http.Request) {
		if to := r.PathValue("to"); to != *id && node.State() == raft.Leader {
			go func() {
				err := node.LeadershipTransferToServer(raft.ServerID(to), addresses[to]).Error()
				log.Printf("the transfer to %s ended: %v", to, err)
			}()
		}
		reply(w, http.StatusOK, answer{})
	})
	http.HandleFunc("POST /{$}", func(w http.ResponseWriter, r *http.Request) {
		var parsed request
		body, err := io.ReadAll(r.Body)
		if err = errors.Join(err, json.Unmarshal(body, &parsed)); err != nil {
			reply(w, http.StatusBadRequest, answer{"error": err.Error()})
			return
		}
		if parsed.Local {
			reply(w, http.StatusOK, state.run(parsed))
			return
		}
		future := node.Apply(body, 5*time.Second)
		if err := future.Error(); err != nil {
			_, leader := node.LeaderWithID()
			reply(w, http.StatusServiceUnavailable, answer{"error": err.Error(), "leader": leader})
			return
		}
		reply(w, http.StatusOK, future.Response())
	})
	check(http.ListenAndServe(*client, nil))
}

func reply(w http.ResponseWriter, status int, body any) {
	w.WriteHeader(status)
	// An error means that the client has gone.
	_ = json.NewEncoder(w).Encode(body)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
