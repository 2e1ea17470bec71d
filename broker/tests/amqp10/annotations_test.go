package amqp10

import (
	"fmt"
	"strings"
	"testing"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// modify checks some annotations of a queue's first message, where nil stands for none. It then sends the outcome.
func (c client) modify(queue string, want azure.Annotations, outcome azure.ModifyMessageOptions) {
	c.t.Helper()
	r := c.receiver("/queues/"+queue, azure.ReceiverOptions{Credit: -1})
	bt.Must(c.t, r.IssueCredit(1))
	m := c.next(r)
	for key, value := range want {
		if m.Annotations[key] != value {
			c.t.Errorf("%s: got the annotation %s %.40v, want %v", queue, key, m.Annotations[key], value)
		}
	}
	bt.Must(c.t, r.ModifyMessage(c.context(), m, &outcome))
	bt.Must(c.t, r.Close(c.context()))
}

func (c client) expectAnnotations(queue string, want azure.Annotations) {
	c.t.Helper()
	c.modify(queue, want, azure.ModifyMessageOptions{})
}

var busy = azure.Annotations{"x-why": "busy"}

func TestAnnotationsOutliveTheLeaderAndAMinorityMakesReceiversReconnect(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3, bt.KeepingClients)
	leader := cluster.Leader(1)
	others := cluster.Others(leader)
	b := cluster.Brokers[others[0]]
	old := bt.NewClient(t, b)
	old.Declare("q", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	old.Declare("dead", nil)
	c := connect(t, b, azure.ConnOptions{})
	c.send("/queues/q", message("m"))
	c.modify("q", nil, azure.ModifyMessageOptions{Annotations: busy})
	c.expectAnnotations("q", busy)
	cluster.Stop(leader)
	c.modify("q", busy, azure.ModifyMessageOptions{UndeliverableHere: true, Annotations: azure.Annotations{"x-last": true}})
	c.expectAnnotations("dead", azure.Annotations{"x-why": "busy", "x-last": true})

	cluster.Stop(others[1])
	cluster.Eventually("the loss of the majority", func() bool { return !cluster.Reaches(others[0], others[1]) })
	_, err := c.NewReceiver(c.context(), "/queues/q", nil)
	expectCondition(t, err, azure.ErrCondConnectionForced)
	java := azure.ConnOptions{SASLType: azure.SASLTypeAnonymous(), Properties: map[string]any{"product": "RabbitMQ", "platform": "Java"}}
	if conn, err := azure.Dial(c.context(), "amqp://"+b.AMQPAddr().String(), &java); err == nil {
		conn.Close()
		t.Error("the Java client has connected to a minority, want a refusal")
	}
	connect(t, b, azure.ConnOptions{})
}

func TestAnnotationsStayInTheirQueueThroughBackupsAndMoves(t *testing.T) {
	b, old, c := start(t, func(c *broker.Config) { c.Groups = 2 })
	queues := []string{"q", "relocated", "untouched"} // The first and the last share a group, and so the content.
	for _, name := range queues {
		old.Declare(name, nil)
		old.Bind(name, "", "amq.fanout")
	}
	c.send("/exchanges/amq.fanout", message("m"))
	c.modify("q", nil, azure.ModifyMessageOptions{Annotations: busy})
	c.modify("relocated", nil, azure.ModifyMessageOptions{Annotations: busy})

	other, _ := bt.StartBroker(t)
	bt.RestoreTo(t, other, "", bt.BackupOf(t, b, ""), 200)
	for _, at := range []client{c, connect(t, other, azure.ConnOptions{})} {
		at.expectAnnotations("q", busy)
		at.expectAnnotations("untouched", azure.Annotations{"x-why": nil})
	}

	to := 3 - bt.GroupOf(t, b, "relocated")
	bt.Request(t, b, bt.Guest, "POST", "cluster/move", fmt.Sprintf(`{"vhost":"/","queue":"relocated","group":%d}`, to), 200, 204)
	wait.For(t, "the queue to change its group", func() bool { return bt.GroupOf(t, b, "relocated") == to })
	c.expectAnnotations("relocated", busy)

	old.Declare("moved", nil)
	bt.MoveAll(t, b, "q", "moved")
	c.expectAnnotations("moved", busy)
}

func TestAnOutcomeKeepsOnlyTheAnnotationsThatItMaySet(t *testing.T) {
	_, old, c := start(t)
	old.PublishConfirmed("q", amqp091.Publishing{Headers: amqp091.Table{"x-why": "new", "plain": "own"}, Body: make([]byte, 300<<10)})
	old.Declare("large", nil)
	c.send("/queues/large", &azure.Message{Value: "v", Footer: azure.Annotations{"x-f": make([]byte, 300<<10)}})
	for _, q := range []string{"q", "large"} {
		c.modify(q, nil, azure.ModifyMessageOptions{Annotations: azure.Annotations{
			"x-why": "busy", "x-long": strings.Repeat("v", 8<<10), "x-routing-key": "other", "x-last-death-queue": "other", "plain": "other",
		}})
		c.expectAnnotations(q, azure.Annotations{"x-why": "busy", "x-long": nil, "x-routing-key": q, "x-last-death-queue": nil, "x-delivery-count": int64(1)})
	}
	if h := bt.Next(t, old.Subscribe("q")).Headers; h["x-why"] != "busy" || h["plain"] != "own" {
		t.Errorf("got the headers %v, want the annotation and the publisher's header", h)
	}
}
