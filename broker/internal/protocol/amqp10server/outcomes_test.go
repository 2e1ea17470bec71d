package amqp10server

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// dispositions describes frames as "accepted 1-2, rejected 4-4".
func dispositions(t *testing.T, frames []byte) string {
	t.Helper()
	names := map[uint64]string{amqp10.Accepted: "accepted", amqp10.Rejected: "rejected"}
	var all []string
	for len(frames) > 0 {
		var f amqp10.Frame
		size, err := f.Cut(frames, math.MaxUint32)
		testsupport.Must(t, err)
		if size == 0 || f.Descriptor != amqp10.Disposition {
			t.Fatalf("got %x, want a disposition", frames)
		}
		outcome := names[f.Fields[dispositionState].Composite(new(amqp10.Fields))]
		all = append(all, fmt.Sprintf("%s %d-%d", outcome, f.Fields[dispositionFirst].Or(0), f.Fields[dispositionLast].Or(0)))
		frames = frames[size:]
	}
	return strings.Join(all, ", ")
}

// The links of a session share its delivery ids. So an id between two messages of one link belongs to another
// link, whose message may not be stored.
func TestAnOutcomeCoversOnlyTheMessagesOfItsConfirm(t *testing.T) {
	for name, c := range map[string]struct {
		messages []sent
		refused  uint64 // the tag that gets a nack first, or 0
		stored   uint64 // the tag of a multiple ack
		want     string
	}{
		"a run":             {[]sent{{id: 0}, {id: 1}, {id: 2}}, 0, 3, "accepted 0-2"},
		"a later message":   {[]sent{{id: 0}, {id: 1}, {id: 2}}, 0, 2, "accepted 0-1"},
		"another link":      {[]sent{{id: 1}, {id: 2}, {id: 4}, {id: 8}, {id: 9}}, 0, 5, "accepted 1-2, accepted 4-4, accepted 8-9"},
		"a refused message": {[]sent{{id: 1}, {id: 2}, {id: 3}}, 2, 3, "rejected 2-2, accepted 1-1, accepted 3-3"},
		"a settled message": {[]sent{{id: 1}, {id: 2, settled: true}, {id: 3}}, 0, 3, "accepted 1-1, accepted 3-3"},
		"ids that wrap":     {[]sent{{id: math.MaxUint32}, {id: 0}, {id: 1}}, 0, 3, "accepted 4294967295-4294967295, accepted 0-1"},
	} {
		s := sink{link: &link{conn: &connection{}, session: &session{}}}
		s.conn.Connection = new(messaging.Connection) // A nack asks it for missing brokers.
		for _, m := range c.messages {
			s.unconfirmed.Add(m)
		}
		var frames []byte
		if c.refused != 0 {
			frames = s.AppendNack(frames, c.refused)
		}
		frames = s.AppendAck(frames, c.stored, true)
		if got := dispositions(t, frames); got != c.want {
			t.Errorf("%s: the client is told %q, want %q", name, got, c.want)
		}
	}
}
