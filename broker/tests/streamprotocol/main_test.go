// Package streamprotocol tests the stream protocol on whole brokers.
package streamprotocol

import (
	"os"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }

// The ids of publishers and subscriptions.
const one, two, three uint8 = 1, 2, 3

var (
	first = proto.Offset{Kind: proto.AtFirst}
	next  = proto.Offset{Kind: proto.AtNext}
	none  = st.Words("")
)

// served is a broker with the listener.
type served struct {
	*broker.Broker
	t *testing.T
}

func listen(c *broker.Config) { c.Stream, c.Groups = "127.0.0.1:0", 1 }

// start starts a broker for a parallel test.
func start(t *testing.T, change ...func(*broker.Config)) served {
	t.Helper()
	t.Parallel()
	b, _ := bt.StartBroker(t, append(change, listen)...)
	bt.AwaitFormed(t, b)
	return served{b, t}
}

func (b served) dial() *st.Client { return st.Dial(b.t, b.Addr("stream").String()) }

// login takes a user whose password is its name.
func (b served) login(user string) *st.Client {
	b.t.Helper()
	return st.Open(b.t, b.Addr("stream").String(), user, user)
}

// publisher creates the stream s, and returns a client whose publisher one uses it.
func (b served) publisher() *st.Client {
	b.t.Helper()
	c := b.login("guest")
	c.Call(proto.OK, proto.Create, "s", none)
	c.Call(proto.OK, proto.DeclarePublisher, one, "", "s")
	return c
}

func (b served) put(path, body string) {
	b.t.Helper()
	bt.Request(b.t, b.Broker, bt.Guest, "PUT", path, body, 200, 201, 204)
}

func (b served) connections() []apitypes.Connection {
	return bt.Get[[]apitypes.Connection](b.t, b.Broker, "connections")
}

// expectFields compares the further fields of an answer.
func expectFields(t *testing.T, got proto.Raw, want ...any) {
	t.Helper()
	if !slices.Equal(got, proto.Append(nil, want...)) {
		t.Errorf("got the fields %q, want %v", got, want)
	}
}
