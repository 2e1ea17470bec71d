package links

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// stampedQueue is a destination that drops a message whose stamp it knows.
type stampedQueue struct {
	known  map[stamp]bool
	bodies []string
}

// attempt passes messages with the given ids, in a new attempt of a link. A "+" marks a redelivery.
func (q *stampedQueue) attempt(r *runner, firstID entry.MessageID, bodies string) {
	server := serverWith(entry.IdentityCapability, entry.LinkProducerCapability)
	o := newOnce(r.newAttempt(r.status("b1")), server, server, true)
	for i, word := range strings.Fields(bodies) {
		body, isRedelivered := strings.CutSuffix(word, "+")
		identity := entry.Identity{Message: firstID + entry.MessageID(i)}.Append(nil)
		s := o.take(&amqp091.Delivery{Body: []byte(body), Redelivered: isRedelivered, Headers: amqp091.Table{entry.IdentityKey: identity}})
		if !q.known[s] {
			q.known[s] = true
			q.bodies = append(q.bodies, body)
		}
	}
}

func TestASourceThatReusesIdentitiesLosesNoMessage(t *testing.T) {
	other := "c" // The checksums have a random seed, and these two must differ.
	for checksumOf(&amqp091.Delivery{Body: []byte(other)}) == checksumOf(&amqp091.Delivery{Body: []byte("a")}) {
		other += "c"
	}
	for _, c := range []struct {
		name     string
		attempts []string // the ids of each begin at the last but one of a block
		want     string
	}{
		{"true repeats", []string{"a b c", "a+ b+ c+ d"}, "a b c d"},
		{"other messages", []string{"a b c", "d e f g"}, "a b c d e f g"},
		{"equal messages", []string{"a a", "a a"}, "a a a a"},
		{"other messages that went to a dead consumer first", []string{"a b", other + "+ b+"}, "a b " + other + " b"},
		{"true repeats of the other messages", []string{"a b", "c d", "c+ d+ e"}, "a b c d e"},
		{"the same snapshot twice", []string{"a", "b", "c"}, "a b c"},
	} {
		q := &stampedQueue{known: map[stamp]bool{}}
		r := &runner{planned: new(planned), config: new(Config)}
		for _, bodies := range c.attempts {
			q.attempt(r, idsPerProducer-2, bodies)
		}
		if got := strings.Join(q.bodies, " "); got != c.want {
			t.Errorf("%s: the destination has %q, want %q", c.name, got, c.want)
		}
	}
}

func TestASnapshotOlderThanTheLedgerLosesNoMessage(t *testing.T) {
	q := &stampedQueue{known: map[stamp]bool{}}
	r := &runner{planned: new(planned), config: new(Config)}
	for number := range entry.MessageID(maxLedgerPages + 1) {
		q.attempt(r, number*idsPerProducer, "old")
	}
	q.attempt(r, 0, "new")
	if last := q.bodies[len(q.bodies)-1]; last != "new" || len(r.ledger.pages) > maxLedgerPages {
		t.Errorf("the last message is %q, and the ledger has %d pages; want new, and at most %d", last, len(r.ledger.pages), maxLedgerPages)
	}
}

// A link that has restarted lacks the salts of its predecessor, so an ordinary message must get none.
func TestForgottenPagesOfOnePriorityDoubleNothingOfAnother(t *testing.T) {
	const lowerPriority entry.MessageID = 1 << 54
	q := &stampedQueue{known: map[stamp]bool{}}
	r := &runner{planned: new(planned), config: new(Config)}
	for number := range entry.MessageID(maxLedgerPages + 1) {
		q.attempt(r, lowerPriority+number*idsPerProducer, "ordinary")
	}
	q.bodies = nil
	q.attempt(r, 1, "urgent")
	successor := &runner{planned: new(planned), config: new(Config)}
	q.attempt(successor, 1, "urgent+")
	if got := strings.Join(q.bodies, " "); got != "urgent" {
		t.Errorf("the destination has %q, want the message once", got)
	}
}
