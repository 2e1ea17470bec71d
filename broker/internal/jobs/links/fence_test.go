package links

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

func TestAnAttemptCannotWriteOnceAnotherBrokerHasItsLink(t *testing.T) {
	attempts := make(chan *link.Attempt, 1)
	run := func(ctx context.Context, a *link.Attempt, nth int64) error {
		if nth == 1 {
			attempts <- a
		}
		return runUntilStopped(ctx, a, nth)
	}
	withEngine(t, time.Second, run, func(r *engineRig) {
		r.put("1", users.Guest)
		a := <-attempts
		writes := func(vhost string) (written bool, err error) {
			_, err = a.Config.Metadata.Change(context.Background(), topology.AppendPutVhost(nil, topology.Vhost{Name: vhost}))
			r.View(func(s *topology.State) { _, written = s.Vhost(vhost) })
			return written, err
		}
		if written, err := writes("in time"); !written || err != nil {
			r.t.Errorf("the link's own broker: written: %t, error %v; want a write", written, err)
		}
		var number uint64
		r.View(func(s *topology.State) { number = s.Links().Assignments()[rigLink].Number })
		r.apply(topology.AppendAssignLink(nil, rigLink, number, "b2", false))
		if written, err := writes("late"); written || !errors.Is(err, topology.ErrFenced) {
			r.t.Errorf("the link's former broker: written: %t, error %v; want no write and %v", written, err, topology.ErrFenced)
		}
	})
}

// serveHandshake accepts connections, and answers each method of an AMQP 0-9-1 handshake. It offers
// heartbeats every 60 s, and sends the interval that each client chooses.
func serveHandshake(t *testing.T) (uri string, heartbeats <-chan time.Duration) {
	answers := map[string]string{ // by the class and the method of the request
		"\x00\x0a\x00\x0b": "\x00\x0a\x00\x1e\x00\x00\x00\x02\x00\x00\x00\x3c", // start-ok: tune
		"\x00\x0a\x00\x28": "\x00\x0a\x00\x29\x00",                             // open: open-ok
		"\x00\x14\x00\x0a": "\x00\x14\x00\x0b\x00\x00\x00\x00",                 // channel.open: open-ok
		"\x00\x0a\x00\x32": "\x00\x0a\x00\x33",                                 // close: close-ok
	}
	const start = "\x00\x0a\x00\x0a\x00\x09\x00\x00\x00\x00\x00\x00\x00\x05PLAIN\x00\x00\x00\x05en_US"
	const tuneOK = "\x00\x0a\x00\x1f"
	chosen := make(chan time.Duration, 2)
	serve := func(c net.Conn) {
		defer c.Close()
		send := func(channel byte, method string) {
			_, _ = c.Write([]byte(string([]byte{1, 0, channel, 0, 0, 0, byte(len(method))}) + method + "\xce"))
		}
		_, _ = io.ReadFull(c, make([]byte, 8))
		send(0, start)
		for head := make([]byte, 7); ; {
			if _, err := io.ReadFull(c, head); err != nil {
				return
			}
			body := make([]byte, binary.BigEndian.Uint32(head[3:])+1)
			_, _ = io.ReadFull(c, body)
			method := string(body[:min(len(body), 4)])
			if method == tuneOK {
				chosen <- time.Duration(binary.BigEndian.Uint16(body[10:])) * time.Second
			} else if answers[method] != "" {
				send(head[2], answers[method])
			}
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			go serve(c)
		}
	}()
	return "amqp://u:p@" + listener.Addr().String() + "?heartbeat=60", chosen
}

// laggingTopology applies the ops that it has missed only when it catches up.
type laggingTopology struct {
	link.Watcher
	rig    *engineRig
	missed []byte
}

func (l *laggingTopology) CatchUp(context.Context) error {
	l.rig.apply(l.missed)
	return nil
}

func TestAFencedConnectionEndsBeforeAnotherBrokerHasTheLink(t *testing.T) {
	uri, heartbeats := serveHandshake(t)
	r := &engineRig{t: t, state: topology.New(), guard: make(chan struct{}, 1)}
	r.apply(topology.AppendAssignLink(nil, rigLink, 0, "b1", false))
	number := r.state.Links().Assignments()[rigLink].Number
	lagging := &laggingTopology{rig: r, missed: topology.AppendPutVhost(nil, topology.Vhost{Name: "v"})}
	config := &link.Config{Metadata: r, Watcher: lagging, Network: network.Real{}}
	a := link.NewAttempt(&link.Spec{ID: rigLink}, config, topology.LinkFence(rigLink, number, "b1"), apitypes.Link{})

	end, err := pumps.DialFenced(t.Context(), a, []string{uri}, "/")
	if err != nil {
		t.Fatalf("the link's own broker got %v, want a connection", err)
	}
	end.Close()
	if heartbeat := <-heartbeats; heartbeat == 0 || leaseTime+3*heartbeat >= reassignAfter {
		t.Errorf("heartbeats come every %v, want the peer to miss three between the lease's end and the takeover", heartbeat)
	}
	lagging.missed = topology.AppendAssignLink(nil, rigLink, number, "b2", false)
	if _, err := pumps.DialFenced(t.Context(), a, []string{uri}, "/"); !errors.Is(err, topology.ErrFenced) {
		t.Errorf("the link's former broker got %v, want %v", err, topology.ErrFenced)
	}
}
