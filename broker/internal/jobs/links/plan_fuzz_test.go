package links

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Older releases stored values without checking them, and every broker calls Plan on the stored
// values. So a panic in Plan would stop the whole cluster.
func FuzzPlanOfStoredValues(f *testing.F) {
	for _, value := range []string{
		`null`, `1`, `"x"`, `[]`, `{}`, `[null]`, `[{"upstream":1}]`, `[{"upstream":"p","uri":[]}]`, `{"uri":[null]}`, `{"uri":"amqp://%"}`, `{`,
		`{"uri":"amqp://","max-hops":-1,"reconnect-delay":1e300}`,
		`{"src-uri":[],"dest-uri":"amqp://","src-queue":"q"}`, `{"src-uri":"amqp://","dest-uri":"amqp://","src-queue":"q","src-queue-args":[1]}`,
	} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		ops, err := topology.AppendPutPolicy(nil, &policies.Policy{Vhost: "/", Name: "p", ApplyTo: "all", Definition: amqp.Table{"federation-upstream-set": "p"}})
		if err != nil {
			t.Fatal(err)
		}
		for _, component := range []string{parameters.ShovelComponent, parameters.UpstreamComponent, parameters.UpstreamSetComponent, parameters.RecordComponent} {
			ops = topology.AppendPutParameter(ops, parameters.Parameter{Vhost: "/", Component: component, Name: "p", Value: value})
		}
		s := topology.New()
		if err := s.Apply(1, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, 1, ops), new(topology.Effects)); err != nil {
			t.Fatal(err)
		}
		for _, spec := range Plan(s) {
			if spec.Problem == "" && spec.Run == nil {
				t.Errorf("link %v has neither a problem nor a function to run", spec.ID)
			}
		}
	})
}
