package migration

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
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
	// inDoubt means that a kill may have lost the consumer's ack. The broker then delivers the message
	// again, and the migration is not the cause.
	inDoubt bool
}

// account records the messages of one queue. It is safe for concurrent use.
type account struct {
	mu struct {
		sync.Mutex
		publishers int
		confirmed  map[int]bool
		deliveries []delivery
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

func (a *account) confirm(id int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.confirmed == nil {
		a.mu.confirmed = map[int]bool{}
	}
	a.mu.confirmed[id] = true
}

func (a *account) receive(d delivery) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.deliveries = append(a.mu.deliveries, d)
}

// complain records that a message has arrived damaged.
func (a *account) complain(format string, args ...any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.mu.complaints) < 3 {
		a.mu.complaints = append(a.mu.complaints, fmt.Sprintf(format, args...))
	}
}

// doubt records that a side was killed. Call it when the side has recovered.
func (a *account) doubt(killed side) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, d := range a.mu.deliveries {
		a.mu.deliveries[i].inDoubt = d.inDoubt || d.side == killed
	}
}

// newest returns the highest confirmed id, or 0.
func (a *account) newest() (id int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for confirmed := range a.mu.confirmed {
		id = max(id, confirmed)
	}
	return id
}

// arrivedAfter reports whether a message with a higher id than the given one has arrived on a side.
func (a *account) arrivedAfter(id int, on side) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.ContainsFunc(a.mu.deliveries, func(d delivery) bool { return d.id > id && d.side == on })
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
	v := verdict{confirmed: len(a.mu.confirmed), broken: slices.Clone(a.mu.complaints)}
	missing, certain, unflagged := maps.Clone(a.mu.confirmed), map[int]bool{}, map[int]bool{}
	var repeated, early []int
	last := 0
	for _, d := range a.mu.deliveries {
		delete(missing, d.id)
		if !d.inDoubt && certain[d.id] {
			v.extra++
		}
		certain[d.id] = certain[d.id] || !d.inDoubt
		if d.flagged {
			continue
		}
		if unflagged[d.id] {
			repeated = append(repeated, d.id)
		} else if ordered && d.id < last {
			early = append(early, last)
		}
		unflagged[d.id], last = true, d.id
	}
	v.report("confirmed messages are missing", slices.Sorted(maps.Keys(missing)))
	v.report("messages came twice without the redelivered flag", repeated)
	v.report("messages overtook earlier ones", early)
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

func TestTheLedgerFindsEachBrokenPromise(t *testing.T) {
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
		"a lost ack":          {[]delivery{{id: 1, inDoubt: true}, {id: 2}, {id: 1, flagged: true}}, 0, ""},
		"a wrong order":       {[]delivery{{id: 2}, {id: 1}}, 0, "overtook"},
	} {
		var a account
		a.confirm(1)
		a.confirm(2)
		for _, d := range c.deliveries {
			a.receive(d)
		}
		got := strings.Join(a.judge(c.twice, true).broken, "; ")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: the ledger says %q, want %q", name, got, c.want)
		}
	}
}
