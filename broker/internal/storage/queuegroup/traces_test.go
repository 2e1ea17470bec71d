package queuegroup

import (
	"bytes"
	"maps"
	"math"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/queue"
)

// tracedLeader counts the steps by their reasons. It examines messages only in expect.
type tracedLeader struct {
	*leaderUnderTest
	counts  map[traces.Reason]uint64
	spawned []func()
}

func (l *tracedLeader) Take(s traces.Step) { l.counts[s.Reason]++ }
func (l *tracedLeader) LostLead()          {}
func (l *tracedLeader) Missed(n uint64)    { l.counts["missed"] += n }

func newTracedLeader(t *testing.T) *tracedLeader {
	l := &tracedLeader{leaderUnderTest: newLeaderUnderTest(t, "b1", "b2"), counts: map[traces.Reason]uint64{}}
	l.Deaths.KeepRecord(&topology.Queue{ID: linkQueue, Vhost: "/", Name: "q"})
	l.tracer.tap = &traces.Tap{Now: time.Now}
	l.tracer.tap.Replace([]traces.Watch{{Filter: traces.Filter{Vhost: "/"}, Sink: l}})
	l.tracer.isEnding = func() bool { return false }
	l.tracer.spawn = func(f func()) bool {
		l.spawned = append(l.spawned, f)
		return true
	}
	return l
}

func (l *tracedLeader) purge() {
	l.peers[0].Submit(&gateway.Submission{Ops: queue.AppendPurge(nil, linkQueue, math.MaxUint32, nil)})
	l.run()
}

func (l *tracedLeader) expect(want map[traces.Reason]uint64) {
	l.t.Helper()
	for i := 0; i < len(l.spawned); i++ {
		l.spawned[i]()
		l.run()
	}
	if !maps.Equal(l.counts, want) {
		l.t.Errorf("the steps are %v, want %v", l.counts, want)
	}
}

func TestEntriesStayUntilTracesHaveExaminedThem(t *testing.T) {
	l := newTracedLeader(t)
	var indexes []uint64
	for id := range entry.MessageID(3) {
		l.publish(1)
		m, _ := l.State().Message(linkQueue, id+1)
		indexes = append(indexes, m.Ref.Index)
		l.purge()
	}
	l.expect(map[traces.Reason]uint64{traces.Purged: 3})
	for _, index := range indexes {
		if _, kept := l.Replica.Bodies.Recent(index); kept {
			t.Errorf("entry %d is kept, want it released", index)
		}
	}
}

func TestAHugePurgeCountsTheStepsThatItMisses(t *testing.T) {
	l := newTracedLeader(t)
	l.peers[0].Submit(&gateway.Submission{Ops: bytes.Repeat(publishOps(), maxUnexamined+2)})
	l.purge()
	l.expect(map[traces.Reason]uint64{traces.Purged: maxUnexamined, "missed": 2})
}

func TestTheLeaderTracesTheReturnsOfALostBroker(t *testing.T) {
	l := newTracedLeader(t)
	l.peers[1].consume(2)
	l.publish(2)
	l.peers[1].expect("1 2")
	l.BrokerLost("b2")
	l.run()
	l.expect(map[traces.Reason]uint64{traces.BrokerLost: 2})
}
