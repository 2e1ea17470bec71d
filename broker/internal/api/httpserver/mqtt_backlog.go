package httpserver

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// connectedPath is the route by which brokers ask each other about their MQTT connections.
	connectedPath = "mqtt/connected"
	// backlogStep bounds the queues or connections in one question. So no group's loop is held up for long, and
	// the question fits maxRequest.
	backlogStep = 2000
)

// connectedQuestion is the body of a request for connectedPath.
type connectedQuestion struct {
	Holders []uint64 `json:"holders"`
	Details bool     `json:"details"`
}

// mqttConnected answers only other brokers, because those apply the viewer's rights.
func (s *mqttHandlers) mqttConnected(w http.ResponseWriter, r *http.Request, _ []string, mqtt MQTTSessions) {
	var q connectedQuestion
	if checkFound(w, r.Context().Value(askedKey{}) != nil) && decode(w, r, &q) {
		writeJSON(w, mqtt.MQTTConnected(q.Holders, q.Details))
	}
}

// countBacklogs adds what the sessions' queues and connections know. It names silent brokers in missingHeader.
func (s *mqttHandlers) countBacklogs(w http.ResponseWriter, r *http.Request, mqtt MQTTSessions, list []*listedSession, details bool) {
	owners := map[apitypes.QueueName]*listedSession{}
	byBroker := map[string][]*listedSession{}
	for _, v := range list {
		for _, name := range s.ownQueues(v.vhost, v.Session) {
			owners[apitypes.QueueName{Vhost: v.vhost, Name: name}] = v
		}
		if v.Left == 0 {
			byBroker[v.Broker] = append(byBroker[v.Broker], v)
		}
	}
	s.visitLengths(slices.Collect(maps.Keys(owners)), func(name apitypes.QueueName, messages uint64, isStale bool) {
		v := owners[name]
		v.messages += messages
		v.incomplete = v.incomplete || isStale
	})
	var missing []string
	for _, broker := range slices.Sorted(maps.Keys(byBroker)) {
		for part := range slices.Chunk(byBroker[broker], backlogStep) {
			answered := s.addConnected(w, r, mqtt, part, details)
			if !answered {
				missing = append(missing, broker)
			}
		}
	}
	if missing != nil {
		w.Header().Set(missingHeader, strings.Join(slices.Compact(missing), ", "))
	}
}

// addConnected asks for the connections of some sessions. REQUIRES: they all have the same broker.
func (s *mqttHandlers) addConnected(w http.ResponseWriter, r *http.Request, mqtt MQTTSessions, list []*listedSession, details bool) (answered bool) {
	q := connectedQuestion{Details: details}
	for _, v := range list {
		q.Holders = append(q.Holders, v.ID)
	}
	var found map[uint64]apitypes.MQTTConnected
	if broker := list[0].Broker; broker == s.self() {
		found = mqtt.MQTTConnected(q.Holders, details)
		answered = true
	} else if slices.Contains(s.peers.names(), broker) {
		replies := s.peers.ask(w, r, inquiry{path: connectedPath, to: []string{broker}, body: marshal(q)})
		answered = len(replies) == 1 && replies[0].decode(&found)
	}
	for _, v := range list {
		v.incomplete = v.incomplete || !answered
		if c, has := found[v.ID]; has {
			v.connected = &c
			v.messages += c.Messages
		}
	}
	return answered
}

// ownQueues returns the names of those of a session's own queues that exist.
func (s *mqttHandlers) ownQueues(vhost string, session *mqttstate.Session) (found []string) {
	s.topology.View(func(state *topology.State) {
		if names, ok := state.MQTT().SessionQueues(vhost, session.Client); ok {
			for _, q := range state.MQTT().QueuesNamed(vhost, names) {
				found = append(found, q.Name)
			}
		}
	})
	return found
}

// visitLengths reports the number of messages in each queue. Each step may wait for a silent leader, so after
// filterTime it reports the remaining queues as stale.
func (s *mqttHandlers) visitLengths(names []apitypes.QueueName, visit func(name apitypes.QueueName, messages uint64, isStale bool)) {
	began := time.Now()
	for part := range slices.Chunk(names, backlogStep) {
		if time.Since(began) > filterTime {
			for _, name := range part {
				visit(name, 0, true)
			}
			continue
		}
		queues := s.source.Describe(part)
		for i := range queues {
			q := &queues[i]
			visit(q.Key(), q.Ready+q.Unacked+q.Delayed, q.Stale)
		}
	}
}

// queueLengths returns the numbers of messages in some queues of a vhost.
func (s *mqttHandlers) queueLengths(vhost string, names []string) (lengths map[string]uint64, incomplete bool) {
	lengths = map[string]uint64{}
	inVhost := views(names, func(name *string) apitypes.QueueName { return apitypes.QueueName{Vhost: vhost, Name: *name} })
	s.visitLengths(inVhost, func(q apitypes.QueueName, messages uint64, isStale bool) {
		lengths[q.Name] = messages
		incomplete = incomplete || isStale
	})
	return lengths, incomplete
}
