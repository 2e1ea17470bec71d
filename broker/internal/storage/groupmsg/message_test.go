package groupmsg

import (
	"encoding/hex"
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
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

type submission = raftgroup.Submission

var (
	someBytes       = []byte{1, 2}
	someRanges      = []entry.Range{{First: 5, Last: 8}}
	someRefs        = []entry.Ref{{Index: 3, Offset: 4, Size: 5}}
	someSettlements = []Settlement{{Channel: 2, Queue: 3, Ranges: someRanges, Requeued: true}}
	someResults     = []queue.OpResult{{Op: 200, Kind: 2, Code: 3, N: 400}}
	someConsumer    = queue.Consumer{ID: 2, Channel: 3, Queue: 4, Exclusive: true, Prefetch: 5, MaxUnwritten: 6, Priority: -7, Precedence: 8}
	oneDelivery     = []queue.Delivery{{Consumer: 2, Channel: 3, Queue: 4, Message: 5, Ref: entry.Ref{Index: 6, Offset: 7, Size: 8}, Deliveries: 9, Redelivered: true}}
	someCounts      = QueueCounts{Ready: 1, Unacked: 2, Consumers: 3, Bytes: 4, Published: 5, Number: 6, Oldest: 7, QueueTraffic: QueueTraffic{8, 9, 10, 11, 12, 13, 0, figures.Events{}}}
	twoQueues       = CountNow{Queues: []entry.QueueID{2, 3}, known: 43}
	someRun         = chunks.Run{Place: chunks.Place{Segment: 9, Slot: 10, Position: 11}, Data: someBytes, End: 12}
	someGap         = chunks.Gap{From: chunks.Edge{Place: chunks.Place{Segment: 9}}, To: chunks.Edge{Place: someRun.Place, Offset: 6}, Time: 7}
	someEntry       = entry.Entry{Term: 4, Index: 5, Kind: 1, Payload: someBytes}
	someFetch       = toReplica(BodyRequest{Refs: []entry.Ref{{Index: 4, Offset: 5, Size: 6}}})
	someCopy        = toReplica(CopyRequest{Seq: 1, Index: 4, Selected: topology.Selection{Vhost: "/", Queue: "q"}})
)

func toReplica(b Body) Message { return Message{Group: 2, Call: 3, Body: b} }

func witnessed(b Body) Message {
	return Message{Group: 1, Term: 5, Call: 9, Witness: Witness{Term: 5, Voter: 6}, Body: b}
}

// The keys of these three tables are the names in testdata/messages.txt.

// bodies were recorded in an empty envelope.
var bodies = map[string]Body{
	"hello":                    Hello{Session: 7, Greeting: 2},
	"hello-reply":              Accepted{Greeting: 2},
	"resumed":                  Resumed{Greeting: 2, WasPaused: true},
	"resumed-reply":            Resumed{Greeting: 2},
	"submit":                   &Submit{Submission: submission{Seq: 300, Quorum: replicate.QuorumAll, Ops: someBytes, MayLinger: true}, Settlements: someSettlements},
	"submit-weak":              &Submit{Submission: submission{Seq: 1, Quorum: 2}, IsWeak: true},
	"submit-may-wait":          &Submit{Submission: submission{Seq: 1, MayWait: true}, Settlements: []Settlement{{NotByAck: true}, {Rejected: true}, {Dependent: true}}},
	"results-topology":         Results{{2, raftgroup.Outcome{Index: 3, Topology: []topology.OpResult{{Code: 1, Name: "q"}}}}},
	"results-timeout":          Results{{2, raftgroup.Outcome{Err: raftgroup.ErrPublishTimeout}}},
	"results-failed":           Results{{2, raftgroup.Outcome{Err: errors.New("why")}}, {Seq: 3}},
	"results":                  Results{{2, raftgroup.Outcome{Index: 3, Ops: someResults}}},
	"deliver":                  Deliver{Deliveries: oneDelivery, Bodies: [][]byte{someBytes}, Results: Results{{Seq: 2}}},
	"deliver-annotated":        Deliver{Deliveries: []queue.Delivery{{Message: 5, NoAck: true, Acquired: 6, Annotations: "a"}}},
	"credit":                   Credit{Consumer: 2, Deliveries: 3, Written: someRanges},
	"credit-stream-acks":       Credit{Consumer: 2, StreamAcks: 3},
	"limit":                    Limit{Channel: 2, Prefetch: 3},
	"unacked":                  Unacked{Channel: 2, Queue: 3, Messages: someRanges},
	"unacked-of-link":          Unacked{Channel: 2, Queue: 3, Messages: someRanges, OfLink: true},
	"reassigned":               Reassigned{Channel: 2, Queue: 3, Messages: someRanges},
	"cancelled":                Cancelled{Consumer: 2},
	"turn":                     SetTurn{2, Turn{Name: "n", Partition: 3, Joined: 4, Active: true}},
	"turn-epoch":               SetTurn{2, Turn{Epoch: 5}},
	"attach":                   Attach{Consumer: someConsumer, Uncredited: 9, Held: someRanges},
	"attach-flags":             Attach{Consumer: queue.Consumer{NoAck: true, IsVisitor: true}},
	"attach-other-flags":       Attach{Consumer: queue.Consumer{OfLink: true, IsOnlooker: true}},
	"detach":                   Detach{Consumer: 2},
	"detach-time-out":          TimeOut{Queue: 2},
	"detach-time-out-consumer": TimeOut{Queue: 2, Consumer: 3},
	"reclaim":                  Reclaim{Consumer: 2, Drains: true},
	"get":                      Get{Channel: 2, Queue: 3, NoAck: true},
	"close":                    Close{Channel: 2},
	"close-sent-away":          Close{Channel: 2, IsSentAway: true},
	"dead-letter":              DeadLetter{Channel: 2, Queue: 3, Messages: someRanges},
	"await-dead-letters":       AwaitDeadLetters{Queue: 2},
	"purge":                    Purge{Queue: 2},
	"delete-first":             Delete{Queue: 2},
	"delete-unused":            Delete{Queue: 2, IfUnused: true, DeadLettered: true},
	"delete-empty":             Delete{Queue: 2, IfEmpty: true, DeadLettered: true},
	"transfer":                 Transfer{To: "b2"},
	"has-member":               HasMember{ID: 2},
	"needed":                   AskNeeded{},
	"read-index":               ReadIndex{},
	"expiries":                 OldMove{Queue: 2, Messages: someRanges},
	"time":                     AskTime{},
	"count":                    Count{Queue: 2, known: 13},
	"count-leased":             Count{Queue: 2, Reading: Leased, known: 40},
	"count-forecast":           Count{Queue: 2, Reading: Forecast, known: 40},
	"count-now":                CountNow{Queues: twoQueues.Queues, known: 13},
	"changes":                  AskChanges{Since: Cursor{2, 3}},
	"demand":                   AwaitDemand{Queue: 2, Known: true},
	"browse":                   Browse{Queue: 2, Limit: 20},
	"locate":                   Locate{Queue: 2, Message: 5},
	"stream":                   DescribeStream{Queue: 2, Name: "n"},
	"stream-search":            SearchStream{Queue: 2, Since: 3},
	"stream-names":             AskNames{Queue: 2},
	"stream-retention":         AskRetention{Queue: 2, Offsets: []uint64{3, 4}},
}

var messages = map[string]Message{
	"not-leader":            {Group: 3, Term: 4, Body: NotLeader{}},
	"get-witnessed":         witnessed(Get{Channel: 2, Queue: 3}),
	"read-index-witnessed":  witnessed(ReadIndex{}),
	"count-witnessed":       witnessed(Count{Queue: 2, known: 43}),
	"count-now-witnessed":   witnessed(twoQueues),
	"fetch":                 someFetch,
	"fetch-chunks":          toReplica(ChunkRequest{chunks.Query{Queue: 4, Offset: 5, Time: 6, Hint: someRun.Place, MaxBytes: 7}, 8, true}),
	"fetch-chunks-retained": toReplica(ChunkRequest{Query: chunks.Query{Queue: 4, Retained: true}}),
	"fetch-entry":           toReplica(EntryRequest{entry.Position{Term: 4, Index: 5}, 6}),
	"probe":                 toReplica(ProbeRequest{chunks.Probe{Queue: 4, Oldest: 5, At: someGap.To}, 7}),
	"fetched":               someFetch.Answer(Piece{Offset: 7, Data: someBytes}),
	"fetched-chunks":        someFetch.Answer(RunPiece(someRun, 0, 2)),
	"gap-piece":             someFetch.Answer(GapPiece(someGap)),
	"fetched-entry":         someFetch.Answer(EntryPiece(someEntry, EntryState{}, 1, 2)),
	"fetched-gone":          someFetch.Failure(log.ErrNotFound),
	"fetched-failed":        someFetch.Failure(errors.New("why")),
	"copy":                  someCopy,
	"copy-part":             toReplica(CopyRequest{Seq: 1, Part: BacklogPart{[]entry.QueueID{5, 6}, true}}),
	"copy-close":            toReplica(CopyRequest{Close: true}),
	"copy-keep-alive":       toReplica(CopyRequest{KeepAlive: true}),
	"copy-follow":           toReplica(CopyRequest{Seq: 1, Follow: true}),
	"copy-complete":         toReplica(CopyRequest{Seq: 2, Complete: true}),
	"copied":                someCopy.Answer(Piece{Offset: 7, Total: 9, Data: someBytes}),
	"copied-size":           someCopy.Answer(SizePiece(BacklogSize{Messages: 7, Bytes: 9})),
	"copied-size-delayed":   someCopy.Answer(SizePiece(BacklogSize{7, 9, 10, 11})),
	"copied-failed":         someCopy.Failure(errors.New("why")),
	"copied-gone":           someCopy.Failure(log.ErrNotFound),
}

var replies = map[string]exampleReply{
	"reply":                  failed(nil),
	"reply-failed":           failed(RemoteError("why")),
	"reply-no-queue":         failed(queue.ErrNoQueue),
	"reply-empty":            failed(ErrNoMessage),
	"reply-consumer":         failed(queue.ErrConsumer),
	"reply-not-empty":        failed(ErrNotEmpty),
	"reply-in-use":           failed(ErrInUse),
	"reply-dead-lettering":   failed(ErrDeadLettering),
	"reply-moved":            failed(ErrMoved),
	"attach-reply":           packed(Attached{Consumer: 2, Precedence: 3, Err: queue.ErrExclusiveUse}, (*Reply).Attached),
	"get-reply":              packed(Got{Deliveries: oneDelivery, Remaining: 4}, (*Reply).Got),
	"get-reply-body":         packed(Got{Deliveries: oneDelivery, Bodies: [][]byte{someBytes}, Remaining: 4}, (*Reply).Got),
	"removed-reply":          packed(Removed{Messages: 2}, (*Reply).Removed),
	"has-member-reply":       packed(Membership{IsMember: true}, (*Reply).Membership),
	"needed-reply":           packed(Needed{IDs: []uint64{2, 3}}, (*Reply).Needed),
	"read-index-reply":       packed(Committed{Index: 3}, (*Reply).Committed),
	"time-reply":             packed(Time{UnixNano: 3}, (*Reply).Time),
	"changes-reply":          packed(Changes{Cursor{2, 3}, true, []entry.QueueID{4}}, (*Reply).Changes),
	"demand-reply":           packed(Demand{Exists: true}, (*Reply).Demand),
	"browse-reply":           packed(Places{Refs: someRefs}, withoutError((*Reply).Places)),
	"stream-reply":           packed(Stream{queue.StreamInfo{First: 1, Next: 2, LastChunk: 3, Newest: 4, Bytes: 5, Segments: 6, Offset: 7, Sequence: 8, HasSequence: true}}, (*Reply).Stream),
	"stream-reply-turn":      packed(Stream{queue.StreamInfo{HasOffset: true, Turn: 9}}, (*Reply).Stream),
	"stream-reply-jumps":     packed(Stream{queue.StreamInfo{LacksRoom: true, Jumps: chunks.Jumps("").With(3, 7)}}, (*Reply).Stream),
	"stream-search-reply":    packed(Found{Offset: 2, ChunkTime: 3}, (*Reply).Found),
	"stream-names-reply":     packed(Names{Info: queue.StreamInfo{First: 1}, All: []chunks.Named{{Name: "n"}}}, withoutError((*Reply).Names)),
	"stream-retention-reply": packed(Retention{Used: []float64{0, 0.5}}, (*Reply).Retention),
	"count-reply":            counted(Count{known: 13}.Answer(someCounts, nil), 1, nil),
	"count-reply-no-queue":   counted(Count{known: 43}.Answer(someCounts, queue.ErrNoQueue), 1, queue.ErrNoQueue),
	"count-now-reply":        counted(twoQueues.Answer(func(entry.QueueID) QueueCounts { return someCounts }), 2, nil),
}

// exampleReply is a reply, with a function that reports whether another one unpacks to the same content.
type exampleReply struct {
	reply   *Reply
	matches func(*Reply) bool
}

func failed(err error) exampleReply {
	return exampleReply{NewReply(err), func(r *Reply) bool { return r.Err() == err }}
}

func packed[T interface{ Reply() *Reply }](content T, unpack func(*Reply) T) exampleReply {
	return exampleReply{content.Reply(), func(r *Reply) bool { return describe(unpack(r)) == describe(content) }}
}

func withoutError[T any](unpack func(*Reply) (T, error)) func(*Reply) T {
	return func(r *Reply) (none T) {
		if content, err := unpack(r); err == nil {
			return content
		}
		return none
	}
}

func counted(reply *Reply, queues int, err error) exampleReply {
	return exampleReply{reply, func(r *Reply) bool {
		got := make([]QueueCounts, queues)
		return r.Counts(got) == nil && r.Err() == err && slices.Equal(got, slices.Repeat([]QueueCounts{someCounts}, queues))
	}}
}

// describe doesn't tell an empty list from nil.
func describe(v any) string { return fmt.Sprintf("%T%+[1]v", v) }

// recordedBytes reads testdata/messages.txt, which has the bytes of earlier builds. Add a line for a new message, but
// never change a line.
func recordedBytes(t *testing.T) map[string][]byte {
	text, err := os.ReadFile("testdata/messages.txt")
	testsupport.Must(t, err)
	all := make(map[string][]byte)
	for line := range slices.Chunk(strings.Fields(string(text)), 2) {
		all[line[0]], err = hex.DecodeString(line[1])
		testsupport.Must(t, err)
	}
	return all
}

func example(name string) Message {
	if r, isReply := replies[name]; isReply {
		return Message{Body: r.reply}
	}
	if m, hasEnvelope := messages[name]; hasEnvelope {
		return m
	}
	return Message{Body: bodies[name]}
}

func TestMessagesKeepTheirBytes(t *testing.T) {
	recorded := recordedBytes(t)
	for name, want := range recorded {
		if got := example(name).Append(nil); !slices.Equal(got, want) {
			t.Errorf("%s is encoded as %x, want %x", name, got, want)
		}
	}
	if want := len(bodies) + len(messages) + len(replies); len(recorded) != want {
		t.Errorf("%d messages are recorded, want %d", len(recorded), want)
	}
}

func TestRecordedBytesDecodeToTheirMessages(t *testing.T) {
	for name, encoded := range recordedBytes(t) {
		want := example(name)
		if name == "results" { // It was recorded for group 0, which is the topology.
			want.Group, encoded[2] = 1, 1
		}
		got, err := Parse(encoded)
		testsupport.Must(t, err)
		if !slices.Equal(got.Append(nil), encoded) {
			t.Errorf("%s changes when it is decoded and encoded again", name)
		}
		if r, isReply := replies[name]; isReply {
			if !r.matches(got.Body.(*Reply)) {
				t.Errorf("%s is decoded as %+v, want the content of %+v", name, got.Body, r.reply)
			}
		} else if describe(got.Body) != describe(want.Body) || got.Witness != want.Witness {
			t.Errorf("%s is decoded as %s with %v, want %s with %v", name, describe(got.Body), got.Witness, describe(want.Body), want.Witness)
		}
		for size := range encoded {
			if _, err := Parse(encoded[:size]); !errors.Is(err, ErrMalformed) {
				t.Errorf("decoding only the first %d bytes of %s returned %v, want ErrMalformed", size, name, err)
			}
		}
	}
}

func TestEachKindIsRecorded(t *testing.T) {
	isRecorded := make(map[kind]bool)
	for _, encoded := range recordedBytes(t) {
		isRecorded[kind(encoded[1])] = true
	}
	for k := range kindEnd + 1 {
		f := frame{kind: k}
		if _, err := Parse(f.append(nil)); (err == nil) != isRecorded[k] {
			t.Errorf("kind %d is recorded: %t, but decoding it returns %v", k, isRecorded[k], err)
		}
	}
}

func TestARefusalKeepsItsQueue(t *testing.T) {
	want := []queue.OpResult{{Op: 1, Kind: queue.Enqueue, Code: queue.Full, N: 1, Queue: 1 << 60}, someResults[0]}
	got, err := Parse(Message{Group: 1, Body: Results{{2, raftgroup.Outcome{Ops: want}}}}.Append(nil))
	testsupport.Must(t, err)
	if ops := got.Body.(Results)[0].Outcome.Ops; !slices.Equal(ops, want) {
		t.Errorf("got %+v, want %+v", ops, want)
	}
}

func TestATimeRequestThatNamesAQueueIsOfAnOldMove(t *testing.T) {
	f := frame{kind: kindTime, queue: 2, n: 4, m: 3}
	if got := f.body(); describe(got) != describe(OldMove{Queue: 2}) {
		t.Errorf("the request is decoded as %s, want an OldMove", describe(got))
	}
}

func TestPiecesDescribeTheirData(t *testing.T) {
	piece := func(name string) Piece { return messages[name].Body.(Piece) }
	gap, isGap := piece("gap-piece").Gap(someGap.From)
	_, isRunAGap := piece("fetched-chunks").Gap(someGap.From)
	size, err := piece("copied-size-delayed").BacklogSize()
	testsupport.Must(t, err)
	good, ofGood := piece("fetched-entry").Entry(5, someBytes)
	_, ofDamaged := EntryPiece(someEntry, EntryState{true, true}, 0, 2).Entry(5, someBytes)
	for _, pair := range [][2]any{
		{piece("fetched-chunks").Run(someBytes), someRun},
		{gap, someGap}, {isGap, true}, {isRunAGap, false},
		{good, someEntry}, {ofGood, EntryState{}}, {ofDamaged, EntryState{true, true}},
		{size, BacklogSize{7, 9, 10, 11}},
		{piece("fetched").Err(), nil},
		{piece("fetched-gone").Err(), ErrNoMessage},
		{piece("copied-gone").Err(), RemoteError(log.ErrNotFound.Error())},
		{piece("copied").Answers(someCopy.Body), true},
		{piece("copied").Answers(CopyRequest{Seq: 2}), false},
	} {
		if got, want := describe(pair[0]), describe(pair[1]); got != want {
			t.Errorf("a piece gives %s, want %s", got, want)
		}
	}
}

func TestATimeoutKeepsItsIdentityBetweenBrokers(t *testing.T) {
	m, err := Parse(example("results-timeout").Append(nil))
	testsupport.Must(t, err)
	testsupport.ExpectError(t, "the outcome", m.Body.(Results)[0].Outcome.Err, raftgroup.ErrPublishTimeout)
}

func TestThePathOfAMessageIsEncodedWithoutAnAllocation(t *testing.T) {
	buffer := make([]byte, 0, 256)
	for _, name := range []string{"submit", "results", "deliver", "credit", "get", "get-reply"} {
		m := example(name)
		if n := testing.AllocsPerRun(10, func() { m.Append(buffer) }); n > 0 {
			t.Errorf("encoding %s takes %v allocations, want none", name, n)
		}
	}
}
