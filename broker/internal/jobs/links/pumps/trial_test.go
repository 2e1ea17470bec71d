package pumps

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// countingQueue is a source that counts each return of a message, and keeps the order.
type countingQueue struct {
	Source
	keys           []string // the routing key of each message, or "" once the message is acked
	counts         []int64
	out            chan *message
	prefetch, next int
}

func (q *countingQueue) deliver(n int) {
	for ; n > 0 && q.next < len(q.keys); q.next++ {
		if key := q.keys[q.next]; key != "" {
			q.out <- &message{tag: uint64(q.next), out: Outgoing{Exchange: "x", Key: key}, returns: q.counts[q.next]}
			q.counts[q.next]++
			n--
		}
	}
}

func (q *countingQueue) consume(prefetch int, trial bool) (<-chan *message, error) {
	q.out, q.prefetch, q.next = make(chan *message, len(q.keys)), prefetch, 0
	return q.out, q.widen(trial)
}

func (q *countingQueue) widen(byOne bool) error {
	if byOne {
		q.deliver(1)
	} else {
		q.deliver(q.prefetch)
	}
	return nil
}

func (q *countingQueue) ack(acks []ack) error {
	for _, a := range acks {
		q.keys[a.tag] = ""
		if a.multiple {
			clear(q.keys[:a.tag])
		}
	}
	return nil
}

func (*countingQueue) check() error            { return nil }
func (*countingQueue) release(*message)        {}
func (*countingQueue) isFull() bool            { return false }
func (*countingQueue) exactlyOnce() *once      { return nil }
func (*countingQueue) failed() <-chan struct{} { return nil }
func (*countingQueue) Failure() error          { return nil }
func (*countingQueue) close(bool) error        { return nil }

// keyedDestination stores a message with the key "good", nacks one with the key "full", and
// lacks the exchange for the key "denied". It returns the other messages.
type keyedDestination struct {
	Destination
	returned bool
	bound    chan struct{} // once it is closed, every key has a queue
	closed   error
}

func (d *keyedDestination) publish(batch []*message) error {
	for _, m := range batch {
		if m.out.Key == "denied" {
			d.closed = amqp091.ErrClosed
			return d.closed
		}
		a := &answer{done: make(chan struct{}), acked: m.out.Key != "full"}
		close(a.done)
		m.confirm, m.returned = a, a.acked && m.out.Key != "good" && !base.IsClosed(d.bound)
		d.returned = d.returned || m.returned
	}
	return nil
}

func (d *keyedDestination) takeReturns([]*message) (reason string, err error) {
	if d.returned {
		reason, d.returned = "no route", false
	}
	return reason, nil
}

func (d *keyedDestination) hasReturns() bool      { return d.returned }
func (*keyedDestination) unfit(*message) string   { return "" }
func (*keyedDestination) mayRefuse(*message) bool { return false }
func (*keyedDestination) failed() <-chan struct{} { return nil }
func (d *keyedDestination) Failure() error        { return d.closed }
func (*keyedDestination) refusal() *amqp091.Error { return &amqp091.Error{Code: amqp091.NotFound} }
func (d *keyedDestination) reopen() (bool, error) { d.closed = nil; return false, nil }

func TestRestartsCountAgainstAtMostTwoMessages(t *testing.T) {
	for _, c := range []struct {
		name, keys string
		before     int64  // the count that each message has at the start
		want       string // after three attempts: the count of each message, or - if it has passed
	}{
		{"a full destination", "full full full full", 0, "3 0 0 0"},
		{"no route at all", "a a a a", 0, "3 3 1 1"},
		{"no route for many keys", "a b c d", 0, "3 3 1 1"},
		{"no route, after an earlier return", "a b c d", 1, "4 4 1 1"},
		{"a missing exchange", "denied denied denied denied", 0, "3 3 1 1"},
		{"one counted message stops no other", "a good good good", 1, "4 - - -"},
		{"new messages stop no other", "a b c good", 0, "3 3 1 -"},
		{"two counted messages stop the others", "a b good good", 1, "4 4 1 1"},
		{"a stored message ends the trial once", "a good b c", 1, "4 - 4 2"},
		{"a full queue behind a missing route", "a full full full", 1, "4 4 1 1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := &countingQueue{keys: strings.Fields(c.keys), counts: []int64{c.before, c.before, c.before, c.before}}
			for range 3 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				a := &link.Attempt{Config: &link.Config{Logger: slog.New(slog.DiscardHandler)}}
				p := &Pump{Prefetch: 10, Cautious: true, Redial: func(context.Context) (Destination, error) { return nil, amqp091.ErrClosed }}
				err := p.Transfer(ctx, a, q, &keyedDestination{})
				if ctx.Err() == nil {
					t.Errorf("%s: the pump has ended early: %v", c.name, err)
				}
				cancel()
			}
			got := strings.Fields(strings.Trim(fmt.Sprint(q.counts), "[]"))
			for i, key := range q.keys {
				if key == "" {
					got[i] = "-"
				}
			}
			if got := strings.Join(got, " "); got != c.want {
				t.Errorf("%s: the delivery counts are %q, want %q", c.name, got, c.want)
			}
		})
	}
}

func TestALinkIsDownWhileItsTrialStalls(t *testing.T) {
	for keys, want := range map[string]string{
		"a b good":    "terminated: the link takes no more messages",
		"a good good": "running: messages stay unacked",
		"a full good": "running: the destination refuses messages",
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			q, to := &countingQueue{keys: strings.Fields(keys), counts: []int64{1, 1, 1}}, &keyedDestination{bound: make(chan struct{})}
			a := &link.Attempt{Config: &link.Config{Logger: slog.New(slog.DiscardHandler)}}
			a.OnDown = func(err error) { a.Failed(err.Error()) }
			go (&Pump{Prefetch: 10, Cautious: true}).Transfer(ctx, a, q, to)
			<-time.After(time.Minute) // The clock is synctest's.
			synctest.Wait()
			if l := a.Status(); !strings.HasPrefix(l.State+": "+l.Reason, want) {
				t.Errorf("%s: the link is %s: %s, want %q", keys, l.State, l.Reason, want)
			}
			close(to.bound)
			<-time.After(time.Minute) // The clock is synctest's.
			synctest.Wait()
			if l := a.Status(); !strings.Contains(keys, "full") && (l.State != apitypes.LinkRunning || l.Reason != "" || l.Passed != 3) {
				t.Errorf("%s: with a route, the link is %+v, want it to run and pass all messages", keys, l)
			}
		})
	}
}
