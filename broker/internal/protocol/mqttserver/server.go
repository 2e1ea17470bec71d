package mqttserver

import (
	"cmp"
	"context"
	"net"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/devices"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// Store is this broker's copy of the topology and of the devices. metadata.Store documents the methods.
type Store interface {
	View(func(*topology.State))
	FormatLevel() uint64
	Record(ctx context.Context, ops []byte) error
	Change(ctx context.Context, ops []byte) ([]topology.OpResult, error)
	DeleteQueue(ctx context.Context, q *topology.Queue, ifUnused, ifEmpty bool) (uint64, error)
	WatchDevices(func(formerHolders []uint64, unknown bool))
	LeadingTerm() uint64
	Serving() []string
}

// Config configures a Server.
type Config struct {
	transport.Settings // MaxMessage bounds a payload.
	protocolconf.MQTT
	Transport *transport.Server
	Store     Store
	// MaxStored bounds the memory of all sessions, and also that of all retained messages, in bytes.
	MaxStored int64
	// CallContext bounds a wait for other brokers.
	CallContext func(context.Context) (context.Context, context.CancelFunc)
	// CutOff returns an error while this broker has no majority.
	CutOff func() error
	// Pause counts the pauses of this process. It may be nil.
	Pause *pause.Detector
}

// Server serves a broker's MQTT clients. A broker without a listener needs one too, because of Run.
type Server struct {
	Config
	exchange []byte
	steward  steward
	dropped  [figures.MQTTDrops]atomic.Uint64

	mu struct {
		sync.Mutex
		holders map[uint64]*connection // this broker's holders; nil for the steward's, and while a claim is under way
		hubs    map[string]*hub        // by vhost
	}
}

// New returns a server. The caller must call Run.
func New(config Config) *Server {
	s := &Server{Config: config, exchange: []byte(config.Exchange)}
	s.mu.holders, s.mu.hubs = map[uint64]*connection{}, map[string]*hub{}
	s.steward.wake = make(chan struct{}, 1)
	s.Store.WatchDevices(s.devicesChanged)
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
	c.serve(ctx, socket, l.web)
}

// Figures returns the server's figures.
func (s *Server) Figures() (f figures.MQTT) {
	s.Store.View(func(t *topology.State) {
		u := t.DevicesUsage()
		f = figures.MQTT{Sessions: u.Sessions, SessionBytes: u.SessionBytes, Retained: u.Retained, RetainedBytes: u.RetainedBytes, MaxBytes: s.MaxStored}
	})
	for reason := range f.Dropped {
		f.Dropped[reason] = s.dropped[reason].Load()
	}
	return f
}

func (s *Server) session(vhost, client string) (found *devices.Session) {
	s.Store.View(func(t *topology.State) { found = t.Devices(vhost).Session(client) })
	return found
}

func (s *Server) usage() (u devices.Usage) {
	s.Store.View(func(t *topology.State) { u = t.DevicesUsage() })
	return u
}

// record commits ops, even if the client that caused them has left.
func (s *Server) record(ctx context.Context, ops []byte) error {
	ctx, cancel := s.CallContext(context.WithoutCancel(ctx))
	defer cancel()
	if err := s.Store.Record(ctx, ops); err != nil {
		return mqtt.Errorf(mqtt.Unavailable, "the cluster has not stored a change: %v", cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// change commits a change, and returns the session if the change's holder has it afterwards.
func (s *Server) change(ctx context.Context, vhost string, c *devices.Change) (*devices.Session, error) {
	if err := s.record(ctx, topology.AppendChangeSession(nil, vhost, c)); err != nil {
		return nil, err
	}
	if now := s.session(vhost, c.Client); now != nil && now.ID == c.ID {
		return now, nil
	}
	return nil, nil
}

func (s *Server) setHolder(id uint64, c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.holders[id] = c
}

// forgetHolder ends the use of an id. After an error, a session may still have that holder, and so is left
// to the steward.
func (s *Server) forgetHolder(id uint64, err error) {
	s.mu.Lock()
	delete(s.mu.holders, id)
	s.mu.Unlock()
	if err != nil {
		s.steward.orphans.Store(true)
		s.steward.signal()
	}
}

var errTakenOver = mqtt.Errorf(mqtt.TakenOver, "another connection has this client id, or the cluster had lost this broker")

// devicesChanged closes the connections that have lost their sessions.
func (s *Server) devicesChanged(formerHolders []uint64, unknown bool) {
	var suspects []*connection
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
			c.fail(errTakenOver)
		}
	}
	if len(formerHolders) > 0 || unknown {
		s.steward.changed.Store(true)
	}
	s.steward.signal()
}
