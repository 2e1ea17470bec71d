package peermsg

import (
	"fmt"
	"strings"
	"time"
)

// This file maps each message to a frame and back. A frame has general-purpose fields (call, seq, n, m, code, text,
// data and numbers), whose names say nothing about their content. Each kind of message uses them in its own way.

// The kinds share their numbers with those of package groupmsg. A new kind takes the next free number there.
const (
	kindApplied      = 24
	kindWiped        = 25
	kindReplace      = 26
	kindIncarnation  = 27
	kindStatus       = 28
	kindQuestion     = 36
	kindAnswer       = 37
	kindCatchUp      = 45
	kindSlowDown     = 46
	kindVouch        = 47
	kindVouched      = 48
	kindSiteQuestion = 50

	kindReplicaQuestion = 51
)

// diskNearlyFullBit is a flag in the field n of the frame that carries a Status.
const diskNearlyFullBit = 1

// Is reports whether b begins like a message of this package, and so is no groupmsg.Message.
func Is(b []byte) bool {
	if len(b) < 2 || b[0] != protocolVersion {
		return false
	}
	switch b[1] {
	case kindApplied, kindWiped, kindReplace, kindIncarnation, kindStatus, kindQuestion, kindAnswer,
		kindCatchUp, kindSlowDown, kindVouch, kindVouched, kindSiteQuestion, kindReplicaQuestion:
		return true
	}
	return false
}

// Append appends the encoding of a message to dst. It uses a type switch, because a call of an interface method
// would make the message escape to the heap.
func Append(dst []byte, message Message) []byte {
	var f frame
	switch m := message.(type) {
	case Applied:
		f = frame{
			kind: kindApplied, seq: m.Index, numbers: []uint64{m.Flushed}, call: m.Phase,
			code: m.FormatLevel, n: uint64(m.Replicas), m: uint64(m.Groups),
		}
	case Wiped:
		f = frame{kind: kindWiped, seq: m.Incarnation, n: uint64(m.Replicas), m: uint64(m.Groups), data: m.Members}
	case Replace:
		f = frame{kind: kindReplace, text: m.Broker, seq: m.Incarnation}
	case Incarnation:
		f = frame{kind: kindIncarnation, text: m.Broker, seq: m.Incarnation}
	case Status:
		f = frame{kind: kindStatus, text: strings.Join(m.Addresses, " "), data: []byte(m.Alarm), seq: uint64(m.Sent), numbers: m.Uses}
		f.call, f.m, f.code = m.Era, uint64(m.Time), uint64(m.Guess)
		if m.IsDiskNearlyFull {
			f.n = diskNearlyFullBit
		}
	case Question:
		f = frame{kind: kindQuestion, call: m.Call, data: m.Payload}
	case Answer:
		f = frame{kind: kindAnswer, call: m.Call, data: m.Payload}
	case CatchUp:
		f = frame{kind: kindCatchUp, n: uint64(m.Left)}
	case SlowDown:
		f = frame{kind: kindSlowDown, n: uint64(m.Hold)}
	case Vouch:
		f = frame{kind: kindVouch, seq: m.Boot, call: m.Round, n: m.Voter, m: m.Landmark}
	case Vouched:
		f = frame{kind: kindVouched, seq: m.Boot, call: m.Round, n: m.Voter, m: m.Landmark}
	case ReplicaQuestion:
		f = frame{kind: kindReplicaQuestion, call: m.Call}
	case SiteQuestion:
		f = frame{kind: kindSiteQuestion, call: m.Call, data: m.Payload}
	}
	return f.append(dst)
}

// Parse decodes a message. The result aliases b. Errors: errMalformed.
func Parse(b []byte) (Message, error) {
	f, err := parseFrame(b)
	if err != nil {
		return nil, err
	}
	switch f.kind {
	case kindApplied:
		return Applied{Index: f.seq, Flushed: f.firstNumber(), Phase: f.call, FormatLevel: f.code, Replicas: int(f.n), Groups: int(f.m)}, nil
	case kindWiped:
		return Wiped{Incarnation: f.seq, Replicas: int(f.n), Groups: int(f.m), Members: f.data}, nil
	case kindReplace:
		return Replace{Broker: f.text, Incarnation: f.seq}, nil
	case kindIncarnation:
		return Incarnation{Broker: f.text, Incarnation: f.seq}, nil
	case kindStatus:
		return Status{
			Addresses: strings.Fields(f.text), Alarm: string(f.data), IsDiskNearlyFull: f.n&diskNearlyFullBit != 0,
			Sent: int64(f.seq), Uses: f.numbers, Era: f.call, Time: int64(f.m), Guess: int64(f.code),
		}, nil
	case kindQuestion:
		return Question{Call: f.call, Payload: f.data}, nil
	case kindAnswer:
		return Answer{Call: f.call, Payload: f.data}, nil
	case kindCatchUp:
		return CatchUp{Left: time.Duration(f.n)}, nil
	case kindSlowDown:
		return SlowDown{Hold: time.Duration(f.n)}, nil
	case kindVouch:
		return Vouch{Boot: f.seq, Round: f.call, Voter: f.n, Landmark: f.m}, nil
	case kindVouched:
		return Vouched{Boot: f.seq, Round: f.call, Voter: f.n, Landmark: f.m}, nil
	case kindReplicaQuestion:
		return ReplicaQuestion{Call: f.call}, nil
	case kindSiteQuestion:
		return SiteQuestion{Call: f.call, Payload: f.data}, nil
	}
	return nil, fmt.Errorf("%w: kind %d", errMalformed, f.kind)
}
