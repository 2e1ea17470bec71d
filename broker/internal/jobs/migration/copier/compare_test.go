package copier

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// side builds an inventory. "x" is an exchange, "q" a queue, "b" the binding between them, and "u" a user.
// "a" is the exchange with auto-delete, and "d" the queue.
func side(objects string) inventory {
	all := map[rune]any{
		'v': &definitions.Vhost{Vhost: topology.Vhost{Name: "/"}}, 'u': &definitions.User{User: users.User{Name: "u"}},
		'x': &topology.Exchange{Vhost: "/", Name: "x"}, 'q': &topology.Queue{Vhost: "/", Name: "q"},
		'a': &topology.Exchange{Vhost: "/", Name: "x", AutoDelete: true},
		'd': &topology.Queue{Vhost: "/", Name: "q", Durable: true, AutoDelete: true},
		'b': &topology.Binding{Vhost: "/", Source: "x", Destination: "q"},
	}
	in := inventory{}
	for _, letter := range "v" + objects {
		in[objectOf(all[letter])] = all[letter]
	}
	return in
}

func (d *difference) String() string {
	var words []string
	for what, work := range map[string]inventory{"old+": d.oldBroker.add, "old-": d.oldBroker.unbind, "here+": d.cluster.add, "here-": d.cluster.unbind} {
		for o := range work {
			words = append(words, what+o.kind)
		}
	}
	for range d.autoDeleted {
		words = append(words, "auto-delete")
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

func TestCompareCopiesAdditionsAndUnbindings(t *testing.T) {
	// A round is "old/here". The first one is the baseline, and want is the work of the last one.
	for _, c := range []struct {
		name, rounds, want string
		fromFile           bool
	}{
		{name: "additions at the old broker", rounds: "/ xqbu/", want: "here+binding here+exchange here+queue here+user"},
		{name: "additions here, without users", rounds: "/ /xqbu", want: "old+binding old+exchange old+queue"},
		{name: "objects from before the migration", rounds: "/xqb /xqb /xqb"},
		{name: "a new binding of such objects", rounds: "/xq /xqb"},
		{name: "a binding from before the migration", rounds: "xq/xqb xq/xqb xq/xqb"},
		{name: "a queue deleted here", rounds: "xqb/xqb xqb/x xqb/x xqb/x"},
		{name: "a queue deleted at the old broker", rounds: "xqb/xqb x/xqb x/xqb x/xqb"},
		{name: "an auto-delete queue declared here", rounds: "x/x x/xdb"},
		{name: "an auto-delete queue ends here", rounds: "xdb/xdb xdb/x xdb/x", want: "here+binding here+queue"},
		{name: "an auto-delete queue ends at the old broker", rounds: "xdb/xdb x/xdb", want: "auto-delete"},
		{name: "its copy begins to wait only once", rounds: "xdb/xdb x/xdb x/xdb"},
		{name: "a user deleted here", rounds: "u/u u/ u/"},
		{name: "a deleted queue is declared again", rounds: "xqb/xqb xqb/x xqb/xq", want: "here+binding"},
		{name: "a queue deleted on both sides is new again", rounds: "q/q / q/", want: "here+queue"},
		{name: "an unbinding seen once", rounds: "xqb/xqb xq/xqb"},
		{name: "an unbinding seen twice, but not in a row", rounds: "xqb/xqb xq/xqb xqb/xqb xq/xqb"},
		{name: "an unbinding at the old broker", rounds: "xqb/xqb xq/xqb xq/xqb", want: "here-binding"},
		{name: "an unbinding here", rounds: "xqb/xqb xqb/xq xqb/xq", want: "old-binding"},
		{name: "an unbinding from an auto-delete exchange", rounds: "aqb/aqb aq/aqb aq/aqb"},
		{name: "a file shows no unbinding", rounds: "xqb/xqb xq/xqb xq/xqb", fromFile: true},
	} {
		var d *difference
		for _, round := range strings.Fields(c.rounds) {
			old, here, _ := strings.Cut(round, "/")
			if d == nil {
				d = &difference{known: baseline(side(old), side(here))}
				continue
			}
			d = compare(side(old), side(here), !c.fromFile, decodeMemory(d.known.encode()), d.missing)
		}
		if got := d.String(); got != c.want {
			t.Errorf("%s: the work is %q, want %q", c.name, got, c.want)
		}
	}
}

func TestBindingsAreEqualWhateverTheWidthOfTheirIntegers(t *testing.T) {
	with := func(v any) object { return objectOf(&topology.Binding{Arguments: amqp.Table{"n": v}}) }
	if with(int8(7)) != with(int64(7)) || with(int64(7)) == with("7") {
		t.Errorf("the identities are %v, %v and %v; want only the first two to be equal", with(int8(7)), with(int64(7)), with("7"))
	}
}

func TestDeliveryLimitsOfManyQueuesFitIntoValidPolicies(t *testing.T) {
	d := &definitions.File{}
	for i := range 500 {
		define(&d.Queues, topology.Queue{Vhost: "/", Name: fmt.Sprintf("orders.(%d).é", i), Arguments: amqp.Table{queueTypeArgument: "quorum"}})
	}
	limitDeliveries(d, d, newQuorumQueues(d, topology.New()))
	limited := map[string]bool{}
	for _, p := range d.Policies {
		if problem := policies.Check(&p.Is); problem != "" {
			t.Fatalf("the policy %s is invalid: %s", p.Is.Name, problem)
		}
		maps.Copy(limited, d.QueuesOf(&p.Is))
	}
	if len(limited) != len(d.Queues) {
		t.Errorf("%d queues have a limit, want %d", len(limited), len(d.Queues))
	}
}
