package queue

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// tailLog is a group's log with one queue, whose id is 1. Each entry has one submission, a second after the last.
type tailLog struct {
	t       *testing.T
	entries [][]byte
}

func newTailLog(t *testing.T, s Settings, ops ...[]byte) *tailLog {
	l := &tailLog{t: t}
	l.add(AppendCreate(nil, 1, s))
	l.add(ops...)
	return l
}

func (l *tailLog) add(ops ...[]byte) {
	for _, one := range ops {
		now := int64(len(l.entries)+1) * int64(time.Second)
		l.entries = append(l.entries, AppendSubmission(AppendBatch(nil, now), 0, 0, one))
	}
}

// tailPublish returns an enqueue after the given prefix. The header "key" has the body's first letter.
func tailPublish(prefix []byte, body string) []byte {
	properties := (&amqp.Properties{Present: amqp.FlagHeaders, Headers: amqp.Table{"key": body[:1]}}).Append(nil)
	content := (&entry.Content{Properties: properties, Body: []byte(body)}).Append(nil)
	return append(AppendEnqueue(prefix, []entry.QueueID{1}, len(content)), content...)
}

func tailAck(id entry.MessageID) []byte {
	return AppendSettle(nil, 1, []entry.Range{{First: id, Last: id}})
}

// replay applies the entries up to the cut in full, and those up to the end as a tail.
func (l *tailLog) replay(cut, end int) *Tail {
	m := NewMachine()
	for i := range cut {
		testsupport.Must(l.t, m.Apply(uint64(i+1), l.entries[i], new(Effects)))
	}
	tail := NewTail(m)
	for i := cut; i < end; i++ {
		testsupport.Must(l.t, tail.Apply(uint64(i+1), l.entries[i], new(Effects)))
	}
	return tail
}

// finish returns the machine as a promoted broker would read it from its checkpoint.
func (l *tailLog) finish(tail *Tail) *Machine {
	tail.Finish("mqtt-")
	var file bytes.Buffer
	testsupport.Must(l.t, tail.machine.Checkpoint(&file))
	m, err := Restore(&file)
	testsupport.Must(l.t, err)
	return m
}

// bodies returns the ready messages in order, and then the delayed ones.
func (l *tailLog) bodies(m *Machine) (all []string) {
	add := func(message Message) bool {
		content, err := entry.ParseContent(l.entries[message.Ref.Index-1][message.Ref.Offset:][:message.Ref.Size])
		testsupport.Must(l.t, err)
		all = append(all, string(content.Body))
		return true
	}
	m.Each(1, 0, add)
	m.eachDelayed(1, 0, func(d DelayedMessage) bool { return add(d.Message) })
	return all
}

// applyNext applies one more op to a promoted machine.
func (l *tailLog) applyNext(m *Machine, op []byte) *Effects {
	l.add(op)
	fx := new(Effects)
	testsupport.Must(l.t, m.Apply(uint64(len(l.entries)), l.entries[len(l.entries)-1], fx))
	return fx
}

func TestATailHasARuleForEveryKindOfOp(t *testing.T) {
	prefixes := []Kind{
		ProducerSequence, UserProducerSequence, Prioritized, Restored, Relocated, DeadLetter, KeptLetter, Delayed, Dated,
		Retried, Deduplicated, Tracked, Checked, ForEachQueue, Limited,
	}
	for number := range 256 {
		kind := Kind(number)
		if kind.String() != "invalid" && !slices.Contains(prefixes, kind) && tailRuleOf(kind) == noRule {
			t.Errorf("the op %v has no rule: say in tailRuleOf whether it stores or removes messages", kind)
		}
	}
}

func TestATailKeepsAllThatItsLeaderHasStored(t *testing.T) {
	first := []entry.Range{{First: 1, Last: 1}}
	other := NewMachine()
	testsupport.Must(t, other.Apply(1, AppendSubmission(AppendBatch(nil, 1), 0, 0, AppendSeal(AppendCreate(nil, 1, Settings{}), 1, 9)), new(Effects)))
	comeBack, _ := other.AppendTakeOver(nil, 1, 9)
	numbered := AppendProducerSequence(nil, "/", "user", []byte("app"), 1)
	for name, c := range map[string]struct {
		settings Settings
		tail     [][]byte
	}{
		"an ack":     {Settings{}, [][]byte{tailAck(1), tailPublish(nil, "a2")}},
		"a purge":    {Settings{}, [][]byte{tailPublish(nil, "a2"), AppendPurge(nil, 1, 2, nil)}},
		"a deletion": {Settings{}, [][]byte{tailPublish(nil, "a2"), AppendDelete(nil, 1, false)}},
		"a death":    {Settings{}, [][]byte{AppendDie(nil, 1, Rejected, 5, 1, first), tailAck(1), tailPublish(nil, "a2")}},
		"a repeat":   {Settings{}, [][]byte{tailPublish(slices.Clone(numbered), "a2"), tailPublish(slices.Clone(numbered), "a2")}},
		"a full queue": {
			Settings{LimitsLength: true, MaxLength: 1, Overflow: RejectPublish}, [][]byte{tailAck(1), tailPublish(nil, "a2")},
		},
		"a freed key": {Settings{Deduplication: Deduplication{Header: "key"}}, [][]byte{tailAck(1), tailPublish(nil, "a2")}},
		"a queue that leaves and returns": {Settings{}, [][]byte{
			AppendSeal(nil, 1, 5), tailAck(1), AppendVacate(nil, 1, 5), comeBack, tailPublish(slices.Clone(numbered), "a2"),
		}},
	} {
		l := newTailLog(t, c.settings, tailPublish(nil, "a1"))
		l.add(c.tail...)
		m := l.finish(l.replay(2, len(l.entries)))
		if got := l.bodies(m); !slices.Equal(got, []string{"a1", "a2"}) {
			t.Errorf("BROKEN PROMISE: after %s, the queue has %q, want a1 and a2", name, got)
		}
		if info, _ := m.Queue(1); info.RedeliverTo != info.Last || info.Settings.Overflow != c.settings.Overflow {
			t.Errorf("after %s, the queue is %+v, want its settings, and all messages marked as redelivered", name, info)
		}
	}
}

// The target of a move may remember ids that the lost site has given out after the standby's last entry.
func TestAPromotedQueueUsesNoIDOfTheLostSite(t *testing.T) {
	l := newTailLog(t, Settings{}, tailPublish(nil, "a"))
	m := l.finish(l.replay(2, 2))
	l.applyNext(m, tailPublish(nil, "b"))
	if info, _ := m.Queue(1); info.Last < 1<<32 || info.Published() != 2 {
		t.Errorf("the last id is %d after %d publishes, want an id far beyond the lost site's after 2", info.Last, info.Published())
	}
}

// An MQTT session keeps its last number in the topology, whose log may end earlier than the queue's.
func TestOnlyAnMQTTSessionMayUseANumberOfTheTailAgain(t *testing.T) {
	for name, want := range map[string]int{"mqtt-1": 2, "app": 1} {
		publish := func() []byte {
			var prefix []byte
			if name != "app" {
				prefix = AppendTracked(nil, 7, 0)
			}
			return tailPublish(AppendProducerSequence(prefix, "/", "user", []byte(name), 1), "a")
		}
		l := newTailLog(t, Settings{}, publish())
		m := l.finish(l.replay(1, 2))
		l.applyNext(m, publish())
		if got := l.bodies(m); len(got) != want {
			t.Errorf("the producer %s has stored %q, want %d messages", name, got, want)
		}
	}
}

func TestAPendingDeadLetterIsNewToItsTargetsAfterAPromotion(t *testing.T) {
	l := newTailLog(t, Settings{}, tailPublish(nil, "a"), AppendDie(nil, 1, Rejected, 5, 1, []entry.Range{{First: 1, Last: 1}}))
	if death := l.finish(l.replay(3, 3)).Death(1, 1); death.Sequence != 1 || death.Stream == 5 {
		t.Errorf("the death is %+v, want the first of a new stream", death)
	}
}

func TestTheMessagesThatACatchUpHasRemovedComeBackOnce(t *testing.T) {
	limited := Settings{Expires: true, MessageTTL: time.Hour, LimitsBytes: true, MaxBytes: 1 << 20, GroupHeader: "key"}
	delayed := func(d time.Duration, body string) []byte { return tailPublish(AppendDelay(nil, Delay{For: d}), body) }
	for name, c := range map[string]struct {
		gap  []byte
		want []string
	}{
		"an ack":          {tailAck(1), []string{"a", "b", "needed", "later", "soon", "never"}},
		"a due message":   {AppendDue(nil, 1, 10), []string{"a", "b", "needed", "later", "soon", "never"}},
		"a cancellation":  {AppendEndDelays(nil, 1, CancelAll, []entry.Range{{First: FirstDelayed + 1, Last: FirstDelayed + 1}}), []string{"a", "b", "needed", "later", "soon", "never"}},
		"the queue's end": {AppendDelete(nil, 1, false), []string{"a", "b", "needed", "soon", "never"}},
	} {
		l := newTailLog(t, limited, tailPublish(nil, "a"), tailPublish(nil, "b"), delayed(time.Millisecond, "soon"), delayed(time.Hour, "never"))
		cut := len(l.entries)
		l.add(tailPublish(nil, "needed"), tailPublish(nil, "later"), c.gap)
		tail := l.replay(len(l.entries), len(l.entries))
		tail.Revive(l.replay(cut, cut+1))
		m := l.finish(tail)
		if got := l.bodies(m); !slices.Equal(got, c.want) {
			t.Errorf("BROKEN PROMISE: after %s, the queue has %q, want %q", name, got, c.want)
		}
		if at, _ := m.Expiry(1, 1); at != int64(2*time.Second+time.Hour) || !tail.HasGrown(1) {
			t.Errorf("after %s, the first message expires at %d, want its own time in a queue that has grown", name, at)
		}
	}
}

func TestAStreamsOffsetsAreThoseOfTheCut(t *testing.T) {
	stream := Settings{Stream: StreamSettings{SegmentBytes: 1 << 20, MaxBytes: 1 << 30, FilterBytes: 16}}
	l := newTailLog(t, stream, tailPublish(nil, "a"), AppendStoreOffset(nil, 1, "reader", 0), tailPublish(nil, "b"), AppendStoreOffset(nil, 1, "reader", 1))
	caughtUp := l.replay(5, 5)
	caughtUp.Revive(l.replay(3, 3))
	for _, tail := range []*Tail{l.replay(3, 5), caughtUp} {
		if got, _ := l.finish(tail).Streams().Info(1, "reader"); got.Next != 2 || !got.HasOffset || got.Offset != 0 {
			t.Errorf("BROKEN PROMISE: the stream is %+v, want two messages and the offset 0", got)
		}
	}
}

func TestInheritedMessagesDoNotCountTowardsALengthLimit(t *testing.T) {
	for _, overflow := range []Overflow{DropHead, RejectPublish} {
		l := newTailLog(t, Settings{LimitsLength: true, MaxLength: 1, Overflow: overflow},
			tailPublish(nil, "a"), tailAck(1), tailPublish(nil, "b"), tailAck(2), tailPublish(nil, "c"))
		m := l.finish(l.replay(1, len(l.entries)))
		d := NewDispatcher(m)
		d.Inherit(m.Applied())
		for i, want := range []uint64{0, 1} { // Only the second new message exceeds the limit.
			fx := l.applyNext(m, tailPublish(d.AppendUnackedReports(nil), "new"))
			d.Applied(fx)
			lost := uint64(len(fx.Results[0].Ops))
			d.Removable(func(_ entry.QueueID, _ Cause, ranges []entry.Range) { lost += entry.Count(ranges) })
			if lost != want {
				t.Errorf("BROKEN PROMISE: in the mode %d, new message %d costs %d messages, want %d", overflow, i+1, lost, want)
			}
		}
	}
}
