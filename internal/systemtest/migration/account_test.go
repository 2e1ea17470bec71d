package migration

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/ledger"
)

// side is the old broker or the new cluster.
type side int

const (
	oldSide side = iota
	newSide
	partnerSide // the other end of the old broker's links
)

func (s side) String() string { return [...]string{"RabbitMQ", "MirrorMQ", "the partner"}[s] }

// idsPerPublisher is the size of each publisher's range of message ids.
const idsPerPublisher = 1_000_000

// delivery is one copy of a message that a consumer has received.
type delivery struct {
	id      int
	side    side
	flagged bool // the copy had the redelivered flag, or the header that stands for the flag
}

// account records the messages of one queue. It is safe for concurrent use.
type account struct {
	ledger ledger.Ledger[int]
	mu     struct {
		sync.Mutex
		publishers int
		complaints []string
	}
}

// newPublisher returns the first id of a new range.
func (a *account) newPublisher() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.publishers++
	return a.mu.publishers * idsPerPublisher
}

func (a *account) confirm(id int) { a.ledger.Confirm(id) }

func (a *account) receive(d delivery) { a.ledger.Deliver(d.id, d.side.String(), d.flagged) }

// complain records that a message has arrived damaged.
func (a *account) complain(format string, args ...any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.mu.complaints) < 3 {
		a.mu.complaints = append(a.mu.complaints, fmt.Sprintf(format, args...))
	}
}

// doubt records that a side was killed, which may have lost its consumers' acks. The migration is not the cause of those
// repeats. Call it when the side has recovered.
func (a *account) doubt(killed side) { a.ledger.Doubt(killed.String()) }

// newest returns the highest confirmed id, or 0.
func (a *account) newest() int {
	return slices.Max(append(a.ledger.Select(ledger.Message.IsConfirmed), 0))
}

// arrivedAfter reports whether a message with a higher id than the given one has arrived on a side.
func (a *account) arrivedAfter(id int, on side) bool {
	arrived := a.ledger.Select(func(m ledger.Message) bool {
		return slices.ContainsFunc(m.Deliveries, func(d ledger.Delivery) bool { return d.From == on.String() })
	})
	return len(arrived) > 0 && slices.Max(arrived) > id
}

// verdict is the result of checking an account.
type verdict struct {
	confirmed int
	extra     int      // copies that only the migration can have made
	broken    []string // the broken promises
}

// judge checks the account. The queue may have twice extra copies. If ordered is true, the messages
// without the redelivered flag must have arrived in the order of their ids.
func (a *account) judge(twice int, ordered bool) verdict {
	a.mu.Lock()
	defer a.mu.Unlock()
	v := verdict{confirmed: len(a.ledger.Select(ledger.Message.IsConfirmed)), broken: slices.Clone(a.mu.complaints)}
	for _, id := range a.ledger.Select(func(m ledger.Message) bool { return m.ExtraCopies() > 0 }) {
		v.extra += a.ledger.Message(id).ExtraCopies()
	}
	v.report("confirmed messages are missing", a.ledger.Select(ledger.Message.IsLost))
	v.report("messages came twice without the redelivered flag", a.ledger.Select(ledger.Message.IsRepeatedWithoutFlag))
	if ordered {
		v.report("messages were overtaken by later ones", a.ledger.Overtaken())
	}
	if v.extra > twice {
		v.broken = append(v.broken, fmt.Sprintf("%d extra copies arrived, but the command reported at most %d", v.extra, twice))
	}
	return v
}

func (v *verdict) report(problem string, ids []int) {
	if len(ids) > 0 {
		v.broken = append(v.broken, fmt.Sprintf("%d %s, such as %v", len(ids), problem, ids[:min(len(ids), 5)]))
	}
}

func TestAnAccountFindsEachBrokenPromise(t *testing.T) {
	for name, c := range map[string]struct {
		deliveries []delivery
		twice      int
		want       string
	}{
		"each once":           {[]delivery{{id: 1}, {id: 2}}, 0, ""},
		"a loss":              {[]delivery{{id: 2}}, 0, "missing"},
		"a reported copy":     {[]delivery{{id: 1, flagged: true}, {id: 1}, {id: 2}}, 1, ""},
		"an unreported copy":  {[]delivery{{id: 1}, {id: 2}, {id: 1, flagged: true}}, 0, "extra copies"},
		"a copy with no flag": {[]delivery{{id: 1}, {id: 2}, {id: 2}}, 1, "without the redelivered flag"},
		"a wrong order":       {[]delivery{{id: 2}, {id: 1}}, 0, "overtaken"},
	} {
		var a account
		a.confirm(1)
		a.confirm(2)
		for _, d := range c.deliveries {
			a.receive(d)
		}
		got := strings.Join(a.judge(c.twice, true).broken, "; ")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: the account says %q, want %q", name, got, c.want)
		}
	}
}
