package mqttserver

import (
	"cmp"
	"context"
	"net"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// Store is this broker's replica of the topology, with MQTT's state. metadata.Store documents the methods.
type Store interface {
	mqttsessions.Store
	MQTTLimits() mqttstate.Limits
	Change(ctx context.Context, ops []byte) ([]topology.OpResult, error)
	EnforceRoutes(context.Context) error
	WatchMQTT(func(formerHolders []uint64, unknown bool))
}

// Config configures a Server.
type Config struct {
	transport.Settings // MaxMessage bounds a payload.
	protocolconf.MQTT
	Transport *transport.Server
	Store     Store
	// CallContext bounds a wait for other brokers.
	CallContext func(context.Context) (context.Context, context.CancelFunc)
	// Partitioned returns an error while this broker has no majority.
	Partitioned func() error
	// Pause counts how often this process was frozen. A connection may lose its session unnoticed in such a time. It
	// may be nil.
	Pause *pause.Detector
	// Clock gives the time of all expiries and of the wills' delays. It may be nil.
	Clock *clustertime.Clock
	// SubscriberLimit is a fixed limit on the bytes that wait for a clean session. There is none unless it is positive.
	SubscriberLimit int64
}

// Server serves a broker's MQTT clients. Even a broker without an MQTT listener needs a Server, for its steward.
//
//   - A session's holder is the one connection, or steward, that may change the session.
//   - A hub passes messages to one vhost's clean sessions on this broker.
//   - The form is the cluster's way to turn topics into routing keys. DotsSeparate and Sparkplug select it.
type Server struct {
	Config
	// Sessions is this broker's access to the sessions. The steward must use the same one.
	Sessions *mqttsessions.Registry

	exchange  []byte
	dropped   [figures.MQTTDrops]atomic.Uint64
	connected chan struct{}  // gets a value when a client has connected; see Run
	tasks     sync.WaitGroup // counts the goroutines of the hubs, of the tickets and of retrySetForm
	tickets   atomic.Uint64  // the number of the latest ticket

	settingForm longlock.Mutex // held while setForm changes the topology
	isFormSet   atomic.Bool    // this broker has proposed the form of its settings, or need not

	hubs    hubTable
	changed base.Signal // the sessions or the retained messages have changed
	mu      struct {
		sync.Mutex
		holders map[uint64]*connection // the connections that have claimed a session, by their holders' ids
	}
}

// New returns a server. The caller must call Run.
func New(config Config) *Server {
	s := &Server{Config: config, exchange: []byte(config.Exchange), connected: make(chan struct{}, 1)}
	s.Sessions = mqttsessions.New(mqttsessions.Config{Store: s.Store, Queues: s.Transport.Service, CallContext: s.CallContext})
	s.mu.holders = map[uint64]*connection{}
	// Without either setting, this broker leaves the cluster's form as it is.
	s.isFormSet.Store(s.DotsSeparate == nil && s.Sparkplug == nil)
	s.Store.WatchMQTT(s.mqttChanged)
	return s
}

// Over returns the protocol for a listener. web is nil unless its clients speak WebSocket.
func (s *Server) Over(web *protocolconf.Web) transport.Protocol { return listener{s, web} }

type listener struct {
	server *Server
	web    *protocolconf.Web
}

func (l listener) ServeConn(ctx context.Context, socket net.Conn) {
	c := &connection{server: l.server, pauses: l.server.Pause.Epoch()}
	c.spelling.conn, c.owed.conn = c, c
	c.serve(ctx, socket, l.web)
}

// Figures returns the server's metrics.
func (s *Server) Figures() (f figures.MQTT) {
	u, limits := s.Sessions.Usage(), s.Store.MQTTLimits()
	f = figures.MQTT{
		Sessions: u.Sessions, SessionBytes: u.SessionBytes, Retained: u.Retained, RetainedBytes: u.RetainedBytes,
		MaxBytes: limits.Sessions, MaxRetainedBytes: limits.Retained, MaxQueueBytes: limits.Queues,
	}
	s.Store.View(func(t *topology.State) { f.QueueBytes = t.MQTT().SessionQueuesSize() })
	for reason := range f.Dropped {
		f.Dropped[reason] = s.dropped[reason].Load()
	}
	return f
}

// addHolder lists a connection that has claimed its session.
func (s *Server) addHolder(c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.holders[c.holder] = c
	select {
	case s.connected <- struct{}{}:
	default:
	}
}

// forgetHolder undoes addHolder. The caller passes an error if the stored session may still name this holder. The
// steward must then mark the session as disconnected.
func (s *Server) forgetHolder(id uint64, err error) {
	s.mu.Lock()
	delete(s.mu.holders, id)
	s.mu.Unlock()
	s.Sessions.EndHolder(id, err)
}

var errTakenOver = mqtt.Errorf(mqtt.TakenOver, "another connection has this client id, or the cluster had lost this broker")

// mqttChanged closes the connections that have lost their sessions, and tells the steward. The topology calls it
// with the ids of the replaced holders. If the flag "unknown" is set, any holder may have been replaced.
func (s *Server) mqttChanged(formerHolders []uint64, unknown bool) {
	var suspects []*connection
	s.changed.Notify()
	s.mu.Lock()
	for _, id := range formerHolders {
		suspects = append(suspects, s.mu.holders[id])
	}
	if unknown {
		for _, c := range s.mu.holders {
			suspects = append(suspects, c)
		}
	}
	s.mu.Unlock()
	for _, c := range suspects {
		if c != nil && !c.holdsSession() {
			// A change of the cluster's form takes all sessions from their connections too. If that has happened, name
			// it as the cause.
			c.fail(cmp.Or(c.checkForm(), errTakenOver))
		}
	}
	s.Sessions.NoteChange(len(formerHolders) > 0 || unknown)
}
