package topology

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestPolicyIndexAgreesWithLinearSearch(t *testing.T) {
	long := strings.Repeat("x", 32) // as long as the longest literal in the index of package policies
	patterns := []string{"", "^a", "b$", "ab", "^ab?c", "a|c", "(?i)AB", "^(ab)*$", `q\.d`, "^a" + long, "^b" + long}
	d, random := newDriver(t), rand.New(rand.NewPCG(1, 2))
	for _, name := range []string{"a", "ab", "abab", "ac", "cab", "z", "a" + long} {
		d.queue(name)
	}
	for round := range 300 {
		var ops []byte
		for range 1 + random.IntN(4) {
			ops = d.must(AppendPutPolicy(ops, &policies.Policy{
				Vhost: "/", Name: fmt.Sprint(random.IntN(8)), Pattern: patterns[random.IntN(len(patterns))], ApplyTo: "all",
				Priority: random.Int64N(3), Definition: amqp.Table{"max-length": random.Int64()},
			}))
			ops = AppendDeletePolicy(ops, "/", fmt.Sprint(random.IntN(12)), false)
		}
		d.apply(ops)
		switch round % 10 {
		case 0:
			d.restart()
		case 5:
			d.state, _ = d.state.Extract(Selection{})
		}
		applied := map[string]*policies.Applied{"amq.direct": d.state.ExchangePolicies("/", "amq.direct")}
		for _, q := range d.state.Queues("/") {
			applied[q.Name] = q.Policies()
		}
		for name, got := range applied {
			want := policies.Policy{Priority: -1}
			for _, p := range d.state.Policies() {
				if p.Priority > want.Priority && regexp.MustCompile(p.Pattern).MatchString(name) {
					want = p
				}
			}
			if got == nil {
				got = new(policies.Applied)
			}
			if got.Definition["max-length"] != want.Definition["max-length"] {
				t.Fatalf("round %d: the queue or exchange %s has the policies %+v, want %+v", round, name, got, want)
			}
		}
	}
}
