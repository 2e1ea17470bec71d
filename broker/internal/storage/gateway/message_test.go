package gateway

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

var (
	someBytes       = []byte{1, 2}
	someRanges      = []entry.Range{{First: 5, Last: 8}}
	someSettlements = []Settlement{{Channel: 2, Queue: 3, Ranges: someRanges, Requeued: true}}
	someResults     = []queue.OpResult{{Op: 200, Kind: 2, Code: 3, N: 400}}
	someConsumer    = queue.Consumer{ID: 2, Channel: 3, Queue: 4, Exclusive: true, Prefetch: 5, MaxUnwritten: 6, Priority: -7, Precedence: 8}
	oneDelivery     = []queue.Delivery{{Consumer: 2, Channel: 3, Queue: 4, Message: 5, Ref: entry.Ref{Index: 6, Offset: 7, Size: 8}, Deliveries: 9, Redelivered: true}}
	someCounts      = QueueCounts{Ready: 1, Unacked: 2, Consumers: 3, Bytes: 4, Published: 5, Number: 6, Oldest: 7, QueueTraffic: QueueTraffic{8, 9, 10, 11, 12, 13, 0, figures.Events{}}}
	someFetch       = NewFetch(2, 3, []entry.Ref{{Index: 4, Offset: 5, Size: 6}})
	someChunkFetch  = NewFetchChunks(2, 3, ChunkRequest{chunks.Query{Queue: 4, Offset: 5, Time: 6, Hint: someRun.Place, MaxBytes: 7}, 8, true})
	someRun         = chunks.Run{Place: chunks.Place{Segment: 9, Slot: 10, Position: 11}, Data: someBytes, End: 12}
	someCopyRequest = CopyRequest{Seq: 1, Index: 4, Selected: topology.Selection{Vhost: "/", Queue: "q"}}
	someCopy        = NewCopy(2, 3, someCopyRequest)
)

// examples has a message from each constructor. The keys are the names in testdata/messages.txt.
var examples = map[string]*Message{
	"hello":                NewHello(7, 2),
	"hello-reply":          NewHelloReply(2),
	"resumed":              NewResumed(2, true),
	"not-leader":           NewNotLeader(3, 4),
	"submit":               NewSubmit(&Submission{seq: 300, Quorum: replicate.QuorumAll, Ops: someBytes, Settlements: someSettlements, MayLinger: true}),
	"submit-weak":          NewSubmit(&Submission{seq: 1, Quorum: 2, weak: true}),
	"results":              NewResults(newResult(2, raftgroup.Outcome{Index: 3, Ops: someResults})),
	"results-topology":     NewResults(newResult(2, raftgroup.Outcome{Index: 3, Topology: []topology.OpResult{{Code: 1, Name: "q"}}})),
	"results-timeout":      NewResults(newResult(2, raftgroup.Outcome{Err: raftgroup.ErrPublishTimeout})),
	"deliver":              NewDeliver(oneDelivery, [][]byte{someBytes}, []Result{{Seq: 2}}),
	"credit":               NewCredit(2, 3, someRanges),
	"limit":                NewLimit(2, 3),
	"unacked":              NewUnacked(2, 3, someRanges),
	"reassigned":           NewReassigned(2, 3, someRanges),
	"cancelled":            NewCancelled(2),
	"turn":                 NewTurn(2, Turn{Name: "n", Partition: 3, Joined: 4, Active: true}),
	"probe":                NewProbe(2, 3, ProbeRequest{chunks.Probe{Queue: 4, Oldest: 5, At: chunks.Edge{Place: someRun.Place, Offset: 6}}, 7}),
	"gap-piece":            NewGapPiece(someChunkFetch, chunks.Gap{To: chunks.Edge{Place: someRun.Place, Offset: 6}, Time: 7}),
	"reclaim":              NewReclaim(2, true),
	"read-index":           NewReadIndex(),
	"read-index-reply":     NewReadIndexReply(3),
	"reply":                NewReply(nil),
	"reply-failed":         NewReply(errors.New("why")),
	"reply-no-queue":       NewReply(queue.ErrNoQueue),
	"reply-empty":          NewReply(ErrNoMessage),
	"reply-consumer":       NewReply(queue.ErrConsumer),
	"reply-not-empty":      NewReply(ErrNotEmpty),
	"reply-in-use":         NewReply(ErrInUse),
	"reply-dead-lettering": NewReply(ErrDeadLettering),
	"attach":               NewAttach(someConsumer, 9, someRanges),
	"attach-reply":         NewAttachReply(2, 3, queue.ErrExclusiveUse),
	"detach":               NewDetach(2),
	"detach-time-out":      NewTimeOut(2, 0),
	"count-leased":         knowing(40, NewCountAs(2, Leased)),
	"count-forecast":       knowing(40, NewCountAs(2, Forecast)),
	"get":                  NewGet(2, 3, true),
	"get-reply":            NewGetReply(oneDelivery, nil, 4),
	"close":                NewClose(2),
	"dead-letter":          NewDeadLetter(2, 3, someRanges),
	"await-dead-letters":   NewAwaitDeadLetters(2),
	"purge":                NewPurge(2),
	"delete-unused":        NewDelete(2, true, false, true),
	"delete-empty":         NewDelete(2, false, true, true),
	"removed-reply":        NewRemovedReply(2),
	"transfer":             NewTransfer("b2"),
	"has-member":           NewHasMember(2),
	"has-member-reply":     NewHasMemberReply(true),
	"needed":               NewNeeded(),
	"needed-reply":         NewNeededReply([]uint64{2, 3}),
	"expiries":             {Kind: MsgExpiries, Queue: 2, Ranges: someRanges},
	"count":                knowing(13, NewCount(2)),
	"count-now":            knowing(13, NewCountNow(2, 3)),
	"count-reply":          NewCountReply(knowing(13, NewCount(2)), func(entry.QueueID) QueueCounts { return someCounts }, nil),
	"fetch":                someFetch,
	"fetched":              NewPiece(someFetch, 7, 0, someBytes),
	"fetch-chunks":         someChunkFetch,
	"fetched-chunks":       NewRunPiece(someChunkFetch, someRun, 0, 2),
	"stream":               NewStream(2, "n"),
	"stream-reply":         NewStreamReply(queue.StreamInfo{First: 1, Next: 2, LastChunk: 3, Newest: 4, Bytes: 5, Segments: 6, Offset: 7, Sequence: 8, HasSequence: true}),
	"fetched-gone":         NewFailedPiece(someFetch, log.ErrNotFound),
	"copy":                 someCopy,
	"copy-part":            NewCopy(2, 3, CopyRequest{Seq: 1, Part: BacklogPart{[]entry.QueueID{5, 6}, true}}),
	"copy-close":           NewCopy(2, 3, CopyRequest{Close: true}),
	"copy-keep-alive":      NewCopy(2, 3, CopyRequest{KeepAlive: true}),
	"copied":               NewPiece(someCopy, 7, 9, someBytes),
	"copied-size":          NewBacklogSize(someCopy, BacklogSize{Messages: 7, Bytes: 9}),
	"copied-failed":        NewFailedPiece(someCopy, errors.New("why")),
	"changes":              NewChanges(Cursor{2, 3}),
	"changes-reply":        NewChangesReply(Changes{Cursor{2, 3}, true, []entry.QueueID{4}}),
	"demand":               NewDemand(2, true),
	"demand-reply":         NewDemandReply(true),
	"browse":               NewBrowse(2, 20),
	"browse-reply":         NewBrowseReply([]entry.Ref{{Index: 3, Offset: 4, Size: 5}}),
	"time":                 NewTime(),
}

// The file testdata/messages.txt was written by version 0.2.0. Add a line for a new message, but never
// change a line.
func TestMessagesKeepTheirBytes(t *testing.T) {
	recorded, err := os.ReadFile("testdata/messages.txt")
	if err != nil {
		t.Fatal(err)
	}
	words, kinds := strings.Fields(string(recorded)), make(map[Kind]bool)
	for line := range slices.Chunk(words, 2) {
		name, want := line[0], line[1]
		kinds[examples[name].Kind] = true
		encoded := examples[name].Append(nil)
		if got := fmt.Sprintf("%x", encoded); got != want {
			t.Errorf("%s is encoded as %s, want %s", name, got, want)
		}
		if m, err := ParseMessage(encoded); err != nil || !slices.Equal(m.Append(nil), encoded) {
			t.Errorf("%s is decoded as %+v (error: %v), want it unchanged", name, m, err)
		}
		for size := range encoded {
			if _, err := ParseMessage(encoded[:size]); !errors.Is(err, ErrMalformed) {
				t.Errorf("decoding only the first %d bytes of %s returned %v, want ErrMalformed", size, name, err)
			}
		}
	}
	const otherKinds = 14 // Package peermsg records 13 kinds, and one is no longer sent.
	if len(kinds) != int(msgEnd)-1-otherKinds || len(words) != 2*len(examples) {
		t.Errorf("%d kinds and %d examples are recorded, want %d and %d", len(kinds), len(words)/2, msgEnd-1-otherKinds, len(examples))
	}
}

// knowing changes a MsgCount into the request of a broker that knows only n counts.
func knowing(n uint64, request *Message) *Message {
	request.m = n
	return request
}

func TestBrokersExchangeTheCountsThatBothKnow(t *testing.T) {
	const fieldsOf070 = 43
	all := someCounts
	all.Delayed, all.DueIn, all.Events = 14, 15, figures.Events{Deduplicated: 16, Retried: 17, ConsumerTimeouts: 18}
	all.HeldKeys, all.OverDeliveryLimit = 19, 20
	all.GetsDeadLetters, all.DeadLettered, all.ExtraMemory, all.GotNothing = true, 21, 37, 40
	all.Removed, all.Discarded = figures.Removed{22, 23, 24, 25, 26, 27, 28, 29, 30, 31}, figures.Discarded{32, 33, 34, 35, 36}
	older := all
	all.SkippedOffsets, all.Removed[figures.Damaged] = 41, 42
	for known, want := range map[uint64]QueueCounts{fieldsOf070: older, countFields: all, countFields + 1: all} {
		request, got := NewCountNow(2, 3), make([]QueueCounts, 2)
		request.m = known
		err := NewCountReply(request, func(entry.QueueID) QueueCounts { return all }, nil).Counts(got)
		if err != nil || got[0] != want || got[1] != want {
			t.Errorf("a broker that knows %d counts got %+v (error: %v), want %+v twice", known, got, err, want)
		}
	}
}

func hasSomeCounts(m *Message) bool {
	var counts [1]QueueCounts
	return m.Counts(counts[:]) == nil && counts[0] == someCounts
}

func TestReadersReturnTheArgumentsOfConstructors(t *testing.T) {
	expect := func(got, want string) {
		t.Helper()
		if got = strings.TrimSpace(got); got != want {
			t.Errorf("the reader returned %s, want %s", got, want)
		}
	}
	expect(fmt.Sprintln(examples["hello"].greeting()), "2")
	expect(fmt.Sprintln(examples["hello-reply"].greeting()), "2")
	expect(fmt.Sprintln(examples["resumed"].greeting(), examples["resumed"].paused()), "2 true")
	expect(fmt.Sprintln(examples["submit"].SubmittedSeq(), examples["submit"].SubmittedOps()), "300 [1 2]")
	expect(fmt.Sprintln(slices.Equal(examples["results"].Results[0].outcome(1).Ops, someResults)), "true")
	expect(fmt.Sprintln(examples["results-topology"].Results[0].outcome(entry.Topology).Topology[0].Name), "q")
	expect(fmt.Sprintln(examples["results-timeout"].Results[0].outcome(1).Err == raftgroup.ErrPublishTimeout), "true")
	expect(fmt.Sprintln(examples["credit"].Credit()), "3")
	expect(fmt.Sprintln(examples["limit"].Prefetch()), "3")
	expect(fmt.Sprintln(examples["reply"].Err()), "<nil>")
	expect(fmt.Sprintln(examples["reply-failed"].Err()), "why")
	expect(fmt.Sprintln(examples["reply-no-queue"].Err() == queue.ErrNoQueue), "true")
	expect(fmt.Sprintln(examples["reply-empty"].Err() == ErrNoMessage), "true")
	expect(fmt.Sprintln(examples["reply-consumer"].Err() == queue.ErrConsumer), "true")
	expect(fmt.Sprintln(examples["reply-not-empty"].Err() == ErrNotEmpty), "true")
	expect(fmt.Sprintln(examples["reply-in-use"].Err() == ErrInUse), "true")
	expect(fmt.Sprintln(examples["reply-dead-lettering"].Err() == ErrDeadLettering), "true")
	expect(fmt.Sprintln(examples["attach"].Uncredited()), "9")
	expect(fmt.Sprintln(examples["get"].NoAck()), "true")
	expect(fmt.Sprintln(examples["get-reply"].remaining()), "4")
	expect(fmt.Sprintln(examples["delete-unused"].Delete()), "true false true")
	expect(fmt.Sprintln(examples["delete-empty"].Delete()), "false true true")
	expect(fmt.Sprintln(examples["removed-reply"].removed()), "2")
	expect(fmt.Sprintln(examples["transfer"].transferTo()), "b2")
	expect(fmt.Sprintln(examples["has-member"].member()), "2")
	expect(fmt.Sprintln(examples["has-member-reply"].hasMember()), "true")
	expect(fmt.Sprintln(examples["needed-reply"].needed()), "[2 3]")
	expect(fmt.Sprintln(examples["count"].Queues(), examples["count"].IsCountNow()), "[2] false")
	expect(fmt.Sprintln(examples["count-now"].Queues(), examples["count-now"].IsCountNow()), "[2 3] true")
	expect(fmt.Sprintln(hasSomeCounts(examples["count-reply"])), "true")
	expect(fmt.Sprintln(examples["fetch"].Refs()), "[{4 5 6}] true")
	expect(fmt.Sprintln(examples["fetched"].Piece()), "7 0 [1 2]")
	expect(fmt.Sprintln(examples["fetch-chunks"].ChunkRequest()), "{{4 5 6 {9 10 11} 7 false} 8 true} true")
	expect(fmt.Sprintln(examples["fetched-chunks"].Run(someBytes)), "{{9 10 11} [1 2] 12}")
	expect(fmt.Sprintln(examples["fetched-gone"].Err() == ErrNoMessage), "true")
	expect(fmt.Sprintln(examples["copy"].CopyRequest()), fmt.Sprint(someCopyRequest))
	expect(fmt.Sprintln(examples["copy-part"].CopyRequest().Part), "{[5 6] true}")
	expect(fmt.Sprintln(examples["copy-close"].CopyRequest().Close), "true")
	expect(fmt.Sprintln(examples["copy-keep-alive"].CopyRequest().KeepAlive), "true")
	expect(fmt.Sprintln(examples["copied"].Piece()), "7 9 [1 2]")
	expect(fmt.Sprintln(examples["copied-size"].BacklogSize()), "{7 9 0 0} <nil>")
	expect(fmt.Sprintln(examples["copied-failed"].Err()), "why")
}

func TestEachCountKeepsItsReleasedPlace(t *testing.T) {
	want := QueueCounts{
		Ready: 0, Unacked: 1, Consumers: 2, Bytes: 3, Published: 4, Number: 11, Oldest: 12, Delayed: 13, DueIn: 14,
		GetsDeadLetters: true, FirstOffset: 38, Segments: 39, Gauges: figures.Gauges{HeldKeys: 18, ExtraMemory: 37},
		QueueTraffic: QueueTraffic{Delivered: 5, DeliveredNoAck: 6, Redelivered: 7, Got: 8, Acked: 9, GotNoAck: 10},
	}
	want.Events = figures.Events{
		Deduplicated: 15, Retried: 16, ConsumerTimeouts: 17, OverDeliveryLimit: 19,
		Removed: figures.Removed{22, 23, 24, 25, 26, 27, 28, 29, 30, 31},
		Fates:   figures.Fates{DeadLettered: 21, Discarded: figures.Discarded{32, 33, 34, 35, 36}},
	}
	reply := NewReply(nil)
	for place := range uint64(40) {
		reply.numbers = append(reply.numbers, place)
	}
	var got [1]QueueCounts
	if err := reply.Counts(got[:]); err != nil || got[0] != want {
		t.Errorf("the places are %+v (error: %v), want %+v", got[0], err, want)
	}
}

func TestALeaderRefusesToCarryForRelease070(t *testing.T) {
	for _, request := range []*Message{examples["expiries"], {Kind: MsgTime, Queue: 2}} {
		if NewTimeReply(request, 5).Err() == nil {
			t.Errorf("the request %+v succeeds, want an error: its sender would take the reply for an empty list", request)
		}
	}
}
