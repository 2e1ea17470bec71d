package health

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A report begins a datagram, which may go on with the beats of package elect. Times are uvarints, in microseconds. The
// state and the cause are one byte each: an index into "states", and a figure. A name begins with its length.
//
//	1 | 'h' | sent | network | disk | lag | write | state | cause | own | others | flags | n | n × { name | sent | held }

// errReport is returned for a report that can't be decoded.
var errReport = errors.New("health: malformed report")

var reportHead = []byte{1, 'h'}

var states = []apitypes.HealthState{apitypes.Well, apitypes.Recovering, apitypes.Sick, apitypes.Stalled}

// report is what a broker tells the others about itself.
type report struct {
	sent    time.Duration // on the sender's clock
	figures figures       // at referenceRank
	write   time.Duration // how long the pending write has waited
	verdict verdict
	echoes  []echo
}

// verdict is a broker's judgement of itself. The zero value stands for a well broker.
type verdict struct {
	state   apitypes.HealthState
	finding finding
	sitsOut bool
	// hangs is true while one write takes much too long, and then until the broker has the changes that have skipped
	// it meanwhile. It is known long before the state changes.
	hangs bool
}

// echo returns the time of a report to its sender: see links.go.
type echo struct {
	to         string
	sent, held time.Duration
}

// HasReport reports whether a datagram begins with a report.
func HasReport(datagram []byte) bool { return bytes.HasPrefix(datagram, reportHead) }

func (r *report) append(dst []byte) []byte {
	v := r.verdict
	dst = append(dst, reportHead...)
	dst = appendTimes(dst, r.sent)
	dst = appendTimes(dst, r.figures[:]...)
	dst = appendTimes(dst, r.write)
	dst = append(dst, byte(slices.Index(states, v.state)), byte(v.finding.figure))
	dst = appendTimes(dst, v.finding.own, v.finding.others)
	dst = varint.AppendFlags(dst, v.sitsOut, v.hangs)
	dst = binary.AppendUvarint(dst, uint64(len(r.echoes)))
	for _, e := range r.echoes {
		dst = varint.AppendBytes(dst, e.to)
		dst = appendTimes(dst, e.sent, e.held)
	}
	return dst
}

func appendTimes(dst []byte, times ...time.Duration) []byte {
	for _, t := range times {
		dst = binary.AppendUvarint(dst, uint64(max(t, 0).Microseconds()))
	}
	return dst
}

// parseReport decodes the report that begins a datagram, and returns the rest. It keeps only the echo for the broker
// "self". REQUIRES: HasReport.
func parseReport(datagram []byte, self string) (r report, rest []byte, err error) {
	in := varint.NewReader(datagram[len(reportHead):])
	r.sent = readTime(&in)
	for i := range r.figures {
		r.figures[i] = readTime(&in)
	}
	r.write = readTime(&in)
	r.verdict.state = states[in.AtMost(uint64(len(states)-1))]
	r.verdict.finding.figure = figure(in.AtMost(uint64(figureCount - 1)))
	r.verdict.finding.own = readTime(&in)
	r.verdict.finding.others = readTime(&in)
	in.Flags(&r.verdict.sitsOut, &r.verdict.hangs)
	for range in.Count(3) { // An echo has at least 3 bytes.
		to, sent, held := in.Bytes(), readTime(&in), readTime(&in)
		if string(to) == self {
			r.echoes = append(r.echoes, echo{self, sent, held})
		}
	}
	return r, in.Rest(), in.Err(errReport)
}

func readTime(in *varint.Reader) time.Duration {
	const longest = 1 << 52 // 142 years, in microseconds
	return time.Duration(in.AtMost(longest)) * time.Microsecond
}
