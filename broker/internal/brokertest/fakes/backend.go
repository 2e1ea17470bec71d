// Package fakes has what the tests of package messaging and of the protocols need instead of a whole
// broker. Each fake implements only the methods that tests call; the others panic.
package fakes

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// Backend is a messaging.Metadata with a fixed topology.
type Backend struct {
	*metadata.ForClients
	Topology *topology.State
}

func (b *Backend) Relocations() uint64             { return 0 }
func (b *Backend) NextRelocation() <-chan struct{} { return nil }
func (b *Backend) View(f func(*topology.State))    { f(b.Topology) }
func (b *Backend) Version() uint64                 { return 1 }
func (b *Backend) FormatLevel() uint64             { return topology.FormatLevel }
func (b *Backend) MayLag() bool                    { return false }

// Standalone is a messaging.Cluster without other brokers.
type Standalone struct{}

func (Standalone) UseElsewhere(topology.LimitOf) topology.Use { return topology.Use{} }
func (Standalone) LacksMajority(entry.GroupID) bool           { return false }
func (Standalone) NextChange() <-chan struct{}                { return nil }
func (Standalone) AnnounceSoon()                              {}

// NoAddresses is the list of the cluster's brokers that a Standalone broker offers.
func NoAddresses(net.Addr) []any { return nil }

// AnyLogin accepts every login.
func AnyLogin(_ context.Context, given login.Credentials) (*login.Identity, error) {
	return login.Internal(nil, given.User), nil
}

// WithQueue returns a topology with one durable queue, in group 1.
func WithQueue(t testing.TB, name string) *topology.State {
	t.Helper()
	ops, err := topology.AppendDeclareQueue(nil, &topology.Queue{ID: 1, Group: 1, Vhost: "/", Name: name, Durable: true})
	testsupport.Must(t, err)
	s := topology.New()
	payload := topology.AppendSubmission(topology.AppendBatch(nil, 0), 1, 1, ops)
	testsupport.Must(t, s.Apply(1, payload, new(topology.Effects)))
	return s
}

// ConfirmingGroup confirms each submission at once and records its ops.
type ConfirmingGroup struct {
	*gateway.Client
	mu  sync.Mutex
	ops [][]byte
}

func (g *ConfirmingGroup) Submit(s *gateway.Submission) {
	g.mu.Lock()
	g.ops = append(g.ops, slices.Clone(s.Ops))
	g.mu.Unlock()
	s.Done(raftgroup.Outcome{})
}

func (*ConfirmingGroup) EndChannel(_ queue.ChannelID, _ gateway.Failed, _ bool, done func()) { done() }

// Count returns how often text occurs in the submitted ops.
func (g *ConfirmingGroup) Count(text string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return bytes.Count(bytes.Join(g.ops, nil), []byte(text))
}

// Ops returns the ops of each submission.
func (g *ConfirmingGroup) Ops() [][]byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.ops)
}

// NamedBodies returns bodies that contain their message's index.
type NamedBodies struct{}

func (NamedBodies) Content(_ entry.GroupID, ref entry.Ref) (entry.Content, error) {
	return entry.Content{Properties: []byte{0, 0}, Body: fmt.Append(nil, ref.Index)}, nil
}
func (NamedBodies) Session(entry.GroupID, entry.Ref) (entry.SessionID, error) { return 1, nil }

func (NamedBodies) Expect(gateway.UpcomingBodies) {}
func (NamedBodies) Size() int                     { return 0 }
func (NamedBodies) StopReadingAhead()             {}
func (NamedBodies) Release()                      {}

// MemoryGroup returns the in-memory group of the first broker.
func (*Backend) MemoryGroup() entry.GroupID { return entry.Volatile }
