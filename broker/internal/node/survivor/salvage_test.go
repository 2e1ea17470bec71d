package survivor

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

const lostCluster = 5

var (
	cutTime   = time.Unix(1_700_000_000, 0)
	aStream   = queue.Settings{Stream: queue.StreamSettings{SegmentBytes: 1 << 20, MaxBytes: 1 << 30, FilterBytes: 16}}
	longerAgo = cutTime.Add(-time.Minute)
)

// lostBroker is a broker of a lost site with two queue groups. It has a replica only of group 1.
type lostBroker struct {
	*Survivor
	t    *testing.T
	last entry.Position
}

// newLostBroker returns a broker whose first entry creates queue 1. The name "" leaves the queue out of the topology.
func newLostBroker(t *testing.T, name string, settings queue.Settings) *lostBroker {
	store, err := log.Open("/log", log.Options{Files: memdisk.New(1).Mount(), SegmentBytes: 64 << 10})
	testsupport.Must(t, err)
	s := &Survivor{
		ID: lostCluster, data: t.TempDir(), log: store, topology: topology.New(),
		layout: placement.NewLayout(placement.LayoutConfig{Self: "b1", Groups: 2}, nil, 1),
	}
	t.Cleanup(func() { testsupport.Must(t, s.Close()) })
	b := &lostBroker{Survivor: s, t: t, last: entry.Position{Term: 1}}
	if name != "" {
		q := &topology.Queue{Vhost: "/", Name: name, Durable: true, Type: "classic"}
		if settings.Stream.Enabled() {
			q.Type = "stream"
		}
		b.declare(q)
	}
	b.store(longerAgo, queue.AppendCreate(nil, 1, settings))
	return b
}

// declare makes q the topology's queue 1.
func (b *lostBroker) declare(q *topology.Queue) {
	q.ID, q.Group = 1, 1
	b.changeTopology(topology.AppendDeclareQueue(nil, q))
	if b.topology.QueueByID(1) == nil {
		b.t.Fatalf("the topology refuses the queue %q", q.Name)
	}
}

func (b *lostBroker) changeTopology(ops []byte, err error) {
	testsupport.Must(b.t, err)
	index := b.topology.Applied() + 1
	testsupport.Must(b.t, b.topology.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops), new(topology.Effects)))
}

// store appends an entry for each of the given submissions.
func (b *lostBroker) store(at time.Time, submissions ...[]byte) {
	for _, ops := range submissions {
		b.last.Index++
		payload := queue.AppendSubmission(queue.AppendBatch(nil, at.UnixNano()), 1, b.last.Index, ops)
		written := make(chan error, 1)
		b.log.Append(log.Append{
			Group: 1, Entries: []log.Entry{{Term: b.last.Term, Index: b.last.Index, Payload: payload}}, Done: func(err error) { written <- err },
		})
		testsupport.Must(b.t, <-written)
	}
}

// salvage reads the brokers after a cut at entry 2 of group 1.
func salvage(t *testing.T, brokers ...*lostBroker) (Salvaged, *backupfile.Reader) {
	t.Helper()
	var survivors []*Survivor
	for _, b := range brokers {
		survivors = append(survivors, b.Survivor)
	}
	var file bytes.Buffer
	found, err := Salvage(survivors, &apitypes.Takeover{From: lostCluster, CompleteUpTo: cutTime, Indexes: map[uint32]uint64{1: 2}}, "test", &file)
	testsupport.Must(t, err)
	backup, err := backupfile.NewReader(&file)
	testsupport.Must(t, err)
	return found, backup
}

// expectBodies reads all messages of a backup.
func expectBodies(t *testing.T, backup *backupfile.Reader, want ...string) {
	t.Helper()
	var bodies []string
	for {
		var m backupfile.Message
		err := backup.Next(&m)
		if errors.Is(err, io.EOF) {
			break
		}
		testsupport.Must(t, err)
		content, err := entry.ParseContent(m.Content)
		testsupport.Must(t, err)
		bodies = append(bodies, string(content.Body))
		if !m.Copies[0].Redelivered {
			t.Errorf("BROKEN PROMISE: %q lacks the redelivered flag", content.Body)
		}
	}
	if !slices.Equal(bodies, want) || backup.Head.Messages != uint64(len(want)) {
		t.Errorf("the backup has %q and counts %d, want %q", bodies, backup.Head.Messages, want)
	}
}

func TestASalvageSkipsWhatTheStandbyHadOfTheSameLeader(t *testing.T) {
	b := newLostBroker(t, "q", queue.Settings{})
	b.store(cutTime, publish("at the cut"), publish("crossed"), publish("lost"))
	for term, want := range map[uint64]uint64{b.last.Term: 3, b.last.Term + 1: 2} {
		takeover := &apitypes.Takeover{Indexes: map[uint32]uint64{1: 2}, Groups: []apitypes.TakenGroup{{}, {Term: term, Index: 3}}}
		if got := b.sharedWith(takeover, 1); got != want {
			t.Errorf("BROKEN PROMISE: if the standby's entry 3 has the term %d, the salvage begins after %d, want %d", term, got, want)
		}
	}
}

func TestASalvageTakesTheMessagesAfterTheCut(t *testing.T) {
	b := newLostBroker(t, "q", queue.Settings{})
	b.store(cutTime, publish("at the cut"), publish("first"), publish("second"))
	found, backup := salvage(t, b)
	expectBodies(t, backup, "first", "second")
	if backup.Topology.QueueByID(1) == nil {
		t.Error("the backup lacks the queue of its messages")
	}
	if !slices.Equal(found.Unread, []uint32{2}) {
		t.Errorf("the groups %v are reported as left out, want group 2", found.Unread)
	}
}

func TestASalvageTakesTheReplicaWithTheLatestEntry(t *testing.T) {
	deposed, latest := newLostBroker(t, "q", queue.Settings{}), newLostBroker(t, "q", queue.Settings{})
	deposed.store(cutTime, publish("at the cut"), publish("replaced"), publish("replaced too"))
	latest.store(cutTime, publish("at the cut"))
	latest.last.Term++
	latest.store(cutTime, publish("confirmed"))
	_, backup := salvage(t, deposed, latest)
	expectBodies(t, backup, "confirmed")
}

func TestASalvageRefusesAnotherClustersData(t *testing.T) {
	own, foreign := newLostBroker(t, "q", queue.Settings{}), newLostBroker(t, "q", queue.Settings{})
	foreign.ID++
	if _, err := Salvage([]*Survivor{own.Survivor, foreign.Survivor}, &apitypes.Takeover{From: lostCluster}, "test", io.Discard); err == nil {
		t.Error("the data of another cluster are salvaged, want a refusal")
	}
}

func TestASalvageLeavesOutWhatNobodyWouldRestore(t *testing.T) {
	for _, c := range []struct {
		what, name string
		settings   queue.Settings
		stored     time.Time
	}{
		{"a deleted queue", "", queue.Settings{}, cutTime},
		{"a deleted stream", "", aStream, cutTime},
		{"a trace", traces.StreamPrefix + "x", aStream, cutTime},
		{"a stream that ends before the cut", "s", aStream, longerAgo},
	} {
		b := newLostBroker(t, c.name, c.settings)
		b.store(c.stored, publish("a"), publish("b"))
		if found, _ := salvage(t, b); found.Messages > 0 || found.Queues > 0 {
			t.Errorf("%s is salvaged: %+v, want nothing", c.what, found)
		}
	}
}

func TestASalvageLeavesOutAnExchangesHistory(t *testing.T) {
	b := newLostBroker(t, "", queue.Settings{})
	exchange := &topology.Exchange{Vhost: "/", Name: "x", Kind: topology.RecentHistoryKind, Durable: true}
	b.changeTopology(topology.AppendDeclareExchange(nil, exchange))
	b.declare(exchange.HistoryQueue())
	b.store(cutTime, publish("at the cut"), publish("after the cut"))
	_, backup := salvage(t, b)
	expectBodies(t, backup)
}

// The head's counts choose the backup's version, and so keep an older release from misreading it.
func TestASalvageCountsDelayedAndReturnedMessages(t *testing.T) {
	b := newLostBroker(t, "q", queue.Settings{})
	retried := queue.AppendRestored(queue.AppendRetryState(nil, queue.RetryState{Acquired: 2, Pause: time.Hour}), &queue.Backlogged{})
	delayed := queue.AppendDelay(nil, queue.Delay{For: time.Hour})
	b.store(cutTime, publish("at the cut"), append(retried, publish("retried")...), append(delayed, publish("delayed")...))
	if _, backup := salvage(t, b); backup.Head.Delayed != 2 || backup.Head.Returned != 1 {
		t.Errorf("the head counts %d delayed and %d returned, want 2 and 1", backup.Head.Delayed, backup.Head.Returned)
	}
}

func TestASalvagedMessageKeepsItsAnnotations(t *testing.T) {
	b := newLostBroker(t, "q", queue.Settings{})
	annotations, _ := entry.AppendAnnotation(nil, []byte("\xa3\x07x-opt-k"), []byte("\xa1\x06marked")) // a symbol and a string of AMQP 1.0
	b.store(cutTime, queue.AppendTrim(nil), publish("a"), queue.AppendAnnotate(nil, 1, 1, entry.Annotations(annotations)))
	_, backup := salvage(t, b)
	var m backupfile.Message
	testsupport.Must(t, backup.Next(&m))
	if !bytes.Contains(m.Content, []byte("marked")) {
		t.Errorf("the message lacks its annotation: %q", m.Content)
	}
}

func TestASalvagedStreamBeginsShortlyBeforeTheCut(t *testing.T) {
	b := newLostBroker(t, "s", aStream)
	b.store(longerAgo, publish("long before the cut"), queue.AppendStoreOffset(nil, 1, "reader", 0))
	b.store(cutTime.Add(-overlap/2), publish("stamped by a slow clock"))
	b.store(cutTime.Add(time.Second), publish("after the cut"))
	found, backup := salvage(t, b)
	if !slices.Equal(found.Streams, []string{"s.salvaged in /"}) {
		t.Errorf("the salvaged streams are %q, want s under a new name", found.Streams)
	}
	var parts []chunks.Part
	var content []byte
	for {
		part, err := backup.NextStreamPart()
		testsupport.Must(t, err)
		if part == nil {
			break
		}
		parts, content = append(parts, *part), append(content, part.Chunks...)
	}
	if len(parts) == 0 || !bytes.Contains(content, []byte("after the cut")) {
		t.Fatal("BROKEN PROMISE: the backup lacks the stream's last message")
	}
	if parts[0].First != 1 || found.Messages != 2 {
		t.Errorf("the stream begins at offset %d and counts %d, want 1 and 2", parts[0].First, found.Messages)
	}
	if names := parts[len(parts)-1].Names; len(names) > 0 {
		t.Errorf("the stream has %d stored offsets, want none", len(names))
	}
}

func TestASalvagedStreamsNameFitsAShortString(t *testing.T) {
	longest := strings.Repeat("s", 255-len(salvagedSuffix))
	for name, want := range map[string]string{longest: longest + ".salvaged", longest + "s": "ab.salvaged"} {
		if got := salvagedName(&topology.Queue{ID: 0xab, Name: name}); got != want {
			t.Errorf("a name of %d bytes becomes one of %d, want %d", len(name), len(got), len(want))
		}
	}
}
