package gateway

import (
	"slices"
	"strings"
	"time"
)

// This file has the constructors and readers of the messages that package cluster uses. These
// messages belong to no group.

// Applied is a broker's progress in the topology's log, and its view of the cluster.
type Applied struct {
	// Index is the index of the last entry that the broker has applied. Applied.Flushed is also an
	// index: if a queue was relocated at or before that index, the broker has no publish in flight to
	// the queue's former group.
	Index, Flushed uint64
	// Phase is the broker's cluster.Phase. FormatLevel is the highest format level that it can read.
	Phase, FormatLevel uint64
	Replicas, Groups   int
}

// NewApplied announces the sender's progress.
func NewApplied(a Applied) *Message {
	return &Message{Kind: MsgApplied, seq: a.Index, numbers: []uint64{a.Flushed}, Call: a.Phase, code: a.FormatLevel, n: uint64(a.Replicas), m: uint64(a.Groups)}
}

// Applied reads a MsgApplied.
func (m *Message) Applied() Applied {
	a := Applied{Index: m.seq, Phase: m.Call, FormatLevel: m.code, Replicas: int(m.n), Groups: int(m.m)}
	if len(m.numbers) > 0 {
		a.Flushed = m.numbers[0]
	}
	return a
}

// NewWiped tells the receiver that the receiver's data is lost. The first argument is the receiver's
// current incarnation. Below format level 1, the encoded member list is empty.
func NewWiped(incarnation uint64, replicas, groups int, members []byte) *Message {
	return &Message{Kind: MsgWiped, seq: incarnation, n: uint64(replicas), m: uint64(groups), data: members}
}

// Wiped reads a MsgWiped.
func (m *Message) Wiped() (incarnation uint64, replicas, groups int, members []byte) {
	return m.seq, int(m.n), int(m.m), m.data
}

// NewReplace says that an operator has replaced a broker by a new incarnation.
func NewReplace(broker string, incarnation uint64) *Message {
	return &Message{Kind: MsgReplace, text: broker, seq: incarnation}
}

// NewIncarnation announces which incarnation the sender has on record for a broker.
func NewIncarnation(broker string, incarnation uint64) *Message {
	return &Message{Kind: MsgIncarnation, text: broker, seq: incarnation}
}

// Incarnation reads a MsgReplace or MsgIncarnation.
func (m *Message) Incarnation() (broker string, incarnation uint64) { return m.text, m.seq }

// NewStatus announces the sender's status: the URLs that clients can connect to, the reason why it
// blocks publishers, its clock in Unix milliseconds, and its usage of limits (see
// cluster.Cluster.UseElsewhere).
func NewStatus(addresses []string, alarm string, sent int64, uses []uint64) *Message {
	return &Message{Kind: MsgStatus, text: strings.Join(addresses, " "), data: []byte(alarm), seq: uint64(sent), numbers: uses}
}

// Status reads a MsgStatus.
func (m *Message) Status() (addresses []string, alarm string, sent int64, uses []uint64) {
	return strings.Fields(m.text), string(m.data), int64(m.seq), m.numbers
}

// MarkDiskNearlyFull adds to a MsgStatus that the sender's disk is nearly full. Releases up to 0.6.0 ignore the flag.
func (m *Message) MarkDiskNearlyFull() { m.n = flagBits(true) }

// IsDiskNearlyFull reads the flag of a MsgStatus.
func (m *Message) IsDiskNearlyFull() bool { return m.flag(0) }

// NewCatchUp announces that the sender helps a mirror to catch up, and rests after the given time.
func NewCatchUp(left time.Duration) *Message { return &Message{Kind: MsgCatchUp, n: uint64(left)} }

// NewSlowDown asks the sender of a MsgCatchUp to lower its rate, and not to raise it for the given time.
func NewSlowDown(hold time.Duration) *Message { return &Message{Kind: MsgSlowDown, n: uint64(hold)} }

// Duration reads a MsgCatchUp or MsgSlowDown.
func (m *Message) Duration() time.Duration { return time.Duration(m.n) }

// NewAsk carries a request between the HTTP APIs of two brokers.
func NewAsk(call uint64, request []byte) *Message {
	return &Message{Kind: MsgAsk, Call: call, data: request}
}

// NewAnswer answers a MsgAsk. An empty answer means that the broker is busy or the answer is too large.
func NewAnswer(call uint64, answer []byte) *Message {
	return &Message{Kind: MsgAnswer, Call: call, data: answer}
}

// Payload returns a copy of the request in a MsgAsk, or of the answer in a MsgAnswer.
func (m *Message) Payload() []byte { return slices.Clone(m.data) }

// Vouch is a question to a voter of the topology, or its answer: see package freshness.
type Vouch struct {
	// Boot identifies the asking process, and Round numbers its questions.
	Boot, Round uint64
	// In an answer, Voter is the sender's raft id, and Landmark is its replicate.Node.LastLandmark.
	Voter, Landmark uint64
}

// NewVouch returns a MsgVouch or a MsgVouched.
func NewVouch(kind Kind, v Vouch) *Message {
	return &Message{Kind: kind, seq: v.Boot, Call: v.Round, n: v.Voter, m: v.Landmark}
}

// Vouch reads a MsgVouch or a MsgVouched.
func (m *Message) Vouch() Vouch { return Vouch{Boot: m.seq, Round: m.Call, Voter: m.n, Landmark: m.m} }

// NewSiteQuestion is like NewAsk, for package standby. A broker answers it even if it serves no clients.
func NewSiteQuestion(call uint64, question []byte) *Message {
	return &Message{Kind: MsgSite, Call: call, data: question}
}
