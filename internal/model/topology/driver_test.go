package topology

import (
	"bytes"
	"cmp"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// driver wraps ops in batches and applies them, as a broker does.
type driver struct {
	t        testing.TB
	state    *State
	fx       Effects
	sequence uint64
	lastID   entry.QueueID
}

func newDriver(t testing.TB) *driver { return &driver{t: t, state: New()} }

// apply applies ops as one submission of one entry.
func (d *driver) apply(ops []byte) Result {
	d.t.Helper()
	d.sequence++
	payload := AppendSubmission(AppendBatch(nil, 1), 1, d.sequence, ops)
	d.fx.Reset()
	testsupport.Must(d.t, d.state.Apply(d.state.Applied()+1, payload, &d.fx))
	return d.fx.Results[0]
}

// do applies ops and returns the result of the last one.
func (d *driver) do(ops []byte) OpResult {
	d.t.Helper()
	all := d.apply(ops).Ops
	return all[len(all)-1]
}

func expectCode(t *testing.T, what string, r OpResult, want Code) {
	t.Helper()
	if r.Code != want {
		t.Errorf("%s: got %+v, want %v", what, r, want)
	}
}

func (d *driver) must(b []byte, err error) []byte {
	d.t.Helper()
	testsupport.Must(d.t, err)
	return b
}

func (d *driver) bind(b Binding) []byte   { return d.must(AppendBind(nil, &b)) }
func (d *driver) unbind(b Binding) []byte { return d.must(AppendUnbind(nil, &b)) }

func (d *driver) queue(name string) *Queue {
	d.t.Helper()
	return d.declare(Queue{Name: name, Durable: true, Group: 1})
}

func (d *driver) declare(q Queue) *Queue {
	d.t.Helper()
	d.lastID++
	q.ID, q.Vhost = d.lastID, cmp.Or(q.Vhost, "/")
	r := d.do(d.must(AppendDeclareQueue(nil, &q)))
	if r.Code != OK {
		d.t.Fatalf("declaring queue %s returned %+v, want OK", q.Name, r)
	}
	return r.Queue
}

func (d *driver) exchange(name, kind string, arguments amqp.Table) {
	d.t.Helper()
	d.declareExchange(Exchange{Name: name, Kind: kind, Durable: true, Arguments: arguments})
}

func (d *driver) declareExchange(e Exchange) {
	d.t.Helper()
	e.Vhost = "/"
	if r := d.do(d.must(AppendDeclareExchange(nil, &e))); r.Code != OK {
		d.t.Fatalf("declaring exchange %s returned %+v, want OK", e.Name, r)
	}
}

// route returns the names of the queues that a publish goes to.
func (d *driver) route(exchange, key string, headers amqp.Table) []string {
	d.t.Helper()
	queues, err := d.state.Route("/", []byte(exchange), []byte(key), func() amqp.Table { return headers }, nil)
	testsupport.Must(d.t, err)
	names := []string{}
	for _, q := range queues {
		names = append(names, q.Name)
	}
	return names
}

// restart writes a checkpoint and restores the state from it.
func (d *driver) restart() {
	d.t.Helper()
	var b, again bytes.Buffer
	testsupport.Must(d.t, d.state.Checkpoint(&b))
	s, err := Restore(bytes.NewReader(b.Bytes()))
	testsupport.Must(d.t, err)
	testsupport.Must(d.t, s.Checkpoint(&again))
	if !bytes.Equal(b.Bytes(), again.Bytes()) {
		d.t.Fatal("the checkpoint of the restored state differs from the original checkpoint")
	}
	d.state = s
}
