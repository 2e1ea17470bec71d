package definitions

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	_ "github.com/mirrormq/mirrormq/internal/testsupport/isolate"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func defined[T any](objects ...T) (section []Defined[T]) {
	for i, object := range objects {
		section = append(section, Defined[T]{object, Position{Section: "objects", Index: i, Vhost: "/"}})
	}
	return section
}

func TestTheTransientPartHasOnlyWhatARestartMayEnd(t *testing.T) {
	file := File{
		Queues: defined(topology.Queue{Vhost: "/", Name: "kept", Durable: true}, topology.Queue{Vhost: "/", Name: "brief"}, topology.Queue{Vhost: "other"}),
		Bindings: defined(
			topology.Binding{Vhost: "/", Source: "x", Destination: "kept"},
			topology.Binding{Vhost: "/", Source: "x", Destination: "brief", ToExchange: true},
			topology.Binding{Vhost: "/", Source: "x", Destination: "brief"},
		),
	}
	part := file.Transient(func(vhost string) bool { return vhost == "/" })
	if len(part.Queues) != 1 || part.Queues[0].Is.Name != "brief" || len(part.Bindings) != 1 || part.Bindings[0].At.Index != 2 {
		t.Errorf("the part has %+v and %+v, want the queue brief with its binding", part.Queues, part.Bindings)
	}
}

func TestClassicQueuesGetLavinMQsPolicyWithoutItsDeliveryLimit(t *testing.T) {
	file := File{Policies: defined(
		policies.Policy{Name: "p", ApplyTo: "queues", Definition: amqp.Table{"delivery-limit": int64(3), "max-length": int64(5)}},
		policies.Policy{Name: "other", ApplyTo: "queues", Definition: amqp.Table{"max-length": int64(5)}},
	)}
	file.FitLavinMQ()
	if len(file.Policies) != 3 || len(file.LeftOut) != 1 {
		t.Fatalf("the file has %+v and leaves out %+v, want one more policy and one note", file.Policies, file.LeftOut)
	}
	original, added := file.Policies[0].Is, file.Policies[2].Is
	if len(original.Definition) != 2 || added.ApplyTo != "classic_queues" || len(added.Definition) != 1 || added.Definition["max-length"] == nil {
		t.Errorf("the policies are %+v and %+v, want the delivery limit only in the first", original, added)
	}
}

func TestAnInvalidObjectStopsAnImportUnlessItMayBeLeftOut(t *testing.T) {
	section := defined("valid", "invalid", "valid")
	section[1].At.Vhost = "absent"
	for _, skips := range []bool{false, true} {
		p := &plan{options: Options{SkipInvalid: skips}, vhosts: map[string]topology.Vhost{"/": {}}}
		err := each(p, section, func(_ string, at Position) error { return p.inVhost(at) })
		if (err == nil) != skips || (len(p.leftOut) == 1) != skips {
			t.Errorf("SkipInvalid is %v, the error is %v, and %+v is left out", skips, err, p.leftOut)
		}
	}
}
