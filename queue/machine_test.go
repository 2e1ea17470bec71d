package queue

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The parser reads back every field that the Append functions write.
func TestBatchIsReadAsItWasBuilt(t *testing.T) {
	ranges := []entry.Range{{First: 7, Last: 9}, {First: 1, Last: 1 << 40}}
	ops := AppendEnqueue(nil, []entry.QueueID{3, 1 << 63}, 5)
	ops = append(ops, "hello"...)
	ops = AppendSettle(ops, 4, ranges)
	ops = AppendRequeue(ops, 5, nil)
	settings := Settings{Vhost: "/", Name: "orders", AckQuorum: "majority", Expires: true, MessageTTL: 3 * time.Second, LimitsDeliveries: true, DeliveryLimit: 20,
		LimitsLength: true, MaxLength: 1000, LimitsBytes: true, MaxBytes: 1 << 40, Overflow: RejectPublishDLX, UnusedFor: time.Minute, MaxPriority: 200, SingleActive: true}
	ops = AppendCreate(ops, 6, settings)
	ops = AppendDelete(ops, 7, true)
	ops = AppendPurge(ops, 8, 300, ranges)
	ops = append(AppendEnqueueExpiring(ops, 1500*time.Microsecond, []entry.QueueID{3}, 1), '!')
	ops = AppendEnqueueExpiring(ops, -time.Second, nil, 0)
	ops = AppendEnqueueExpiring(ops, 1<<63-1, nil, 0)
	ops = AppendEnqueueExpiring(AppendPriority(ops, 9), time.Second, nil, 0)
	ops = append(AppendEnqueue(AppendPriority(AppendProducerSequence(ops, "/", "", []byte("p-1"), 300), 255), []entry.QueueID{3, 4}, 1), '?')
	ops = AppendEnqueueExpiring(AppendProducerSequence(ops, "", "shop", []byte("p"), maxSequence), time.Second, nil, 0)
	ops = AppendMarkRedelivered(AppendReserve(ops, 13, 1<<40), 14)
	ops = AppendRemoveRecipient(AppendAddRecipient(ops, 15), 16)
	ops = AppendDeleteEmpty(appendReportUnacked(ops, 17, -3, 1<<40, 9), 18, ranges)
	payload := AppendSubmission(AppendBatch(nil, -5), 11, 1000, ops)
	payload = AppendSubmission(payload, 12, 0, nil)

	var b Batch
	var op Op
	var got []string
	must(b.Open(payload))
	for b.NextSubmission() {
		got = append(got, fmt.Sprintf("at %d session %d seq %d", b.Now, b.Session, b.Seq))
		for b.NextOp(&op) {
			if op.Sequence > 0 {
				vhost, producer, user := op.Producer()
				got = append(got, fmt.Sprintf("%d of %s in %q for %q", op.Sequence, producer, vhost, user))
			}
			if op.Priority > 0 {
				got = append(got, fmt.Sprint("priority ", op.Priority))
			}
			switch op.Kind {
			case Enqueue:
				got = append(got, fmt.Sprint(op.Kind, op.Queues(), op.QueueAt(0), op.QueueAt(1), string(payload[op.Offset:op.Offset+op.Size])))
			case EnqueueExpiring:
				got = append(got, fmt.Sprint(op.Kind, op.Lifetime, op.Queues(), string(payload[op.Offset:op.Offset+op.Size])))
			case Create:
				s, err := op.Settings()
				got = append(got, fmt.Sprint(op.Kind, op.Queue, reflect.DeepEqual(s, settings), err))
			case ReportUnacked:
				got = append(got, fmt.Sprint(op.Kind, op.Queue, op.Messages, op.Bytes, op.Capacity))
			case AddRecipient, RemoveRecipient:
				got = append(got, fmt.Sprint(op.Kind, op.Session))
			default:
				got = append(got, fmt.Sprint(op.Kind, op.Queue))
				if slices.Contains([]Kind{Settle, Requeue, Purge, DeleteEmpty}, op.Kind) {
					got = append(got, fmt.Sprint(op.Ranges))
				}
			}
		}
	}
	want := []string{
		"at -5 session 11 seq 1000", "enqueue 2 3 9223372036854775808hello",
		"settle 4", "[{7 9} {1 1099511627776}]", "requeue 5", "[]",
		"create 6 true <nil>", "delete 7", "purge 8", "[{7 9} {1 1099511627776}]",
		"enqueue-expiring 1ms 1!", "enqueue-expiring 0s 0", "enqueue-expiring " + maxTTL.String() + " 0",
		"priority 9", "enqueue-expiring 1s 0",
		`300 of p-1 in "/" for ""`, "priority 255", "enqueue 2 3 4?", `9223372036854775807 of p in "" for "shop"`, "enqueue-expiring 1s 0",
		"reserve 13", "mark-redelivered 14", "add-recipient 15", "remove-recipient 16", "report-unacked 17 -3 1099511627776 9", "delete-empty 18", "[{7 9} {1 1099511627776}]", "at -5 session 12 seq 0",
	}
	normal := func(ss []string) string { return strings.ReplaceAll(strings.Join(ss, "\n"), " ", "") }
	if normal(got) != normal(want) || b.Err() != nil {
		t.Errorf("read\n%s\nwant\n%s\n%v", strings.Join(got, "\n"), strings.Join(want, "\n"), b.Err())
	}
	if err := checkOps(ops); err != nil {
		t.Error(err)
	}
}

func TestMalformedBatchesReturnDescriptiveErrors(t *testing.T) {
	sub := func(ops ...byte) []byte { return AppendSubmission(AppendBatch(nil, 1), 1, 1, ops) }
	q := []byte{1, 0, 0, 0, 0, 0, 0, 0}
	op := func(kind Kind, rest ...byte) []byte { return sub(append(append([]byte{byte(kind)}, q...), rest...)...) }
	for _, c := range []struct {
		name    string
		payload []byte
		want    string
	}{
		{"unknown batch version", []byte{2, 0}, "batch version"},
		{"truncated batch header", []byte{1, 0}, "truncated"},
		{"truncated submission", sub(1, 2, 3)[:15], "truncated"},
		{"submission longer than the batch", sub(1, 2, 3)[:20], "truncated"},
		{"unknown kind", op(99), "kind of op"},
		{"no queue", sub(byte(Settle), 1), "truncated"},
		{"more queues than bytes", sub(byte(Enqueue), 200, 200, 200, 1), "truncated list"},
		{"content longer than its ops", append(sub(byte(Enqueue), 0, 5, 'a'), "bcdef"...), "truncated"},
		{"more ranges than bytes", op(Settle, 9, 1, 1), "truncated list"},
		{"range beyond the last id", op(Settle, 1, 9, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1), "range"},
		{"truncated settings", op(Create, 9), "truncated"},
		{"settings with tags out of order", op(Create, 4, 2, 0, 1, 0), "settings at byte 3: tag"},
		{"settings with a truncated field", op(Create, 2, 2, 4), "settings at byte 2: truncated"},
		{"truncated Delete", op(Delete), "truncated"},
		{"DeleteEmpty without ranges", op(DeleteEmpty), "varint"},
		{"kind that no release wrote", op(7, 1), "kind of op"},
		{"truncated Reserve", op(Reserve, 0x80), "varint"},
		{"truncated session", sub(byte(AddRecipient), 1), "truncated"},
		{"truncated priority", sub(byte(Prioritized)), "truncated"},
		{"priority without an enqueue", sub(byte(Prioritized), 1), "truncated"},
		{"priority before the producer", sub(byte(Prioritized), 1, byte(ProducerSequence), 1, '/', 1, 'p', 1, byte(Enqueue), 0, 0), "no enqueue"},
		{"two priorities", sub(byte(Prioritized), 1, byte(Prioritized), 1, byte(Enqueue), 0, 0), "no enqueue"},
		{"no producer", sub(byte(ProducerSequence), 1, '/', 0, 1, byte(Enqueue), 0, 0), "producer"},
		{"truncated producer", sub(byte(ProducerSequence), 1, '/', 3, 'p'), "truncated"},
		{"producer name too long", sub(append(append([]byte{byte(ProducerSequence), 0, 0x80, 2}, make([]byte, 256)...), 1, byte(Enqueue), 0, 0)...), "producer"},
		{"no user", sub(byte(UserProducerSequence), 1, '/', 1, 'p', 0, 7, byte(Enqueue), 0, 0), "user of a producer"},
		{"no sequence", sub(byte(ProducerSequence), 1, '/', 1, 'p', 0, byte(Enqueue), 0, 0), "sequence"},
		{"sequence too high", sub(byte(ProducerSequence), 0, 1, 'p', 255, 255, 255, 255, 255, 255, 255, 255, 255, 1, byte(Enqueue), 0, 0), "sequence"},
		{"producer without an enqueue", sub(byte(ProducerSequence), 1, '/', 1, 'p', 7), "truncated"},
		{"two producers", sub(byte(ProducerSequence), 1, '/', 1, 'p', 7, byte(ProducerSequence), 0, 1, 'p', 7), "no enqueue"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := NewMachine().Apply(1, c.payload, &Effects{})
			if !errors.Is(err, ErrMalformed) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got error %v, want ErrMalformed containing %q", err, c.want)
			}
		})
	}
}

// Restore fails if a checkpoint is truncated at any byte, or has trailing bytes.
func TestRestoreRejectsTruncatedCheckpoints(t *testing.T) {
	var b bytes.Buffer
	must(sampleMachine().Checkpoint(&b))
	for n := range b.Len() {
		if _, err := Restore(bytes.NewReader(b.Bytes()[:n])); !errors.Is(err, ErrMalformed) {
			t.Errorf("Restore of %d of %d bytes returned %v, want ErrMalformed", n, b.Len(), err)
		}
	}
	b.WriteByte(0)
	if _, err := Restore(&b); !errors.Is(err, ErrMalformed) {
		t.Errorf("Restore with a trailing byte returned %v, want ErrMalformed", err)
	}
}

// An unknown settings field survives a checkpoint and a restore.
func TestUnknownSettingsAreKept(t *testing.T) {
	m := restored(t, sampleMachine())
	info, ok := m.Queue(1)
	if !ok || info.Settings.Name != "a" || !bytes.Equal(info.Settings.Extra, []byte{120, 1, 'x'}) {
		t.Errorf("the restored queue is %+v, want name a and the unknown field in Extra", info)
	}
}

// A submission with a hundred plain publishes has one result, with no results for individual ops.
func TestPlainPublishesShareOneResult(t *testing.T) {
	m := NewMachine()
	var fx Effects
	fill(m, 1, 1, 1)
	var ops []byte
	for range 100 {
		ops = AppendEnqueue(ops, []entry.QueueID{1}, 0)
	}
	payload := AppendSubmission(AppendBatch(nil, 1), 4, 9, ops)
	must(m.Apply(m.Applied()+1, payload, &fx))
	if len(fx.Results) != 1 || fx.Results[0].Session != 4 || fx.Results[0].Seq != 9 || fx.Results[0].Ops != nil {
		t.Errorf("the results are %+v, want one for session 4, sequence 9, without op results", fx.Results)
	}
}

// If each group kept its last payload, large messages could keep a memory alarm on forever.
func TestAMachineKeepsNoPayload(t *testing.T) {
	m := NewMachine()
	fill(m, 1, 1, 1)
	payload := AppendSubmission(AppendBatch(nil, 1), 4, 9, AppendEnqueue(nil, []entry.QueueID{1}, 0))
	kept := weak.Make(&payload[0])
	must(m.Apply(m.Applied()+1, payload, new(Effects)))
	runtime.GC()
	if kept.Value() != nil {
		t.Error("the payload of an applied entry is still in memory, want it freed")
	}
	runtime.KeepAlive(m)
}

// An entry without ops is applied and released. Raft writes such entries for its own purposes.
func TestEmptyEntriesAreReleasedAtOnce(t *testing.T) {
	m := NewMachine()
	var fx Effects
	must(m.Apply(5, nil, &fx))
	if m.Applied() != 5 || !slices.Equal(fx.Released, []uint64{5}) || len(fx.Results) != 0 {
		t.Errorf("Applied() = %d and the effects are %+v, want entry 5 applied and released, without results", m.Applied(), fx)
	}
}

// One goroutine writes a snapshot while the machine applies more entries. With -race, the test also
// shows that the snapshot and the machine share no mutable state.
func TestLaterEntriesDoNotChangeASnapshot(t *testing.T) {
	m := NewMachine()
	fill(m, 3, 20_000, 7)
	var want, got bytes.Buffer
	must(m.Checkpoint(&want))
	done := make(chan error)
	s := m.Snapshot()
	go func() { done <- s.Checkpoint(&got) }()
	var fx Effects
	for q := entry.QueueID(1); q <= 3; q++ {
		ops := AppendRequeue(nil, q, []entry.Range{{First: 100, Last: 3000}})
		ops = AppendSettle(ops, q, []entry.Range{{First: 50, Last: 700}, {First: 702, Last: 6000}})
		must(m.Apply(m.Applied()+1, AppendSubmission(AppendBatch(nil, 1), 0, 0, ops), &fx))
	}
	fill(m, 3, 20_000, 7)
	must(<-done)
	if !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Error("the snapshot's checkpoint was changed by entries that were applied later")
	}
	if s.Applied() == m.Applied() {
		t.Error("the machine applied no entry after the snapshot")
	}
}

func TestCheckpointsOfUnknownVersionsAreRefused(t *testing.T) {
	var b bytes.Buffer
	must(NewMachine().Checkpoint(&b))
	for version := range byte(checkpointVersion + 2) {
		checkpoint := bytes.Clone(b.Bytes())
		checkpoint[len(checkpointMagic)] = version
		for _, first := range []byte{copiesVersion, movedAwayVersion} {
			if version < first { // The counts before the end are all 0, and this version has one fewer.
				end := len(checkpoint) - len(checkpointEnd)
				checkpoint = slices.Delete(checkpoint, end-1, end)
			}
		}
		_, err := Restore(bytes.NewReader(checkpoint))
		if known := version >= 6 && version <= checkpointVersion; known == errors.Is(err, ErrMalformed) {
			t.Errorf("version %d: Restore returned %v, want ErrMalformed only for versions that no release wrote", version, err)
		}
	}
}
