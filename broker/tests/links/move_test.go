package links

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// startMoveBroker starts a broker with the queues "from" and "to". The first holds n messages.
func startMoveBroker(t *testing.T, n int) (*broker.Broker, bt.Client) {
	t.Helper()
	b, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, b)
	client := bt.NewClient(t, b)
	client.Declare("from", nil)
	client.Declare("to", nil)
	fillForMove(t, b, "from", n)
	return b, client
}

// fillForMove publishes the numbers below n. It then closes its connection, because an alarm would
// block a connection that has published.
func fillForMove(t *testing.T, b *broker.Broker, queue string, n int) {
	t.Helper()
	connection := bt.Dial(t, b.AMQPAddr().String())
	publisher := bt.Client{T: t, Channel: bt.OpenChannel(t, connection)}
	if slices.Contains(publisher.PublishAll("", queue, bt.Texts(strings.Join(bt.Numbers(n), " "))...), false) {
		t.Fatal("want a confirm for each message")
	}
	bt.Must(t, connection.Close())
}

// holdMoves raises or ends a disk alarm, which holds up the moves of the whole cluster.
func holdMoves(t *testing.T, b *broker.Broker, hold bool) {
	t.Helper()
	limit := map[bool]int64{true: 1 << 60, false: 1}[hold]
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, limit), 204)
}

// awaitMoveEnd returns a move of the default vhost once it has ended.
func awaitMoveEnd(t *testing.T, b *broker.Broker, name string) (m apitypes.Move) {
	t.Helper()
	wait.For(t, "move "+name+" to end", func() bool {
		m = bt.Get[apitypes.Move](t, b, "moves/%2f/"+name)
		return m.HasEnded()
	})
	return m
}

func awaitMoveWaiting(t *testing.T, b *broker.Broker, name, why string) {
	t.Helper()
	wait.For(t, "move "+name+" to report: "+why, func() bool {
		return strings.Contains(bt.Get[apitypes.Move](t, b, "moves/%2f/"+name).Waiting, why)
	})
}

func TestAMoveOutlivesItsBroker(t *testing.T) {
	t.Parallel()
	const n = 2500
	c := bt.StartFormedCluster(t, 3)
	client := bt.NewClient(t, c.Brokers["b1"])
	client.Declare("from", nil)
	client.Declare("to", nil)
	fillForMove(t, c.Brokers["b1"], "from", n)
	leader := c.Leader(bt.FirstGroup)
	holdMoves(t, c.Brokers[leader], true)
	at := c.Brokers[c.Others(leader)[0]]
	bt.Request(t, at, bt.Guest, "PUT", "moves/%2f/m", `{"queue":"from","to":"to"}`, 200)
	awaitMoveWaiting(t, at, "m", "low on disk")
	links := bt.Get[[]apitypes.Link](t, at, "links")
	if len(links) != 1 || links[0].Kind != apitypes.LinkMove || links[0].Source.Queue != "from" || links[0].Destination.Queue != "to" {
		t.Fatalf("the links are %+v, want the move", links)
	}
	c.Stop(links[0].Node)
	if b := c.Brokers[leader]; b != nil {
		holdMoves(t, b, false)
	}
	at = c.Brokers[c.Running()[0]]
	if m := awaitMoveEnd(t, at, "m"); m.State != apitypes.MoveFinished || m.Moved != n || m.Waiting != "" {
		t.Errorf("the move is %+v, want it finished with %d messages", m, n)
	}
	client = bt.NewClient(t, at)
	if from, to := client.Messages("from"), client.Messages("to"); from != 0 || to != n {
		t.Fatalf(bt.BrokenPromise+"the queues hold %d and %d messages, want 0 and %d", from, to, n)
	}
	bt.ExpectRange(t, client.Subscribe("to"), 0, n)
	if links := bt.Get[[]apitypes.Link](t, at, "links"); len(links) > 0 {
		t.Errorf("the links are %+v, want none after the move's end", links)
	}
}

func TestARetryLeavesItsOwnDeadLetters(t *testing.T) {
	t.Parallel()
	const n = 1500 // More than one batch.
	b, client := startMoveBroker(t, 0)
	client.Declare("dying", amqp091.Table{"x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "from"})
	fillForMove(t, b, "dying", n)
	allAreDead := func() bool { return client.Messages("from") == n }
	wait.For(t, "the dead letters", allAreDead)
	bt.Request(t, b, bt.Guest, "PUT", "moves/%2f/m", `{"queue":"from"}`, 200)
	if m := awaitMoveEnd(t, b, "m"); m.State != apitypes.MoveFinished || m.Moved != n {
		t.Errorf("the move is %+v, want it finished with %d messages", m, n)
	}
	wait.For(t, "the new dead letters", allAreDead)
	if m := bt.Decode[apitypes.Move](t, bt.Request(t, b, bt.Guest, "PUT", "moves/%2f/empty", `{"queue":"to"}`, 200)); m.State != apitypes.MoveFinished {
		t.Errorf("the move out of an unused queue is %+v, want it finished at once", m)
	}
}

func TestMovesFollowTheRightsToTheirQueue(t *testing.T) {
	t.Parallel()
	b, client := startMoveBroker(t, 3)
	const request = `{"queue":"from","to":"to"}`
	holdMoves(t, b, true)
	bt.Request(t, b, bt.Guest, "PUT", "moves/%2f/guests", request, 200)
	bt.AddUser(t, b, "", ".*", "^other$", "management")
	bt.Request(t, b, "u:u", "PUT", "moves/%2f/m", request, 401)
	bt.Request(t, b, "u:u", "DELETE", "moves/%2f/guests", "", 404)
	if list := bt.Request(t, b, "u:u", "GET", "moves", "", 200); list != "[]" {
		t.Errorf("a user who may not read the queue sees %s, want no moves", list)
	}
	bt.AddUser(t, b, "", ".*", "^from$", "management")
	bt.Request(t, b, "u:u", "DELETE", "moves/%2f/guests", "", 200)
	if m := awaitMoveEnd(t, b, "guests"); m.State != apitypes.MoveStopped || m.StoppedBy != "u" {
		t.Errorf("the move is %+v, want it stopped by u", m)
	}

	bt.Request(t, b, "u:u", "PUT", "moves/%2f/revoked", request, 200)
	bt.AddUser(t, b, "", "^$", "^from$", "management")
	if m := awaitMoveEnd(t, b, "revoked"); m.State != apitypes.MoveFailed || m.ErrorStatus != 401 || !strings.Contains(m.Error, "amq.default") {
		t.Errorf("the move is %+v, want it to fail for lack of the right to write", m)
	}

	bt.AddUser(t, b, "", ".*", "^from$", "management")
	bt.Request(t, b, "u:u", "PUT", "moves/%2f/dropped", request, 200)
	bt.Request(t, b, "u:u", "PUT", "moves/%2f/adopted", request, 200)
	bt.Request(t, b, bt.Guest, "DELETE", "users/u", "", 204)
	awaitMoveWaiting(t, b, "adopted", "was deleted")
	holdMoves(t, b, false)
	bt.Request(t, b, bt.Guest, "DELETE", "moves/%2f/dropped", "", 200)
	if m := awaitMoveEnd(t, b, "dropped"); m.State != apitypes.MoveStopped || client.Messages("from") != 3 {
		t.Errorf("the move without an owner is %+v, want it stopped, and all messages in the source", m)
	}
	bt.Request(t, b, bt.Guest, "POST", "links/%2f/move/adopted/restart", "", 204)
	if m := awaitMoveEnd(t, b, "adopted"); m.Owner != "guest" || m.Moved != 3 {
		t.Errorf("the restarted move is %+v, want guest to have moved 3 messages", m)
	}
}

func TestAMoveEndsWithItsQueue(t *testing.T) {
	t.Parallel()
	b, client := startMoveBroker(t, 3)
	holdMoves(t, b, true)
	bt.Request(t, b, bt.Guest, "PUT", "moves/%2f/m", `{"queue":"from","to":"to"}`, 200)
	awaitMoveWaiting(t, b, "m", "low on disk")
	wait.For(t, "a running link that names the alarm", func() bool {
		links := bt.Get[[]apitypes.Link](t, b, "links")
		return len(links) == 1 && links[0].State == apitypes.LinkRunning && strings.Contains(links[0].Reason, "low on disk")
	})
	bt.Request(t, b, bt.Guest, "DELETE", "queues/%2f/from", "", 204)
	client.Declare("from", nil)
	if m := awaitMoveEnd(t, b, "m"); m.State != apitypes.MoveFailed || m.ErrorStatus != 404 {
		t.Errorf("the move is %+v, want it to fail although a new queue has the same name", m)
	}
}

func TestMovesAreCheckedBoundedAndHidden(t *testing.T) {
	t.Parallel()
	b, _ := startMoveBroker(t, 1)
	holdMoves(t, b, true)
	put := func(name, body string, code int) { bt.Request(t, b, bt.Guest, "PUT", "moves/%2f/"+name, body, code) }
	for body, code := range map[string]int{
		`{}`: 400, `{"queue":"none"}`: 404, `{"queue":"from","to":"none"}`: 404, `{"queue":"from","to":"from"}`: 400,
		`{"queue":"from","ids":["x"]}`: 400, `{"queue":"from","match":"` + strings.Repeat("x", 4097) + `"}`: 400,
	} {
		put("bad", body, code)
	}
	put(strings.Repeat("n", 256), `{"queue":"from"}`, 400)
	for i := range 32 {
		put(fmt.Sprint("hidden-", i), `{"queue":"from"}`, 200)
	}
	put("hidden-0", `{"queue":"from"}`, 200) // A repeated request does not start another move.
	put("hidden-0", `{"queue":"from","to":"to"}`, 409)
	put("one-more", `{"queue":"from"}`, 409)
	holdMoves(t, b, false) // An alarm would make the backup fail. The moves stay stored after they end.
	for _, path := range []string{"parameters", "definitions", "definitions/%2f", "backup"} {
		if strings.Contains(bt.Request(t, b, bt.Guest, "GET", path, "", 200), "hidden-") {
			t.Errorf("%s shows a move, want none", path)
		}
	}
	parameter := "parameters/" + parameters.RecordComponent + "/%2f/hidden-0"
	bt.Request(t, b, bt.Guest, "PUT", parameter, `{"value":{}}`, 400)
	bt.Request(t, b, bt.Guest, "DELETE", parameter, "", 404)
}
