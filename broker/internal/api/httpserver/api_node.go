package httpserver

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func (s *Server) overview(w http.ResponseWriter, r *http.Request, _ []string) {
	source, viewer := s.config.Source, viewerOf(r)
	node, totals := source.Node(), s.totals()
	whole := s.sampler.Broker(windowsOf(r))
	queues := apitypes.QueueTotals{
		MessagesDetails: whole.Messages(), ReadyDetails: whole.Ready(), UnackedDetails: whole.Unacked(), DelayedDetails: whole.Delayed(),
	}
	if !viewer.has(monitoring) {
		queues = s.narrow(&totals, viewer)
	}
	queues.Messages, queues.Ready = totals.MessagesReady+totals.MessagesUnacked+totals.MessagesDelayed, totals.MessagesReady
	queues.Unacked, queues.Delayed, queues.Bytes = totals.MessagesUnacked, totals.MessagesDelayed, totals.MessagesBytes
	cluster := source.Cluster()
	v := apitypes.Overview{
		ManagementVersion: apitypes.FollowedRabbitMQ, RabbitMQVersion: apitypes.FollowedRabbitMQ,
		Runtime: runtime.Version(), RuntimeInFull: runtime.Version(),
		ProductName: "MirrorMQ", ProductVersion: s.config.Version,
		ClusterName: cluster.ClusterName, RatesMode: "basic",
		DefaultQueueType: cmp.Or(s.config.DefaultQueueType, "classic"), TakesOperatorPolicies: true,
		MessageStats: *whole.Stats(&totals.Counters), ChurnRates: s.sampler.ChurnRates(&totals), QueueTotals: queues,
		ObjectTotals: apitypes.ObjectTotals{
			Channels: totals.Channels, Connections: totals.Connections, Consumers: totals.Consumers,
			Exchanges: totals.Exchanges, Queues: totals.Queues,
		},
	}
	for _, kind := range topology.ExchangeKinds(cluster.FormatLevel) {
		v.ExchangeTypes = append(v.ExchangeTypes, apitypes.ExchangeType{Name: kind, Enabled: true})
	}
	if viewer.has(monitoring) {
		listeners := append([]apitypes.Listener{}, node.Listeners...) // Copy the list, because addOthers appends to it.
		v.Node, v.Listeners = node.Name, &listeners
	}
	s.addOthers(w, r, &v)
	if v.Listeners != nil {
		contexts := apitypes.ContextsOf(*v.Listeners)
		v.Contexts = &contexts
	}
	writeObject(w, r, v)
}

// totals returns the current totals. If there are many queues, the sums over all queues are not
// recomputed, but taken from the last periodic sample.
func (s *Server) totals() figures.Totals {
	source := s.config.Source
	if len(source.QueueNames()) < manyQueues {
		return source.Totals(source.Queues())
	}
	totals := source.Totals(nil)
	sampling.SetQueueSums(&totals, s.sampler.Totals())
	return totals
}

// addOthers adds the other brokers' numbers to this broker's overview.
func (s *Server) addOthers(w http.ResponseWriter, r *http.Request, v *apitypes.Overview) {
	v.Brokers = []string{s.self()}
	if ownOnly(r) {
		return
	}
	path, asked := "overview?"+windowsQuery(r), time.Now()
	for _, a := range s.askOthers(w, r, path) {
		var other apitypes.Overview
		if !a.decode(&other) {
			v.ForgetRates() // That broker is up but gave no usable reply. Its clients may be busy, so the rates are unknown.
			continue
		}
		s.sampler.Peers().Take(sampling.WholeBroker, a.broker, asked, other.Totals())
		v.MessageStats.Add(&other.MessageStats)
		v.ChurnRates.Add(&other.ChurnRates)
		v.Brokers = append(v.Brokers, a.broker)
		v.ObjectTotals.Connections += other.ObjectTotals.Connections
		v.ObjectTotals.Channels += other.ObjectTotals.Channels
		if viewerOf(r).has(monitoring) { // For users without the monitoring right, s.narrow has already counted the consumers of all brokers.
			v.ObjectTotals.Consumers += other.ObjectTotals.Consumers
		}
		if v.Listeners != nil && other.Listeners != nil {
			*v.Listeners = append(*v.Listeners, *other.Listeners...)
		}
	}
	s.sampler.Peers().AddTo(sampling.WholeBroker, v.Totals())
}

// narrow recounts the totals, and includes only the objects that the requesting user may see. It
// returns the rates at which the lengths of the visible queues change. As in RabbitMQ, the message
// counters still cover all vhosts.
func (s *Server) narrow(totals *figures.Totals, viewer *viewer) (rates apitypes.QueueTotals) {
	source, mayAccess := s.config.Source, viewer.cachedMayAccess()
	sampling.SetQueueSums(totals, figures.Totals{})
	totals.Consumers = 0
	for _, q := range source.Queues() {
		if mayAccess(q.Vhost) {
			totals.Queues++
			totals.Consumers += q.Consumers
			totals.MessagesReady += q.Backlog()
			totals.MessagesUnacked += q.Unacked
			totals.MessagesDelayed += q.Delayed
			totals.MessagesBytes += q.Bytes
			v := s.queueView(&q, sampling.Windows{})
			rates.MessagesDetails.Rate += v.MessagesDetails.Rate
			rates.ReadyDetails.Rate += v.ReadyDetails.Rate
			rates.UnackedDetails.Rate += v.UnackedDetails.Rate
			rates.DelayedDetails.Rate += v.DelayedDetails.Rate
		}
	}
	totals.Exchanges = len(s.sortedExchanges(func(e *apitypes.Exchange) bool { return mayAccess(e.Vhost) }))
	totals.Connections = len(s.sortedConnections(func(c *apitypes.Connection) bool { return viewer.owns(c.User) }))
	totals.Channels = len(s.sortedChannels(func(c *apitypes.Channel) bool { return viewer.owns(c.User) }))
	return rates
}

func (s *Server) nodes(w http.ResponseWriter, r *http.Request, _ []string) {
	node := s.config.Source.Node()
	others := make(map[string]json.RawMessage)
	for _, a := range s.ask(w, r, inquiry{path: "nodes/", named: true, to: s.config.Source.Others()}) {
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

func (s *Server) node(w http.ResponseWriter, r *http.Request, args []string) {
	node := s.config.Source.Node()
	if args[0] == node.Name {
		writeObject(w, r, s.nodeView(&node))
		return
	}
	brokers := s.brokers()
	i := slices.IndexFunc(brokers, func(b apitypes.Broker) bool { return b.Name == args[0] })
	if i < 0 {
		notFound(w)
		return
	}
	if !s.forwardedTo(w, r, args[0]) {
		writeObject(w, r, newPeerView(&brokers[i]))
	}
}

// forwardedTo forwards the request to a broker, and reports whether it relayed a response.
func (s *Server) forwardedTo(w http.ResponseWriter, r *http.Request, broker string) bool {
	path := pathOf(r) + "?" + r.URL.RawQuery
	for _, a := range s.ask(w, r, inquiry{path: path, to: []string{broker}}) {
		if a.status != 0 {
			writeRaw(w, a.status, a.body)
			return true
		}
	}
	return false
}

// loginAttempts lists a broker's logins by protocol.
func (s *Server) loginAttempts(w http.ResponseWriter, r *http.Request, args []string) {
	var list []apitypes.LoginAttempts
	switch {
	case args[0] == s.self():
		list = s.config.Authenticator.Checker().Attempts()
	case !checkFound(w, s.isMember(args[0])), s.forwardedTo(w, r, args[0]):
		return
	}
	writeList(w, r, list, func(a *apitypes.LoginAttempts) string { return a.Protocol }, itself)
}

func (s *Server) isMember(broker string) bool {
	return slices.ContainsFunc(s.brokers(), func(b apitypes.Broker) bool { return b.Name == broker })
}

// brokers returns all members, including this broker, sorted by name.
func (s *Server) brokers() []apitypes.Broker {
	list := s.config.Source.Cluster().Brokers
	base.Sort(list, func(a, b apitypes.Broker) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// groups returns the broker's groups, sorted by id.
func (s *Server) groups() []apitypes.ClusterGroup {
	list := s.config.Source.Groups()
	base.Sort(list, func(a, b apitypes.ClusterGroup) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

func (s *Server) version(w http.ResponseWriter, _ *http.Request, _ []string) {
	writeJSON(w, apitypes.FollowedRabbitMQ)
}

func (s *Server) clusterName(w http.ResponseWriter, _ *http.Request, _ []string) {
	writeJSON(w, object{"name": s.config.Source.Cluster().ClusterName})
}

func (s *Server) putClusterName(w http.ResponseWriter, r *http.Request, _ []string) {
	var body struct{ Name *string }
	if !decode(w, r, &body) {
		return
	}
	if body.Name == nil || *body.Name == "" {
		badRequest(w, keyMissing("name"))
		return
	}
	s.change(w, r, "cluster name set over http", *body.Name, func(r *http.Request) (bool, error) {
		_, err := s.keepParameter(r.Context(), topology.Parameter{Name: clusterNameParameter, Value: string(marshal(*body.Name))})
		return false, err
	})
}

// resetStatistics clears the history of samples. It does not reset the counters, which are kept
// separately for each client.
func (s *Server) resetStatistics(w http.ResponseWriter, _ *http.Request, _ []string) {
	s.sampler.ClearHistory()
	w.WriteHeader(http.StatusNoContent)
}

// hashPassword hashes a password for use in a definitions file.
func (s *Server) hashPassword(w http.ResponseWriter, _ *http.Request, args []string) {
	writeJSON(w, object{"ok": base64.StdEncoding.EncodeToString(metadata.HashPassword(args[0]))})
}

// nothingToDo accepts requests for work that MirrorMQ does automatically, such as returning
// leadership to the preferred brokers.
func (s *Server) nothingToDo(w http.ResponseWriter, _ *http.Request, _ []string) {
	w.WriteHeader(http.StatusNoContent)
}

// partsOfMemory lists RabbitMQ's memory categories. Tools reject a response that lacks any of them.
const partsOfMemory = `connection_readers connection_writers connection_channels connection_other queue_procs
	quorum_queue_procs stream_queue_procs stream_queue_replica_reader_procs stream_queue_coordinator_procs plugins
	metadata_store other_proc metrics mgmt_db mnesia quorum_ets metadata_store_ets other_ets binary msg_index code atom
	allocated_unused reserved_unallocated`

// nodeMemory reports the broker's memory use, without a breakdown.
func (s *Server) nodeMemory(w http.ResponseWriter, r *http.Request, args []string) {
	s.writeMemory(w, r, args[0], s.config.Source.Node().MemoryUsed)
}

// nodeMemoryShares is like nodeMemory, but reports percentages of the total.
func (s *Server) nodeMemoryShares(w http.ResponseWriter, r *http.Request, args []string) {
	s.writeMemory(w, r, args[0], 100)
}

func (s *Server) writeMemory(w http.ResponseWriter, r *http.Request, broker string, used int64) {
	switch {
	case broker == s.self():
		memory := object{"strategy": "rss", "total": object{"erlang": used, "rss": used, "allocated": used}}
		for part := range strings.FieldsSeq(partsOfMemory) {
			memory[part] = 0
		}
		memory["other_system"] = used
		writeJSON(w, object{"memory": memory})
	case s.isMember(broker):
		if !s.forwardedTo(w, r, broker) {
			writeJSON(w, object{"memory": "not_available"}) // RabbitMQ's response for a node that is down.
		}
	default:
		notFound(w)
	}
}
