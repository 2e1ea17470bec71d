package httpserver

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// clientHandlers serves connections, channels and consumers.
type clientHandlers struct {
	*local
	source clientSource
	peers  *peers
}

type clientSource interface {
	// CloseConnection closes the named connection with 320 CONNECTION_FORCED and the reason as its
	// text. It returns ErrNotFound if there is no such connection.
	CloseConnection(name, reason string) error
	Consumers() []apitypes.Consumer
	Connections() []apitypes.Connection
	Channels() []apitypes.Channel
}

// defaultCloseReason is sent to the AMQP client if the request has no X-Reason header. RabbitMQ
// uses the same text.
const defaultCloseReason = "Closed via management plugin"

func connectionName(c *apitypes.Connection) string { return c.Name }

func (s *clientHandlers) sortedConnections(wanted func(*apitypes.Connection) bool) []apitypes.Connection {
	list := filter(s.source.Connections(), wanted)
	base.Sort(list, func(a, b apitypes.Connection) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

func (s *clientHandlers) connections(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkPath(w, r, args) {
		return
	}
	viewer := viewerOf(r)
	list := s.sortedConnections(func(c *apitypes.Connection) bool { return inPath(args, c.Vhost) && viewer.owns(c.User) })
	writeAll(s.peers, w, r, list, connectionName, s.connectionView, "name")
}

// userConnections lists a user's connections.
func (s *clientHandlers) userConnections(w http.ResponseWriter, r *http.Request, args []string) {
	if checkOwner(w, r, args[0], monitoring) {
		writeAll(s.peers, w, r, s.sortedConnections(func(c *apitypes.Connection) bool { return c.User == args[0] }), connectionName, s.connectionView, "name")
	}
}

// closeUserConnections closes all connections of a user.
func (s *clientHandlers) closeUserConnections(w http.ResponseWriter, r *http.Request, args []string) {
	if !checkOwner(w, r, args[0], administrating) {
		return
	}
	reason := cmp.Or(r.Header.Get("X-Reason"), defaultCloseReason)
	for _, c := range s.sortedConnections(func(c *apitypes.Connection) bool { return c.User == args[0] }) {
		_ = s.source.CloseConnection(c.Name, reason) // The connection may already be closed.
	}
	log := s.logChange
	if r.Context().Value(askedKey{}) != nil { // The asking broker writes the history.
		log = s.logOnly
	}
	log(r, "connections closed over http", "user", args[0], "reason", reason)
	others := s.peers.ask(w, r, inquiry{method: r.Method, path: pathOf(r), to: s.peers.names(), all: true})
	if silent := silentOf(others); silent != nil {
		noAnswer(w, silent) // The user may still have connections at the brokers that did not answer.
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (s *clientHandlers) connection(w http.ResponseWriter, r *http.Request, args []string) {
	if c, ok := s.shownConnection(w, r, args[0], monitoring); ok {
		writeObject(w, r, s.connectionView(&c))
	}
}

// shownConnection returns the named connection if the requesting user owns it or has the needed
// right. Otherwise it writes the response, possibly by forwarding the request, and returns false.
func (s *clientHandlers) shownConnection(w http.ResponseWriter, r *http.Request, name string, need right) (apitypes.Connection, bool) {
	list := s.sortedConnections(func(c *apitypes.Connection) bool { return c.Name == name })
	if len(list) == 0 {
		s.peers.forwardToOwner(w, r)
		return apitypes.Connection{}, false
	}
	return list[0], checkOwner(w, r, list[0].User, need)
}

// checkOwner reports whether the requesting user is the owner or has the needed right. If not, it
// responds with 401.
func checkOwner(w http.ResponseWriter, r *http.Request, owner string, need right) bool {
	v := viewerOf(r)
	if v.connects == owner || v.has(need) {
		return true
	}
	refuse(w, "User not authorised to access object")
	return false
}

func (s *clientHandlers) closeConnection(w http.ResponseWriter, r *http.Request, args []string) {
	if _, ok := s.shownConnection(w, r, args[0], administrating); !ok {
		return
	}
	reason := cmp.Or(r.Header.Get("X-Reason"), defaultCloseReason)
	if err := s.source.CloseConnection(args[0], reason); err != nil {
		writeFailure(w, err)
		return
	}
	s.logChange(r, "connection closed over http", "connection", args[0], "reason", reason)
	w.WriteHeader(http.StatusNoContent)
}

func (s *clientHandlers) sortedChannels(wanted func(*apitypes.Channel) bool) []apitypes.Channel {
	list := filter(s.source.Channels(), wanted)
	base.Sort(list, func(a, b apitypes.Channel) int {
		return cmp.Or(cmp.Compare(a.Connection.Name, b.Connection.Name), cmp.Compare(a.Number, b.Number))
	})
	return list
}

func channelName(c *apitypes.Channel) string { return c.Name }

func (s *clientHandlers) channels(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkPath(w, r, args) {
		return
	}
	viewer := viewerOf(r)
	list := s.sortedChannels(func(c *apitypes.Channel) bool { return inPath(args, c.Vhost) && viewer.owns(c.User) })
	writeAll(s.peers, w, r, list, channelName, s.channelView, "connection_details.name", "number", "name")
}

func (s *clientHandlers) connectionChannels(w http.ResponseWriter, r *http.Request, args []string) {
	if _, ok := s.shownConnection(w, r, args[0], monitoring); !ok {
		return
	}
	list := s.sortedChannels(func(c *apitypes.Channel) bool { return c.Connection.Name == args[0] })
	consumers := make(map[string][]apitypes.Consumer)
	for _, c := range s.source.Consumers() {
		if c.Channel.ConnectionName == args[0] {
			consumers[c.Channel.Name] = append(consumers[c.Channel.Name], consumerView(&c))
		}
	}
	writeList(w, r, list, channelName, func(c *apitypes.Channel) apitypes.Channel {
		v := s.channelView(c)
		details := append([]apitypes.Consumer{}, consumers[c.Name]...)
		v.Details = &details
		return v
	})
}

func (s *clientHandlers) channel(w http.ResponseWriter, r *http.Request, args []string) {
	list := s.sortedChannels(func(c *apitypes.Channel) bool { return c.Name == args[0] })
	if len(list) == 0 {
		s.peers.forwardToOwner(w, r)
		return
	}
	if !checkOwner(w, r, list[0].User, monitoring) {
		return
	}
	v := s.channelView(&list[0])
	consumers := views(filter(s.source.Consumers(), func(c *apitypes.Consumer) bool { return c.Channel.Name == args[0] }), consumerView)
	v.Details = &consumers
	writeObject(w, r, v)
}

// connectionView adds the rates to a connection.
func (s *clientHandlers) connectionView(c *apitypes.Connection) apitypes.Connection {
	v := *c
	v.BytesInDetails.Rate, v.BytesOutDetails.Rate = s.sampler.ConnectionRates(c.Name)
	v.ClientProperties = jsonTable(c.ClientProperties)
	if name, ok := v.ClientProperties["connection_name"]; ok {
		v.UserName = fmt.Sprint(name)
	}
	return v
}

// channelView adds the rates to a channel.
func (s *clientHandlers) channelView(c *apitypes.Channel) apitypes.Channel {
	v := *c
	v.MessageStats = s.sampler.ChannelStats(c)
	return v
}
