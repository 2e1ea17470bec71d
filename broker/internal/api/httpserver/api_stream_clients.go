package httpserver

import (
	"cmp"
	"net/http"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// streamClientHandlers serves the connections, publishers and readers of streams.
type streamClientHandlers struct {
	*local
	source     streamClientSource
	peers      *peers
	clientAPI  *clientHandlers
	declareAPI *declareHandlers
}

type streamClientSource interface {
	StreamPublishers() []apitypes.StreamPublisher
	// StreamReplica describes this broker's replica of a stream. It returns false if there is none.
	StreamReplica(apitypes.QueueName) (apitypes.StreamReplica, bool)
	StreamReaders(of apitypes.QueueName) []apitypes.StreamReader
	AddLagAges([]apitypes.StreamReader)
}

// streamClientRoutes returns the lists of RabbitMQ's plugin rabbitmq_stream_management, and our own lists of
// readers and replicas.
func (s *streamClientHandlers) streamClientRoutes() []route {
	return []route{
		{"stream/connections", managing, onGet(s.streamConnections)},
		{"stream/connections/*", managing, onGet(s.streamConnections)},
		{"stream/connections/*/*", managing, map[string]handler{
			http.MethodGet:    s.ofStreamConnection(s.clientAPI.connection),
			http.MethodDelete: s.ofStreamConnection(s.clientAPI.closeConnection),
		}},
		{"stream/connections/*/*/consumers", managing, onGet(s.ofStreamConnection(s.connectionSubscriptions))},
		{"stream/connections/*/*/publishers", managing, onGet(s.ofStreamConnection(s.connectionPublishers))},
		{"stream/consumers", managing, onGet(s.streamConsumers)},
		{"stream/consumers/*", managing, onGet(s.streamConsumers)},
		{"stream/publishers", managing, onGet(s.streamPublishers)},
		{"stream/publishers/*", managing, onGet(s.streamPublishers)},
		{"stream/publishers/*/*", managing, onGet(s.streamPublishers)},
		{"stream-readers", managing, onGet(s.streamReaders)},
		{"stream-readers/*", managing, onGet(s.streamReaders)},
		{"stream-readers/*/*", managing, onGet(s.streamReaders)},
		{"stream-copies/*/*", managing, onGet(s.streamReplicas)},
	}
}

// selectedStreams reads a path that may name a vhost, and then a stream. If the viewer can't see what the path
// names, it writes the response and returns false.
func (s *streamClientHandlers) selectedStreams(w http.ResponseWriter, r *http.Request, args []string) (of apitypes.QueueName, ok bool) {
	switch {
	case !s.checkPath(w, r, args):
		return of, false
	case len(args) == 0:
		return of, true
	case len(args) == 1:
		return apitypes.QueueName{Vhost: args[0]}, true
	}
	q := read(s.topology, func(state *topology.State) *topology.Queue { return state.Queue(args[0], args[1]) })
	return apitypes.QueueName{Vhost: args[0], Name: args[1]}, checkFound(w, q != nil && q.IsStream())
}

func (s *streamClientHandlers) streamConnections(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkPath(w, r, args) {
		return
	}
	list := s.clientAPI.sortedConnections(func(c *apitypes.Connection) bool {
		return c.Protocol == apitypes.StreamProtocol && inPath(args, c.Vhost) && viewerOf(r).owns(c.User)
	})
	writeAll(s.peers, w, r, list, connectionName, s.clientAPI.connectionView, "name")
}

// ofStreamConnection serves a path with a vhost and a connection. It runs h at the connection's broker, with
// only the connection's name as its argument.
func (s *streamClientHandlers) ofStreamConnection(h handler) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		c, ok := s.clientAPI.shownConnection(w, r, args[1], monitoring)
		if ok && checkFound(w, c.Vhost == args[0] && c.Protocol == apitypes.StreamProtocol) {
			h(w, r, args[1:])
		}
	}
}

func consumedStream(c *apitypes.StreamConsumer) string   { return c.Queue.Name }
func publishedStream(p *apitypes.StreamPublisher) string { return p.Queue.Name }

func (s *streamClientHandlers) streamConsumers(w http.ResponseWriter, r *http.Request, args []string) {
	if !checkFound(w, len(args) == 0 || s.hasVhost(args[0])) {
		return
	}
	list := filter(s.ownSubscriptions(), func(c *apitypes.StreamConsumer) bool {
		return inPath(args, c.Queue.Vhost) && viewerOf(r).owns(c.Connection.User)
	})
	writeAll(s.peers, w, r, list, consumedStream, itself, "connection_details.name", "subscription_id", "queue.name")
}

func (s *streamClientHandlers) connectionSubscriptions(w http.ResponseWriter, r *http.Request, args []string) {
	list := filter(s.ownSubscriptions(), func(c *apitypes.StreamConsumer) bool { return c.Connection.Name == args[0] })
	writeList(w, r, list, consumedStream, itself)
}

// ownSubscriptions returns this broker's readers of the stream protocol. As in RabbitMQ, an unknown figure is 0.
func (s *streamClientHandlers) ownSubscriptions() (list []apitypes.StreamConsumer) {
	for _, r := range s.source.StreamReaders(apitypes.QueueName{}) {
		if r.Subscription != nil {
			list = append(list, apitypes.StreamConsumer{
				StreamSubscription: *r.Subscription, Queue: r.Key(), Connection: r.Channel.StreamClient(),
				Offset: orZero(r.Offset), Lag: orZero(r.Lag) + r.Missed,
			})
		}
	}
	base.Sort(list, func(a, b apitypes.StreamConsumer) int {
		return cmp.Or(cmp.Compare(a.Connection.Name, b.Connection.Name), cmp.Compare(a.ID, b.ID))
	})
	return list
}

func orZero(n *uint64) uint64 {
	if n == nil {
		return 0
	}
	return *n
}

func (s *streamClientHandlers) streamPublishers(w http.ResponseWriter, r *http.Request, args []string) {
	if (len(args) == 1 && !checkFound(w, s.hasVhost(args[0]))) || (len(args) == 2 && !s.declareAPI.queueExists(w, r, args)) {
		return
	}
	list := filter(s.ownPublishers(), func(p *apitypes.StreamPublisher) bool {
		return inPath(args, p.Queue.Vhost) && (len(args) < 2 || p.Queue.Name == args[1]) && viewerOf(r).owns(p.Connection.User)
	})
	writeAll(s.peers, w, r, list, publishedStream, itself, "connection_details.name", "publisher_id", "queue.name")
}

func (s *streamClientHandlers) connectionPublishers(w http.ResponseWriter, r *http.Request, args []string) {
	list := filter(s.ownPublishers(), func(p *apitypes.StreamPublisher) bool { return p.Connection.Name == args[0] })
	writeList(w, r, list, publishedStream, itself)
}

func (s *streamClientHandlers) ownPublishers() []apitypes.StreamPublisher {
	list := s.source.StreamPublishers()
	base.Sort(list, func(a, b apitypes.StreamPublisher) int {
		return cmp.Or(cmp.Compare(a.Connection.Name, b.Connection.Name), cmp.Compare(a.ID, b.ID))
	})
	return list
}

func (s *streamClientHandlers) streamReplicas(w http.ResponseWriter, r *http.Request, args []string) {
	stream, ok := s.selectedStreams(w, r, args)
	if !ok {
		return
	}
	var list []apitypes.StreamReplica
	if own, has := s.source.StreamReplica(stream); has {
		list = append(list, own)
	}
	writeAll(s.peers, w, r, list, func(c *apitypes.StreamReplica) string { return c.Node }, itself, "node")
}
