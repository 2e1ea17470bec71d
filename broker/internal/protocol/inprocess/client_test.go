package inprocess

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

var guest = Login{User: "guest", Vhost: "/", Address: &net.TCPAddr{}, Log: slog.New(slog.DiscardHandler), MaxProperties: 4096}

// gettingGroup answers each Get with a message of the given size.
type gettingGroup struct {
	fakes.ConfirmingGroup
	fakes.NamedBodies
	body []byte
}

func (g *gettingGroup) Get(_ entry.QueueID, _ queue.ChannelID, _ bool, done func(gateway.GetReply)) {
	done(gateway.GetReply{Found: true, Delivery: queue.Delivery{Ref: entry.Ref{Size: uint32(len(g.body))}}})
}

func (g *gettingGroup) Content(entry.GroupID, entry.Ref) (entry.Content, error) {
	return entry.Content{Properties: []byte{0, 0}, Body: g.body}, nil
}

func newService(t *testing.T, g *gettingGroup) *messaging.Service {
	return messaging.New(&fakes.Backend{Topology: fakes.WithQueue(t, "q")}, messaging.Config{
		Replicas: 1, MaxMessageSize: 1 << 20, Slots: 1, Cluster: fakes.Standalone{},
		Group:  func(entry.GroupID) messaging.Group { return g },
		Bodies: func(context.Context, *slots.Slot) messaging.Bodies { return g },
		Unique: func(n uint64) uint64 { return n },
	})
}

func TestGetReturnsTheWholeBody(t *testing.T) {
	for _, size := range []int{0, 10, 6*messaging.MaxWrite + 1} {
		g := &gettingGroup{body: bytes.Repeat([]byte("0123456"), size)[:size]}
		testsupport.Must(t, Run(t.Context(), newService(t, g), guest, func(c *Client) error {
			d, err := c.Get("q", false)
			if err == nil && !bytes.Equal(d.Body, g.body) {
				t.Errorf("got a body of %d bytes, want the %d that are stored", len(d.Body), size)
			}
			return err
		}))
	}
}

func TestPublishRefusesWhatConsumersCouldNotReceive(t *testing.T) {
	g, long := &gettingGroup{}, strings.Repeat("x", 256)
	testsupport.Must(t, Run(t.Context(), newService(t, g), guest, func(c *Client) error {
		for i, p := range []amqp.Properties{
			{Type: long}, {Headers: amqp.Table{long: 1}}, {Headers: amqp.Table{"in": amqp.Table{long: 1}}},
			{Headers: amqp.Table{"large": strings.Repeat("x", guest.MaxProperties)}},
		} {
			if _, err := c.Publish("", "q", p, nil); !errors.Is(err, apitypes.ErrInvalid) {
				t.Errorf("properties %d: got %v, want ErrInvalid", i, err)
			}
		}
		if _, err := c.Publish("", long, amqp.Properties{}, nil); !errors.Is(err, apitypes.ErrInvalid) {
			t.Errorf("a long routing key: got %v, want ErrInvalid", err)
		}
		return nil
	}))
	if n := len(g.Ops()); n > 0 {
		t.Errorf("the group got %d submissions, want none", n)
	}
}

func TestAPublishThatAnAlarmBlocksEndsWithoutEffect(t *testing.T) {
	for name, test := range map[string]struct {
		after time.Duration
		end   func(*messaging.Service)
	}{
		"at its timeout":        {5 * time.Second, func(*messaging.Service) {}},
		"when the broker stops": {time.Second, func(s *messaging.Service) { s.CloseAll("shutdown") }},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, start := &gettingGroup{}, time.Now()
			s := newService(t, g)
			s.Block("low on disk")
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			time.AfterFunc(time.Second, func() { test.end(s) })
			err := Run(ctx, s, guest, func(c *Client) error {
				_, err := c.Publish("", "q", amqp.Properties{}, []byte("m"))
				return err
			})
			if after := time.Since(start); err == nil || after != test.after {
				t.Errorf("%s: got %v after %v, want an error after %v", name, err, after, test.after)
			}
			synctest.Wait()
			if open, _ := s.Connections(); open > 0 || len(g.Ops()) > 0 {
				t.Errorf("%s: %d connections are open, and the group got %d submissions; want 0 and 0", name, open, len(g.Ops()))
			}
		})
	}
}

func TestNothingIsAckedOrPublishedAfterTheCallerHasLeft(t *testing.T) {
	for name, request := range map[string]func(*Client) error{
		"ack": func(c *Client) error { return c.SettleAll(messaging.Acked) },
		"publish": func(c *Client) error {
			_, err := c.Publish("", "q", amqp.Properties{}, []byte("m"))
			return err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &gettingGroup{}
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			err := Run(ctx, newService(t, g), guest, func(c *Client) error {
				_, err := c.Get("q", false)
				testsupport.Must(t, err)
				leave()
				return request(c)
			})
			synctest.Wait()
			if err == nil || len(g.Ops()) > 0 {
				t.Errorf("%s: got %v and %d submissions, want an error and none", name, err, len(g.Ops()))
			}
		})
	}
}

func TestAPanicEndsTheConnection(t *testing.T) {
	s := newService(t, &gettingGroup{})
	defer func() {
		if open, _ := s.Connections(); recover() == nil || open > 0 {
			t.Errorf("%d connections are open, want a panic and none", open)
		}
	}()
	Run(t.Context(), s, guest, func(*Client) error { panic("a bug in a handler") })
}

func TestTheConnectionIsListedAsAnAMQPClient(t *testing.T) {
	s := newService(t, &gettingGroup{})
	testsupport.Must(t, Run(t.Context(), s, guest, func(*Client) error {
		if c := s.ListConnections()[0]; c.Protocol != "AMQP 0-9-1" || c.AuthMechanism != "PLAIN" {
			t.Errorf("got %q and %q, want AMQP 0-9-1 and PLAIN", c.Protocol, c.AuthMechanism)
		}
		return nil
	}))
}
