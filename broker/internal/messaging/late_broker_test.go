package messaging

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/node/freshness"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// admittedTopology is the topology of an admitted broker. No proof and no refresh ends until the test says so.
type admittedTopology struct {
	fakes.Backend
	t         *testing.T
	prover    *freshness.Prover
	admission atomic.Uint64
	version   atomic.Uint64
	refreshed chan struct{} // each value ends a refresh of the prover
	current   chan struct{} // closing it ends all other refreshes
	mu        sync.RWMutex
}

func newAdmittedTopology(t *testing.T) *admittedTopology {
	m := &admittedTopology{t: t, refreshed: make(chan struct{}, 1), current: make(chan struct{})}
	m.Topology = topology.New()
	m.prover = freshness.New(freshness.Config{
		Context: t.Context(), Voters: m, Pauses: func() uint32 { return 0 }, Admission: m.admission.Load, SeekAdmission: func() {},
		BeginRefresh: func() <-chan struct{} { return m.refreshed },
		Spawn: func(f func()) bool {
			go f()
			return true
		},
	})
	m.admit(1)
	return m
}

func (*admittedTopology) MayLag() bool                     { return true }
func (*admittedTopology) ReachesVoter(uint64) bool         { return true }
func (*admittedTopology) AskToVouch(uint64, peermsg.Vouch) {}
func (m *admittedTopology) Version() uint64                { return m.version.Load() }
func (m *admittedTopology) BeginProof() *freshness.Proof   { return m.prover.Begin() }
func (m *admittedTopology) BeginRefresh() <-chan struct{}  { return m.current }

func (m *admittedTopology) View(f func(*topology.State)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	f(m.Topology)
}

func (m *admittedTopology) Refresh(ctx context.Context) error {
	select {
	case <-m.current:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *admittedTopology) admit(token uint64) {
	m.admission.Store(token)
	m.prover.SetView(freshness.View{Voters: []uint64{1}, Admission: token})
}

// vouch completes the proofs that have begun.
func (m *admittedTopology) vouch() {
	<-time.After(10 * time.Millisecond)
	m.prover.Vouched(peermsg.Vouch{Voter: 1, Round: math.MaxUint64})
	synctest.Wait()
}

// noticeSkip completes the proofs that have begun, by a refresh which finds the broker skipped.
func (m *admittedTopology) noticeSkip() {
	<-time.After(10 * time.Millisecond)
	m.admit(0)
	m.prover.Vouched(peermsg.Vouch{})
	synctest.Wait()
	m.refreshed <- struct{}{}
	synctest.Wait()
}

func (m *admittedTopology) change(ops []byte, err error) {
	m.t.Helper()
	testsupport.Must(m.t, err)
	m.mu.Lock()
	defer m.mu.Unlock()
	results, err := fakes.Topology{State: m.Topology}.Change(m.t.Context(), ops)
	testsupport.Must(m.t, err)
	if code := results[0].Code; code != topology.OK {
		m.t.Fatalf("a change of the topology has the result %v", code)
	}
	m.version.Add(1)
}

func (m *admittedTopology) declareQueue(name string, id entry.QueueID, g entry.GroupID) {
	m.change(topology.AppendDeclareQueue(nil, &topology.Queue{ID: id, Group: g, Vhost: "/", Name: name, Durable: g < entry.Volatile}))
}

func (m *admittedTopology) declareExchange(name, kind string) {
	m.change(topology.AppendDeclareExchange(nil, &topology.Exchange{Vhost: "/", Name: name, Kind: kind}))
}

func (m *admittedTopology) bind(exchange, queue string) {
	m.change(topology.AppendBind(nil, &topology.Binding{Vhost: "/", Source: exchange, Destination: queue}))
}

func (m *admittedTopology) bindHeader(exchange, queue string) {
	m.change(topology.AppendBind(nil, &topology.Binding{Vhost: "/", Source: exchange, Destination: queue, Arguments: amqp.Table{"k": "v"}}))
}

func (m *admittedTopology) unbind(exchange, queue string) {
	m.change(topology.AppendUnbind(nil, &topology.Binding{Vhost: "/", Source: exchange, Destination: queue}))
}

// lateBroker is a channel at a broker with an admittedTopology. The exchanges "first", "second" and "headers" lead to the queues
// "a" and "b", and "empty" leads nowhere. The queue "new" has no binding.
type lateBroker struct {
	*admittedTopology
	ch     *Channel
	group  answeringGroup
	commit atomic.Bool // a commit has succeeded
}

// answeringGroup completes each submission at once.
type answeringGroup struct {
	fakes.ConfirmingGroup
	lacksQueue bool
	taken      atomic.Int32
}

func (g *answeringGroup) Submit(s *gateway.Submission) {
	g.taken.Add(1)
	o := raftgroup.Outcome{Index: 1}
	if g.lacksQueue {
		o.Ops = []queue.OpResult{{Kind: queue.Enqueue, Code: queue.NoQueue}}
	}
	s.Done(o)
}

func newLateBroker(t *testing.T, mode func(*Channel) error) *lateBroker {
	b := &lateBroker{admittedTopology: newAdmittedTopology(t)}
	for i, name := range []string{"a", "b", "new"} {
		b.declareQueue(name, entry.QueueID(i+1), 1)
	}
	b.declareExchange("empty", "fanout")
	for name, kind := range map[string]string{"first": "fanout", "second": "fanout", "headers": "headers"} {
		b.declareExchange(name, kind)
		b.bind(name, "a")
		b.bind(name, "b")
	}
	b.bindHeader("headers", "a") // So the exchange's routes depend on the message.
	config := newTestService(nil, &b.group).config
	config.PublishTimeout = time.Minute
	s := New(b.admittedTopology, config)
	s.held.SetLimits(1 << 30)
	var err error
	b.ch, err = s.newConnection(Client{User: "guest", Vhost: "/", Log: slog.New(slog.DiscardHandler)}, textPeer{}).OpenChannel(1, textPeer{})
	testsupport.Must(t, err)
	testsupport.Must(t, mode(b.ch))
	return b
}

func (b *lateBroker) begin(exchange, key string) {
	if err := b.ch.Publisher.BeginPublish([]byte(exchange), []byte(key), false); err != nil {
		b.t.Errorf("the publish is refused: %v", err)
	}
}

// finish ends a publish that has no properties and no body.
func (b *lateBroker) finish() {
	if next, _, _ := b.ch.Publisher.Expects(); next == PropertiesPart {
		testsupport.Must(b.t, b.ch.Publisher.SetProperties(amqp.RawProperties{0, 0}, 0))
		b.ch.conn.Flush()
	}
}

// publish returns once the reader is done, or waits.
func (b *lateBroker) publish(exchange, key string) {
	go func() {
		b.begin(exchange, key)
		b.finish()
	}()
	synctest.Wait()
}

func (b *lateBroker) beginCommit() {
	testsupport.Must(b.t, b.ch.Commit(b.t.Context(), func() { b.commit.Store(true) }))
}

// expect checks the answer to the only publish or commit, after all timeouts.
func (b *lateBroker) expect(what string, want bool) {
	b.t.Helper()
	<-time.After(time.Hour)
	counts, _, _ := b.ch.conn.counters.figuresOf(b.ch)
	switch got := counts.Confirm > 0 || b.commit.Load(); {
	case got && !want:
		b.t.Errorf("BROKEN PROMISE: %s, but the message is confirmed", what)
	case want && !got:
		b.t.Errorf("%s, and the message fails, want it confirmed", what)
	}
}
