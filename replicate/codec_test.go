package replicate

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// plain returns a normalized copy of m, so that unset fields and zero fields compare equal.
func plain(m *raftpb.Message) *raftpb.Message {
	p := &raftpb.Message{
		Type: m.GetType().Enum(), From: new(m.GetFrom()), Term: new(m.GetTerm()), LogTerm: new(m.GetLogTerm()),
		Index: new(m.GetIndex()), Commit: new(m.GetCommit()), Reject: new(m.GetReject()), RejectHint: new(m.GetRejectHint()),
	}
	if len(m.GetContext()) > 0 {
		p.Context = m.GetContext()
	}
	for _, e := range m.GetEntries() {
		entry := &raftpb.Entry{Type: e.GetType().Enum(), Term: new(e.GetTerm()), Index: new(e.GetIndex())}
		if len(e.GetData()) > 0 {
			entry.Data = e.GetData()
		}
		p.Entries = append(p.Entries, entry)
	}
	return p
}

func same(t *testing.T, got, want *raftpb.Message) {
	t.Helper()
	if g, w := plain(got), plain(want); !proto.Equal(g, w) {
		t.Fatalf("the message differs:\ngot  %v\nwant %v", g, w)
	}
}

func TestMessageIsParsedByEachRecipient(t *testing.T) {
	want := appendOf(7, 6, 100, 99, Entry{Term: 6, Index: 101, Payload: []byte("a")}, Entry{Term: 7, Index: 102, Kind: 2}, Entry{Term: 7, Index: 103, Payload: []byte("bc")})
	to := []uint64{1, 5, 1 << 63}
	b := AppendMessage([]byte("frame"), to, want)[5:]
	head := AppendMessageHead(nil, to, want)
	for _, e := range want.GetEntries() {
		head = append(head, e.GetData()...)
	}
	if !bytes.Equal(head, b) {
		t.Errorf("head plus payloads is %x, want the output of AppendMessage, %x", head, b)
	}
	for _, id := range to {
		m, err := ParseMessage(b, id)
		if err != nil || m.GetTo() != id {
			t.Fatalf("parsing for member %d returned %v, %v, want a message addressed to it", id, m, err)
		}
		same(t, m, want)
	}
	if m, err := ParseMessage(b, 2); m != nil || err != nil {
		t.Errorf("member 2 got %v, %v, want nil, nil: it is not a recipient", m, err)
	}
}

func TestParsedPayloadAliasesInput(t *testing.T) {
	b := AppendMessage(nil, []uint64{1}, appendOf(1, 1, 1, 1, Entry{Term: 1, Index: 2, Payload: []byte("payload")}))
	m, err := ParseMessage(b, 1)
	testsupport.Must(t, err)
	data := m.GetEntries()[0].GetData()
	if &data[0] != &b[len(b)-len("payload")] || cap(data) != len(data) {
		t.Error("the payload was copied, or has spare capacity")
	}
}

func TestACutOffMessageIsRefused(t *testing.T) {
	m := appendOf(300, 6, 100, 99, Entry{Term: 6, Index: 101, Payload: []byte("a")}, Entry{Term: 7, Index: 102, Payload: []byte("bc")})
	m.RejectHint, m.Context = new(uint64(5)), []byte("context")
	b := AppendMessage(nil, []uint64{1, 2}, m)
	for n := range b {
		if m, err := ParseMessage(b[:n], 1); !errors.Is(err, errMessage) {
			t.Errorf("parsing %d of %d bytes returned %v, %v, want ErrMessage", n, len(b), m, err)
		}
	}
	_, err := ParseMessage(append(b, 0), 1)
	testsupport.ExpectError(t, "parsing with a trailing byte", err, errMessage)
}

// FuzzCodec checks that a round trip through this codec does not change a message. It checks two kinds
// of messages: sendable ones that protobuf decodes from the input, and those that this codec decodes.
func FuzzCodec(f *testing.F) {
	for _, m := range []*raftpb.Message{
		appendOf(1, 1, 1, 1, Entry{Term: 1, Index: 2, Payload: []byte("x")}, Entry{Term: 1, Index: 3, Kind: 1}),
		{Type: raftpb.MsgAppResp.Enum(), From: new(uint64(2)), Index: new(uint64(9)), Reject: new(true), RejectHint: new(uint64(4)), LogTerm: new(uint64(3))},
		{Type: raftpb.MsgVote.Enum(), From: new(uint64(2)), Term: new(uint64(1 << 40)), Context: []byte("CampaignTransfer")},
	} {
		b, err := proto.Marshal(m)
		testsupport.Must(f, err)
		f.Add(b, uint64(1), uint64(2))
		f.Add(AppendMessage(nil, []uint64{1, 2}, m), uint64(1), uint64(2))
	}
	f.Fuzz(func(t *testing.T, b []byte, one, other uint64) {
		if m := new(raftpb.Message); proto.Unmarshal(b, m) == nil && sendable(m) == nil {
			ours := AppendMessage(nil, []uint64{other, one}, m)
			got, err := ParseMessage(ours, one)
			testsupport.Must(t, err)
			same(t, got, m)
		}
		parsed, err := ParseMessage(b, one)
		if (err != nil && !errors.Is(err, errMessage)) || (err == nil && parsed != nil && sendable(parsed) != nil) {
			t.Fatalf("ParseMessage returned %v, %v, want a sendable message, nil or ErrMessage", parsed, err)
		}
		if parsed == nil {
			return
		}
		theirs, err := proto.Marshal(parsed)
		testsupport.Must(t, err)
		again := new(raftpb.Message)
		testsupport.Must(t, proto.Unmarshal(theirs, again))
		got, err := ParseMessage(AppendMessage(nil, []uint64{one}, again), one)
		testsupport.Must(t, err)
		same(t, got, parsed)
	})
}

func FuzzParseMembers(f *testing.F) {
	f.Add(AppendMembers(nil, Members{Voters: []uint64{1, 2, 3}, Learners: []uint64{1 << 63}, AutoLeave: true}))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, rest, err := ParseMembers(b)
		if err != nil {
			if !errors.Is(err, ErrMembers) {
				t.Fatalf("ParseMembers returned %v, want ErrMembers", err)
			}
			return
		}
		again, more, err := ParseMembers(AppendMembers(nil, m))
		if err != nil || len(more) > 0 || fmt.Sprint(again) != fmt.Sprint(m) || len(rest) > len(b) {
			t.Fatalf("a round trip turns %+v into %+v, with %d bytes left and error %v; want no change", m, again, len(more), err)
		}
	})
}

func TestIdenticalAppendsShareOneEnvelope(t *testing.T) {
	message := func(to, index uint64, entries int, commit uint64) *raftpb.Message {
		m := appendOf(3, 3, index, commit)
		m.To = &to
		for i := range entries {
			m.Entries = append(m.Entries, fromLog(Entry{Term: 3, Index: index + 1 + uint64(i)}))
		}
		return m
	}
	beat := func(to, commit uint64) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), To: &to, From: new(uint64(2)), Term: new(uint64(3)), Commit: &commit}
	}
	vote := &raftpb.Message{Type: raftpb.MsgVote.Enum(), To: new(uint64(4)), From: new(uint64(2)), Term: new(uint64(3))}
	var envelopes []Envelope
	for _, c := range []struct {
		name     string
		messages []*raftpb.Message
		want     string
	}{
		{"appends with the same entries", []*raftpb.Message{message(1, 5, 2, 4), message(3, 5, 2, 4), message(4, 5, 2, 5)}, "[1 3 4] 5+2 commit 5"},
		{"appends with different entries", []*raftpb.Message{message(1, 5, 2, 4), message(3, 5, 1, 4), message(4, 4, 2, 4)}, "[1] 5+2 commit 4, [3] 5+1 commit 4, [4] 4+2 commit 4"},
		{"two appends for each member", []*raftpb.Message{message(1, 5, 2, 4), message(1, 7, 1, 4), message(3, 5, 2, 4), message(3, 7, 1, 4)},
			"[1 3] 5+2 commit 4, [1 3] 7+1 commit 4"},
		{"each member's order is kept", []*raftpb.Message{message(1, 5, 2, 4), message(3, 7, 1, 4), message(3, 5, 2, 4)},
			"[1] 5+2 commit 4, [3] 7+1 commit 4, [3] 5+2 commit 4"},
		{"duplicates for one member stay separate", []*raftpb.Message{message(1, 5, 0, 4), message(1, 5, 0, 4)}, "[1] 5+0 commit 4, [1] 5+0 commit 4"},
		{"heartbeats with the same commit index", []*raftpb.Message{beat(1, 4), beat(3, 3), beat(4, 4)}, "[1 4] 0+0 commit 4, [3] 0+0 commit 3"},
		{"vote requests stay separate", []*raftpb.Message{vote, vote}, "[4] 0+0 commit 0, [4] 0+0 commit 0"},
		{"no messages", nil, ""},
	} {
		envelopes = Coalesce(envelopes[:0], c.messages)
		var got []byte
		for i, e := range envelopes {
			if i > 0 {
				got = append(got, ", "...)
			}
			got = fmt.Appendf(got, "%v %d+%d commit %d", e.To, e.Message.GetIndex(), len(e.Message.GetEntries()), e.Message.GetCommit())
		}
		if string(got) != c.want {
			t.Errorf("%s: the envelopes are %s, want %s", c.name, got, c.want)
		}
	}
}

// BenchmarkCodec encodes one append for two mirrors, and decodes it once, as each mirror would.
func BenchmarkCodec(b *testing.B) {
	for _, c := range []struct{ entries, size int }{{1, 100}, {1, 1 << 10}, {1, 64 << 10}, {16, 64 << 10}, {1000, 100}} {
		m := appendOf(7, 7, 1000, 999)
		for i := range c.entries {
			m.Entries = append(m.Entries, fromLog(Entry{Term: 7, Index: 1001 + uint64(i), Payload: make([]byte, c.size)}))
		}
		to := []uint64{1, 2}
		buffer := AppendMessage(nil, to, m)
		b.Run(fmt.Sprintf("append/%dx%d", c.entries, c.size), func(b *testing.B) {
			b.ReportAllocs()
			b.SetBytes(int64(len(buffer)))
			for b.Loop() {
				buffer = AppendMessage(buffer[:0], to, m)
			}
		})
		b.Run(fmt.Sprintf("head/%dx%d", c.entries, c.size), func(b *testing.B) {
			var head []byte
			b.ReportAllocs()
			for b.Loop() {
				head = AppendMessageHead(head[:0], to, m)
			}
		})
		b.Run(fmt.Sprintf("parse/%dx%d", c.entries, c.size), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := ParseMessage(buffer, 2); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run(fmt.Sprintf("protobuf/%dx%d", c.entries, c.size), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				encoded, err := proto.Marshal(m)
				if err != nil {
					b.Fatal(err)
				}
				if err := proto.Unmarshal(encoded, new(raftpb.Message)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// AppendMessage appends the whole encoding of m.
func AppendMessage(dst []byte, to []uint64, m *raftpb.Message) []byte {
	dst = AppendMessageHead(dst, to, m)
	for _, e := range m.GetEntries() {
		dst = append(dst, e.GetData()...)
	}
	return dst
}
