package management

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// moveToEnd runs a move of all messages, and returns its result.
func moveToEnd(t *testing.T, b *broker.Broker, from, to string) (m apitypes.Move) {
	t.Helper()
	path := fmt.Sprintf("moves/%%2f/%s-%s", from, to)
	bt.Request(t, b, bt.Guest, "PUT", path, fmt.Sprintf(`{"queue":%q,"to":%q}`, from, to), 200)
	wait.For(t, "the end of the move", func() bool {
		m = bt.Get[apitypes.Move](t, b, path)
		return m.HasEnded()
	})
	return m
}

// fourBytes returns messages whose bodies are their numbers, in four digits.
func fourBytes(from, to int) (messages []amqp091.Publishing) {
	for n := from; n < to; n++ {
		messages = append(messages, amqp091.Publishing{Body: fmt.Appendf(nil, "%04d", n)})
	}
	return messages
}

func TestAMoveStopsAtAFullTarget(t *testing.T) {
	t.Parallel()
	const messages = 1100 // more than one batch
	b, c := bt.StartWithClient(t)
	c.Declare("dead", nil)
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2f/p", `{"pattern":"^by-policy$","definition":{"max-length":12}}`, 201)
	for _, target := range []struct {
		name, limit string
		arguments   amqp091.Table
	}{
		{"drops", "max-length 12", amqp091.Table{"x-max-length": 12}},
		{"bytes", "max-length-bytes 50", amqp091.Table{"x-max-length-bytes": 50}},
		{"rejects", "max-length 12", amqp091.Table{"x-max-length": 12, "x-overflow": "reject-publish"}},
		{"rejects-dlx", "max-length 12", amqp091.Table{"x-max-length": 12, "x-overflow": "reject-publish-dlx"}},
		{"by-policy", "max-length 12", nil},
	} {
		from, arguments := "to-"+target.name, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
		maps.Copy(arguments, target.arguments)
		c.Declare(target.name, arguments)
		c.Declare(from, nil)
		c.PublishAll("", target.name, fourBytes(0, 2)...)
		c.PublishAll("", from, fourBytes(2, 2+messages)...)
		m := moveToEnd(t, b, from, target.name)
		if want := []apitypes.FullQueue{{Queue: target.name, Limit: target.limit}}; m.Moved != 10 || m.Refused != messages-10 || !slices.Equal(m.Full, want) {
			t.Fatalf(bt.BrokenPromise+"%s: the result is %+v, want 10 moved, the others refused, and %v", target.name, m, want)
		}
		c.ExpectQueue(target.name, "0000 0001 0002 0003 0004 0005 0006 0007 0008 0009 0010 0011")
		c.Declare("rest-"+target.name, nil)
		if m := moveToEnd(t, b, from, "rest-"+target.name); m.Moved != messages-10 || c.Messages(m.To) != messages-10 {
			t.Errorf(bt.BrokenPromise+"%s: the second move has the result %+v, want all refused messages in its target", target.name, m)
		}
	}
	c.ExpectQueue("dead", "")
}

func TestAMoveStopsAtATTLOfZeroAndAtAStreamsRetention(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("from", nil)
	c.Declare("brief", amqp091.Table{"x-message-ttl": 0})
	c.Declare("stream", amqp091.Table{"x-queue-type": "stream", "x-max-length-bytes": 2000, "x-stream-max-segment-size-bytes": 500})
	c.PublishAll("", "from", fourBytes(0, 300)...)
	if m := moveToEnd(t, b, "from", "brief"); m.Refused != 300 || m.Full[0].Limit != "message-ttl 0" {
		t.Errorf("the result is %+v, want 300 messages refused because of the TTL", m)
	}
	m := moveToEnd(t, b, "from", "stream")
	if stream := bt.Request(t, b, bt.Guest, "GET", "queues/%2f/stream", "", 200); m.Moved == 0 || !strings.Contains(stream, `"first_offset":0`) {
		t.Errorf(bt.BrokenPromise+"the result is %+v and the stream is %s, want it to keep each moved message", m, stream)
	}
	if left := c.Messages("from"); m.Refused == 0 || left != m.Refused || m.Moved+left != 300 {
		t.Errorf(bt.BrokenPromise+"the result is %+v and %d messages are left, want the refused ones", m, left)
	}
}

func TestAMoveIntoALimitedQueueOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	const messages, limit = 5000, 4000
	c := bt.StartCluster(t, 3, func(c *broker.Config) { c.Groups = 1 })
	c.Eventually("the format level rises", func() bool { return c.Status("b1").FormatLevel >= topology.LimitRuleLevel })
	leader := c.Leader(1)
	b := c.Brokers[c.Others(leader)[0]]
	client := bt.NewClient(t, b)
	client.Declare("from", nil)
	client.Declare("to", amqp091.Table{"x-max-length": limit})
	client.PublishRange("from", 0, messages)
	bt.Request(t, b, bt.Guest, "PUT", "moves/%2f/from-to", `{"queue":"from","to":"to"}`, 200)
	c.Eventually("the first messages arrive", func() bool { return client.Messages("to") > 0 })
	c.Stop(leader)
	c.Leader(1, leader)
	m := moveToEnd(t, b, "from", "to")
	if from, to := client.Messages("from"), client.Messages("to"); from != messages-limit || to != limit || m.Refused != from {
		t.Fatalf(bt.BrokenPromise+"the queues hold %d and %d messages after %+v, want %d and %d", from, to, m, messages-limit, limit)
	}
	bt.ExpectRange(t, client.Subscribe("to"), 0, limit)
}

func TestAPublisherMayAskAFullQueueToRefuse(t *testing.T) {
	t.Parallel()
	_, c := bt.StartWithClient(t)
	c.Declare("q", amqp091.Table{"x-max-length": 1})
	bt.Must(t, c.Confirm(false))
	for i, m := range bt.Texts("first second") {
		m.Headers = amqp091.Table{entry.WithinLimitsHeader: true, "x-ack-quorum": "leader"}
		confirm := bt.ValueOf[*amqp091.DeferredConfirmation](t)(c.PublishWithDeferredConfirm("", "q", false, false, m))
		if acked := confirm.Wait(); acked != (i == 0) {
			t.Errorf("publish %d was acked: %v, want only the first", i, acked)
		}
	}
	if d, _, err := c.Get("q", true); err != nil || string(d.Body) != "first" || d.Headers[entry.WithinLimitsHeader] != nil {
		t.Errorf("got %+v (%v), want the first message without the header", d, err)
	}
}
