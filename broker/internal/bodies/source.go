package bodies

import (
	"context"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/slots"
)

// Source is where a broker's readers read from: its own copies of groups, and other brokers.
type Source struct {
	Config
	// fetching has one for each fetch from here that is under way, serving one for each
	// that this broker answers.
	fetching chan struct{}
	serving  chan struct{}
	copies   copies
	mu       struct {
		sync.Mutex
		fetches map[uint64]*fetch // by gateway.Message.Call
		next    uint64
	}
	shared sharedEntries
}

// Config says what bodies are read from.
type Config struct {
	base.Runtime
	// Groups are this broker's copies, and Gateways the ways to all groups.
	Groups   *base.Table[entry.GroupID, *queuegroup.Group]
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	// Peers is nil for a broker alone.
	Peers Peers
}

// Peers are the other brokers.
type Peers interface {
	// ReachableCopies are the brokers that can be reached and have a copy of a group.
	ReachableCopies(entry.GroupID) []string
	// HasWhole reports whether this broker's copy of a group has all that the group has.
	HasWhole(entry.GroupID) bool
	// Stays reports whether this broker is to keep its copy of a group: one that is given up gets nothing
	// new.
	Stays(entry.GroupID) bool
	// Trusted reports whether a broker can be reached and takes part.
	Trusted(name string) bool
	// SendTo returns false when the message is lost.
	SendTo(to string, direction byte, m *gateway.Message) bool
	// Room reports whether so many bytes may be sent now without holding up others.
	Room(to string, size int) bool
}

func New(config Config) *Source {
	s := &Source{Config: config, fetching: make(chan struct{}, maxFetches), serving: make(chan struct{}, maxFetches)}
	s.mu.fetches = make(map[uint64]*fetch)
	return s
}

// Reader returns a reader for one goroutine, which gives up its slot whenever it waits. ctx
// ends what waits for another broker.
func (s *Source) Reader(ctx context.Context, slot *slots.Slot) *Reader {
	return &Reader{source: s, context: ctx, slot: slot}
}
