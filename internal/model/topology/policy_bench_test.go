package topology

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// BenchmarkPolicies applies 1,000 policies and 10,000 queues, in both orders. A starting broker
// loads the policies first. An import into a running broker adds the policies after the queues.
func BenchmarkPolicies(b *testing.B) {
	for _, pattern := range [][2]string{{"prefix", `^team%d\.`}, {"anywhere", `m%d\.q`}} {
		d := newDriver(b)
		var puts, queues []byte
		for i := range 1000 {
			puts = d.must(AppendPutPolicy(puts, &policies.Policy{
				Vhost: "/", Name: fmt.Sprint("p", i), Pattern: fmt.Sprintf(pattern[1], i), ApplyTo: "all", Definition: amqp.Table{"max-length": int64(i)},
			}))
		}
		for i := range 10_000 {
			queues = d.must(AppendDeclareQueue(queues, &Queue{
				ID: entry.QueueID(i + 1), Group: 1, Vhost: "/", Name: fmt.Sprintf("team%d.q%d", i%1000, i), Durable: true, Type: "classic",
			}))
		}
		run := func(name string, first, second []byte) {
			b.Run(pattern[0]+"/"+name, func(b *testing.B) {
				for b.Loop() {
					d := newDriver(b)
					d.apply(first)
					d.apply(second)
				}
			})
		}
		run("first", puts, queues)
		run("last", queues, puts)
	}
}
