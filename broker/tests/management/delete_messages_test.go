package management

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

const deletePath = "queues/%2f/q/messages/delete"

// deletionOf returns a request that deletes the messages of the queue "q" with the given bodies.
func deletionOf(t *testing.T, b *broker.Broker, bodies ...string) string {
	t.Helper()
	listed := bt.Decode[apitypes.Browsed](t, bt.Request(t, b, bt.Guest, http.MethodGet, "queues/%2f/q/messages", "", 200))
	request := apitypes.DeleteRequest{QueueTag: listed.QueueTag}
	for _, body := range bodies {
		i := slices.IndexFunc(listed.Messages, func(m apitypes.BrowsedMessage) bool { return m.Payload == body })
		if i < 0 {
			t.Fatalf("the queue has %+v, want a message %q", listed.Messages, body)
		}
		request.IDs = append(request.IDs, listed.Messages[i].ID)
	}
	return string(bt.ValueOf[[]byte](t)(json.Marshal(request)))
}

func TestDeletingMessagesSparesAllOthers(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	other := c.Brokers[c.Others(leader)[0]]
	ch := bt.OpenChannel(t, bt.Dial(t, c.Address(leader)))
	bt.Must(t, ch.Confirm(false))
	bt.DeclareQueue(t, ch, "q", amqp091.Table{"x-max-priority": int32(3)})
	publishAll(t, ch, "", "q", "held", "a", "b", "c", "d", "e")
	held, _, err := ch.Get("q", false)
	bt.Must(t, err)
	for _, body := range []string{"urgent 1", "urgent 2"} {
		confirm, err := ch.PublishWithDeferredConfirm("", "q", true, false, amqp091.Publishing{Priority: 2, Body: []byte(body)})
		if err != nil || !confirm.Wait() {
			t.Fatalf("publish %q was not confirmed: %v", body, err)
		}
	}
	request := deletionOf(t, other, "d", "b", "held", "urgent 1", "b")
	bt.ExpectAnswer(t, other, bt.Guest, "POST", deletePath, request, 200, `{"messages":3}`)
	bt.ExpectAnswer(t, other, bt.Guest, "POST", deletePath, request, 200, `{"messages":0}`)
	expectCounts(t, c.Brokers[leader], "q", figures.Removed{figures.Purged: 3}, figures.Fates{})
	expectHistory(t, c.Brokers[leader], bt.Guest, "search=guest+messages.purged", "messages.purged q guest 127.0.0.1 HTTP messages=3")
	bt.Must(t, held.Nack(false, true))
	got := bodiesOf(drainQueue(t, ch, "q"))
	if want := "[urgent 2 held a c e]"; fmt.Sprint(got) != want {
		t.Errorf(bt.BrokenPromise+"the queue has %v, want %s", got, want)
	}
}

func TestDeletingMessagesNeedsCurrentIDsAndTheRightToRead(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	client := bt.NewClient(t, b)
	client.Declare("q", nil)
	client.PublishConfirmed("q", amqp091.Publishing{Body: []byte("old")})
	stale := deletionOf(t, b, "old")
	bt.Request(t, b, bt.Guest, "DELETE", "queues/%2f/q", "", 204)
	client.Declare("q", nil)
	client.PublishConfirmed("q", amqp091.Publishing{Body: []byte("new")})
	bt.ExpectAnswer(t, b, bt.Guest, "POST", deletePath, stale, 409, "list its messages again")
	for _, bad := range []string{``, `{"ids":["1"]}`, deletionOf(t, b), `{"ids":["0"],"queue_tag":"t"}`, `{"ids":["x"],"queue_tag":"t"}`} {
		bt.Request(t, b, bt.Guest, "POST", deletePath, bad, 400)
	}
	bt.Request(t, b, bt.Guest, "PUT", "users/m", `{"password":"m","tags":"monitoring"}`, 201)
	bt.Request(t, b, bt.Guest, "PUT", "permissions/%2f/m", `{"configure":".*","write":".*","read":"^other"}`, 201)
	bt.ExpectAnswer(t, b, "m:m", "POST", deletePath, deletionOf(t, b, "new"), 401, "read access")
	client.Declare("s", amqp091.Table{"x-queue-type": "stream"})
	bt.ExpectAnswer(t, b, bt.Guest, "POST", "queues/%2f/s/messages/delete", stale, 409, "is_stream")
	bt.ExpectAnswer(t, b, bt.Guest, "POST", deletePath, deletionOf(t, b, "new"), 200, `{"messages":1}`)
}
