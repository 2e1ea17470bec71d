package declare

import (
	"bytes"
	"context"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// inlineChannel runs each request at once, and records the proposals in place of the topology's log.
type inlineChannel struct {
	Channel
	fakes.Backend
	proposed [][]byte
	failed   error
	unbound  bool // another broker has removed all bindings, and this one learns that when it asks
}

func (*inlineChannel) Flush() {}

func (c *inlineChannel) Run(ctx context.Context, f func(context.Context) error) { c.failed = f(ctx) }

func (c *inlineChannel) Add(_ context.Context, ops []byte) ([]topology.OpResult, error) {
	c.proposed = append(c.proposed, ops)
	return []topology.OpResult{{Code: topology.OK}}, nil
}

func (c *inlineChannel) Change(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	return c.Add(ctx, ops)
}

func (c *inlineChannel) ConfirmBinding(context.Context, *topology.Binding) (bool, error) {
	return !c.unbound, nil
}

func newDeclarer(t *testing.T, user string) (*Declarer, *inlineChannel) {
	c := &inlineChannel{Backend: fakes.Backend{Topology: fakes.WithQueue(t, "q")}}
	rights := &access.Checker{Topology: c, User: user, Vhost: "/"}
	return &Declarer{Client: &Client{Broker: &Broker{Metadata: c}, Access: rights, Vhost: "/"}, Channel: c}, c
}

func TestAnEmptyNameStandsForTheLastDeclaredQueue(t *testing.T) {
	d, c := newDeclarer(t, "guest")
	bind := func() error { return d.Bind(t.Context(), topology.Binding{Source: "amq.direct"}, func() {}) }
	if bind() == nil {
		t.Error("a binding is accepted before any declaration, want a refusal")
	}
	testsupport.Must(t, d.DeclareQueue(t.Context(), QueueSpec{Name: "q", Passive: true, SkipCounts: true}, func(QueueInfo) {}))
	testsupport.Must(t, bind())
	want, err := topology.AppendBind(nil, &topology.Binding{Vhost: "/", Source: "amq.direct", Destination: "q", RoutingKey: "q"})
	testsupport.Must(t, err)
	if c.failed != nil || len(c.proposed) != 1 || !bytes.Equal(c.proposed[0], want) {
		t.Errorf("got the proposals %q and the error %v, want only %q", c.proposed, c.failed, want)
	}
}

func TestOnlyAPermittedDeclarationIsProposed(t *testing.T) {
	for user, want := range map[string]bool{"guest": true, "stranger": false} {
		d, c := newDeclarer(t, user)
		err := d.DeclareExchange(t.Context(), ExchangeSpec{Name: "x", Type: "direct"}, func() {})
		if (err == nil) != want || (len(c.proposed) > 0) != want {
			t.Errorf("%s gets the error %v after %d proposals, want success: %t", user, err, len(c.proposed), want)
		}
	}
}

func TestARepeatedBindIsProposedOnlyIfTheLogMustDecide(t *testing.T) {
	for name, row := range map[string]struct {
		condition []byte
		unbound   bool
		proposals int
	}{
		"the binding exists":       {},
		"the binding is gone":      {unbound: true, proposals: 1},
		"the bind has a condition": {condition: topology.AppendIfHolder(nil, "/", "device", 1), proposals: 1},
	} {
		d, c := newDeclarer(t, "guest")
		b := topology.Binding{Vhost: "/", Source: "amq.direct", Destination: "q"}
		ops, err := topology.AppendBind(nil, &b)
		testsupport.Must(t, err)
		_, err = fakes.Topology{State: c.Topology}.Change(t.Context(), ops)
		testsupport.Must(t, err)
		c.unbound = row.unbound
		answered := false
		testsupport.Must(t, d.ChangeBindingIf(t.Context(), row.condition, b, true, func() { answered = true }))
		if !answered || len(c.proposed) != row.proposals {
			t.Errorf("%s: the bind is answered: %t, after %d proposals; want true and %d", name, answered, len(c.proposed), row.proposals)
		}
	}
}
