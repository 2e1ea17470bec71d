package metadata

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// doubtedLog is the log of a leader whose clock has stood still. Its lease seems to hold, but its mirrors
// confirm no read until the test says so.
type doubtedLog struct {
	*raftgroup.MemoryLog
	mirrorsAnswer atomic.Bool
}

func (l *doubtedLog) ReadConfirmed() uint64 {
	if !l.mirrorsAnswer.Load() {
		return 0
	}
	return l.MemoryLog.ReadConfirmed()
}

// serverOnly is a state machine that serves a gateway's questions, and gets no entries.
type serverOnly struct {
	raftgroup.StateMachine
	server *gateway.Server
	client *gateway.Client
}

func (m serverOnly) Lead(term uint64) {
	m.server.Lead()
	m.client.SetLeader("b1", term)
}

func (m serverOnly) Follow()                    { m.server.Follow() }
func (m serverOnly) AfterRound()                { m.server.AfterRound() }
func (m serverOnly) NextDue() (time.Time, bool) { return time.Time{}, m.server.Idle() }
func (serverOnly) LoopEnded(error)              {}

// A deposed leader's index lacks the bindings that its successor has confirmed.
func TestALeaderAnswersARefreshOnlyAfterItsMirrorsHaveConfirmedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &doubtedLog{MemoryLog: raftgroup.NewMemoryLog()}
		loop := raftgroup.New(raftgroup.Config{Logger: slog.New(slog.DiscardHandler), OnFailure: func(err error) { t.Error(err) }})
		loop.SetConsensus(log)
		server := gateway.NewServer(loop, entry.Topology, func() []string { return []string{"b1"} })
		server.Handle(readIndexes{local: &replica{mu: lockedState{state: topology.New()}}})
		servers := &base.Table[entry.GroupID, *gateway.Server]{}
		servers.Put(entry.Topology, server)
		client := gateway.NewClient(gateway.Config{Group: entry.Topology, Session: 1, Voters: 3, Self: "b1", Local: servers})
		loop.SetMachine(serverOnly{server: server, client: client})
		go loop.Run()
		defer client.Stop(raftgroup.ErrStopping)
		defer loop.Stop()
		testsupport.Must(t, client.AwaitLeader(t.Context()))

		answered := make(chan error, 1)
		go func() {
			_, err := client.Requests.ReadIndex(t.Context())
			answered <- err
		}()
		synctest.Wait()
		if len(answered) > 0 {
			t.Fatal("BROKEN PROMISE: a leader that may be deposed has answered a refresh")
		}
		log.mirrorsAnswer.Store(true)
		loop.Call(func() {})
		testsupport.Must(t, <-answered)
	})
}
