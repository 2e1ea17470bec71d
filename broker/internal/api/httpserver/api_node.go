package httpserver

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
)

// nodeHandlers serves the facts about each broker.
type nodeHandlers struct {
	*local
	source       nodeSource
	peers        *peers
	metrics      *metrics.Registry
	release      string
	parameterAPI *parameterHandlers
}

type nodeSource interface {
	// Healthy returns nil while the broker works. It returns an error after a permanent failure, such
	// as a failed disk write, so that a supervisor restarts the broker.
	Healthy() error
	Node() apitypes.Node
	Totals([]apitypes.Queue) figures.Totals
	Log() apitypes.Log
}

func (s *nodeHandlers) nodes(w http.ResponseWriter, r *http.Request, _ []string) {
	node := s.source.Node()
	others := make(map[string]json.RawMessage)
	for _, a := range s.peers.ask(w, r, inquiry{path: "nodes/", named: true, to: s.peers.names()}) {
		if a.status == http.StatusOK {
			others[a.broker] = a.body
		}
	}
	writeList(w, r, s.brokers(), func(b *apitypes.Broker) string { return b.Name }, func(b *apitypes.Broker) any {
		switch {
		case b.Name == node.Name:
			return s.nodeView(&node)
		case others[b.Name] != nil:
			return others[b.Name]
		}
		return newPeerView(b)
	})
}

// nodesWithLogs describes each broker that answers, with its log.
func (s *Server) nodesWithLogs(ctx context.Context) []apitypes.Node {
	source := s.config.Source
	own := source.Node()
	own.Log = new(source.Log())
	nodes := []apitypes.Node{own}
	for _, a := range s.peers.others.askAll(ctx, source, question{Method: http.MethodGet}, inquiry{path: "nodes/", named: true, to: source.Others()}) {
		var node apitypes.Node
		if a.decode(&node) && node.Log != nil {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// SetAside returns the losses of all brokers that answer.
func (s *Server) SetAside(ctx context.Context) (losses []apitypes.SetAside) {
	for _, node := range s.nodesWithLogs(ctx) {
		losses = append(losses, node.Log.SetAside...)
	}
	return losses
}

// Spares returns for each broker that answers how much its log and its memory may grow until an alarm.
func (s *Server) Spares(ctx context.Context) map[string]figures.Spare {
	spares := make(map[string]figures.Spare)
	for _, node := range s.nodesWithLogs(ctx) {
		spare := figures.Spare{Disk: math.MaxInt64, Memory: math.MaxInt64}
		if free := cmp.Or(node.Log.FreeBytes, node.DiskFree); free > 0 { // Releases up to 0.7.0 have only DiskFree.
			spare.Disk = free - node.DiskFreeLimit
		}
		if node.MemoryLimit > 0 {
			spare.Memory = node.MemoryLimit - node.MemoryUsed
		}
		spares[node.Name] = spare
	}
	return spares
}

// node also finds a broker under rabbit@NAME, because Nagios's checks build that name from the host's.
func (s *nodeHandlers) node(w http.ResponseWriter, r *http.Request, args []string) {
	name := args[0]
	if !s.isMember(name) {
		name = strings.TrimPrefix(name, "rabbit@")
	}
	node := s.source.Node()
	if name == node.Name {
		writeObject(w, r, s.nodeView(&node))
		return
	}
	brokers := s.brokers()
	i := slices.IndexFunc(brokers, func(b apitypes.Broker) bool { return b.Name == name })
	if i < 0 {
		notFound(w)
		return
	}
	if !s.peers.forwardedTo(w, r, name) {
		writeObject(w, r, newPeerView(&brokers[i]))
	}
}

// loginAttempts lists a broker's logins by protocol.
func (s *nodeHandlers) loginAttempts(w http.ResponseWriter, r *http.Request, args []string) {
	var list []apitypes.LoginAttempts
	switch {
	case args[0] == s.self():
		list = s.authenticator.Checker().Attempts()
	case !checkFound(w, s.isMember(args[0])), s.peers.forwardedTo(w, r, args[0]):
		return
	}
	writeList(w, r, list, func(a *apitypes.LoginAttempts) string { return a.Protocol }, itself)
}

// loginSources lists nothing, because the broker doesn't count logins by their source.
func (s *nodeHandlers) loginSources(w http.ResponseWriter, r *http.Request, args []string) {
	if checkFound(w, s.isMember(args[0])) {
		emptyList(w, r, args)
	}
}

func (s *nodeHandlers) version(w http.ResponseWriter, _ *http.Request, _ []string) {
	writeJSON(w, apitypes.FollowedRabbitMQ)
}

func (s *nodeHandlers) clusterName(w http.ResponseWriter, _ *http.Request, _ []string) {
	writeJSON(w, object{"name": s.broker.Cluster().ClusterName})
}

func (s *nodeHandlers) putClusterName(w http.ResponseWriter, r *http.Request, _ []string) {
	var body struct{ Name *string }
	if !decode(w, r, &body) {
		return
	}
	if body.Name == nil || *body.Name == "" {
		badRequest(w, keyMissing("name"))
		return
	}
	s.change(w, r, "cluster name set over http", *body.Name, func(r *http.Request) (bool, error) {
		_, err := s.parameterAPI.keepParameter(r.Context(), parameters.Parameter{Name: clusterNameParameter, Value: string(marshal(*body.Name))})
		return false, err
	})
}

// resetStatistics clears the history of samples. It does not reset the counters, which are kept
// separately for each client.
func (s *nodeHandlers) resetStatistics(w http.ResponseWriter, _ *http.Request, args []string) {
	if !checkFound(w, len(args) == 0 || s.isMember(args[0])) {
		return
	}
	s.sampler.ClearHistory()
	w.WriteHeader(http.StatusNoContent)
}

// hashPassword hashes a password for use in a definitions file.
func (s *nodeHandlers) hashPassword(w http.ResponseWriter, _ *http.Request, args []string) {
	writeJSON(w, object{"ok": base64.StdEncoding.EncodeToString(metadata.HashPassword(args[0]))})
}

// nothingToDo accepts requests for work that MirrorMQ does automatically, such as returning
// leadership to the preferred brokers.
func (s *nodeHandlers) nothingToDo(w http.ResponseWriter, _ *http.Request, _ []string) {
	w.WriteHeader(http.StatusNoContent)
}

// partsOfMemory lists RabbitMQ's memory categories. Tools reject a response that lacks any of them.
const partsOfMemory = `connection_readers connection_writers connection_channels connection_other queue_procs
	quorum_queue_procs stream_queue_procs stream_queue_replica_reader_procs stream_queue_coordinator_procs plugins
	metadata_store other_proc metrics mgmt_db mnesia quorum_ets metadata_store_ets other_ets binary msg_index code atom
	allocated_unused reserved_unallocated`

// nodeMemory reports the broker's memory use, without a breakdown.
func (s *nodeHandlers) nodeMemory(w http.ResponseWriter, r *http.Request, args []string) {
	s.writeMemory(w, r, args[0], s.source.Node().MemoryUsed)
}

// nodeMemoryShares is like nodeMemory, but reports percentages of the total.
func (s *nodeHandlers) nodeMemoryShares(w http.ResponseWriter, r *http.Request, args []string) {
	s.writeMemory(w, r, args[0], 100)
}

func (s *nodeHandlers) writeMemory(w http.ResponseWriter, r *http.Request, broker string, used int64) {
	switch {
	case broker == s.self():
		memory := object{"strategy": "rss", "total": object{"erlang": used, "rss": used, "allocated": used}}
		for part := range strings.FieldsSeq(partsOfMemory) {
			memory[part] = 0
		}
		memory["other_system"] = used
		writeJSON(w, object{"memory": memory})
	case s.isMember(broker):
		if !s.peers.forwardedTo(w, r, broker) {
			writeJSON(w, object{"memory": "not_available"}) // RabbitMQ's response for a node that is down.
		}
	default:
		notFound(w)
	}
}
