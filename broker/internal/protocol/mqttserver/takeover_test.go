package mqttserver

import (
	"context"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// localStore is a topology that applies each change at once.
type localStore struct {
	Store
	state *topology.State
}

func (s localStore) View(look func(*topology.State)) { look(s.state) }
func (localStore) MQTTLimits() mqttstate.Limits      { return mqttstate.Limits{} }

func (s localStore) RecordWithin(_ context.Context, _ mqttstate.Limits, ops []byte) ([]topology.OpResult, error) {
	var fx topology.Effects
	index := s.state.Applied() + 1
	if err := s.state.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops), &fx); err != nil {
		return nil, err
	}
	return fx.Results[0].Ops, nil
}

// takeoverTest plays the CONNECTs of the client "c" step by step.
type takeoverTest struct {
	mqttsessions.Queues
	t       *testing.T
	store   localStore
	server  *Server
	deleted int // the number of deleted queues
}

func newTakeoverTest(t *testing.T) *takeoverTest {
	u := &takeoverTest{t: t, store: localStore{state: topology.New()}}
	u.apply(topology.AppendRaiseFormatLevel(nil, topology.FormatLevel))
	u.server = &Server{Config: Config{Store: u.store}}
	u.server.Sessions = mqttsessions.New(mqttsessions.Config{Store: u.store, Queues: u, CallContext: context.WithCancel})
	return u
}

func (u *takeoverTest) DeleteSessionQueue(context.Context, *topology.Queue) error {
	u.deleted++
	return nil
}

func (u *takeoverTest) apply(ops []byte) {
	_, err := u.store.RecordWithin(u.t.Context(), mqttstate.Limits{}, ops)
	testsupport.Must(u.t, err)
}

// begin plans the CONNECT of a persistent session, and takes its first step.
func (u *takeoverTest) begin(cleanStart bool) *takeover {
	old, err := findPredecessor(u.store.state, "/", "c")
	testsupport.Must(u.t, err)
	c := &connection{server: u.server, vhost: "/", client: "c", expiry: 3600}
	plan := c.planTakeover(old, mqttstate.Session{Client: "c"}, cleanStart)
	testsupport.Must(u.t, plan.do(u.t.Context(), replaceHolder))
	return plan
}

// The former connection may declare its queue until it is replaced, so the clean start can't rule that queue out.
func TestNoConnectContinuesASessionWhoseOldQueuesAreNotDeletedYet(t *testing.T) {
	u := newTakeoverTest(t)
	u.begin(false)
	u.begin(true)
	if u.begin(false).continuesSession() {
		t.Error("BROKEN PROMISE: a CONNECT continues a session whose queues a clean start is about to delete")
	}
}

func TestAReplacedCleanStartDeletesNoQueue(t *testing.T) {
	u := newTakeoverTest(t)
	u.begin(false)
	late, successor := u.begin(true), u.begin(true)
	q := &topology.Queue{ID: 7, Vhost: "/", Name: mqttstate.SessionQueues("c")[1], Durable: true, Group: 1}
	ops, err := topology.AppendDeclareQueue(nil, q)
	testsupport.Must(t, err)
	u.apply(ops)

	testsupport.Must(t, late.do(t.Context(), deleteOldQueues))
	if u.deleted > 0 {
		t.Fatal("BROKEN PROMISE: a replaced connection has deleted its successor's queue")
	}
	testsupport.Must(t, successor.do(t.Context(), deleteOldQueues))
	if u.deleted != 1 {
		t.Errorf("the session's holder has deleted %d queues, want 1", u.deleted)
	}
}

func TestAReplacedConnectionRetainsNothing(t *testing.T) {
	u := newTakeoverTest(t)
	former, holder := u.begin(false).conn.holder, u.begin(false).conn.holder
	for _, by := range []uint64{former, holder} {
		u.apply(retainAs(nil, "/", "c", by, &mqttstate.Retained{Key: "k", Message: []byte("m")}))
		if retained := u.store.state.MQTT().Of("/").RetainedAt("k") != nil; retained != (by == holder) {
			t.Fatalf("connection %d has retained a message: %t, want that only of the holder %d", by, retained, holder)
		}
	}
}

// goneClient is a claimant that has hung up.
type goneClient struct{ claimant }

func (goneClient) WaitFor(f func())                    { f() }
func (goneClient) BlockState() messaging.BlockState    { return messaging.NoAlarm }
func (goneClient) mayInherit(*mqttstate.Session) error { return nil }
func (goneClient) hasGivenUp() bool                    { return true }

func TestAClientThatHasHungUpDisplacesNobody(t *testing.T) {
	u := newTakeoverTest(t)
	u.server.Broker = "one"
	u.begin(false)
	check := claimCheck{claimant: goneClient{}, store: u.store, changed: new(base.Signal), vhost: "/", client: "c"}
	if _, err := check.admit(t.Context()); err != errGivenUp {
		t.Errorf("got %v, want %v", err, errGivenUp)
	}
}
