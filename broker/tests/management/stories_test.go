package management

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const keptTrace = "message-traces/%2f/t"

func tracedOrder(id string) amqp091.Publishing {
	return amqp091.Publishing{MessageId: id, Headers: amqp091.Table{"customer": "c" + id}, Body: []byte("secret-" + id)}
}

// awaitStories waits until a search returns stories with these ids and kinds of steps.
func awaitStories(t *testing.T, c *bt.Cluster, at, as, query, want string) (found apitypes.Stories) {
	t.Helper()
	var words []string
	defer func() { t.Logf("%s finds with %q: %v", as, query, words) }()
	c.Eventually("the stories "+want, func() bool {
		found = bt.Decode[apitypes.Stories](t, bt.Request(t, c.Brokers[at], as, "GET", keptTrace+"/stories?"+query, "", 200))
		words = nil
		for _, story := range found.Stories {
			words = append(words, story.MessageID+":")
			for _, step := range story.Steps {
				words = append(words, step.Kind)
			}
		}
		return strings.Join(words, " ") == want
	})
	return found
}

func TestAStoryGoesOnAcrossBrokersAndAFailover(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	leader := c.Leader(1)
	others := c.Others(leader)
	publisher, consumer := bt.NewClient(t, c.Brokers[others[0]]), bt.NewClient(t, c.Brokers[others[1]])
	publisher.Declare("dead", nil)
	publisher.Declare("work", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	publisher.Bind("work", "order.new", "amq.topic")
	bt.Request(t, c.Brokers[leader], bt.Guest, "PUT", keptTrace, `{"routing_key":"order.#"}`, 201)
	publisher.PublishAll("amq.topic", "order.new", tracedOrder("1"))
	publisher.PublishAll("amq.topic", "order.nwe", tracedOrder("2"))
	publisher.PublishAll("amq.topic", "other", tracedOrder("3"))
	delivery := <-consumer.Subscribe("work")

	c.Stop(leader)
	bt.Must(t, delivery.Reject(false))
	bt.Must(t, (<-publisher.Subscribe("dead")).Ack(false))
	const whole = "1: published delivered rejected dead_lettered delivered acked"
	for _, query := range []string{"message_id=1", "header=customer&value=c1", "routing_key=*.new&step=dead_lettered", "queue=dead"} {
		if story := awaitStories(t, c, others[0], bt.Guest, query, whole).Stories[0]; story.Payload != "" {
			t.Errorf("the story has the body %q, want none by default", story.Payload)
		}
	}

	const ended = "message-traces/%2f/ended"
	c.Eventually("the broker is missed", func() bool { return !c.Reaches(others[0], leader) })
	bt.Request(t, c.Brokers[others[0]], bt.Guest, "PUT", ended, "", 201)
	bt.Request(t, c.Brokers[others[0]], bt.Guest, "POST", ended+"/stop", "", 204)
	c.Start(leader)
	bt.ExpectAnswer(t, c.Brokers[others[0]], bt.Guest, "GET", ended+"/stories", "", 200, leader+" became unreachable")
	bt.NewClient(t, c.Brokers[leader]).PublishAll("amq.topic", "order.old", tracedOrder("4"))
	found := awaitStories(t, c, leader, bt.Guest, "step=unroutable", "4: unroutable 2: unroutable")
	if !hasGap(found, leader) {
		t.Errorf("the gaps are %+v, want one for the restart of %s", found.Gaps, leader)
	}
}

func hasGap(found apitypes.Stories, broker string) bool {
	return slices.ContainsFunc(found.Gaps, func(g apitypes.TraceGap) bool { return g.Broker == broker })
}

func TestAChangeOfLeadersShowsAsAGap(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	b := c.Brokers[leader]
	bt.Request(t, b, bt.Guest, "PUT", keptTrace, "", 201)
	bt.Request(t, b, bt.Guest, "POST", "cluster/transfer", `{"group":1,"to":"`+c.Others(leader)[0]+`"}`, 200, 202, 204)
	c.Eventually("the gap", func() bool { return hasGap(bt.Get[apitypes.Stories](t, b, keptTrace+"/stories"), leader) })
}

// traceStreamIn finds the name of a trace's stream in a data directory, because no answer reveals it.
func traceStreamIn(t *testing.T, data string) (name string) {
	pattern := regexp.MustCompile(`amq\.mirrormq\.trace\.[0-9a-f]{16}`)
	bt.Must(t, filepath.WalkDir(data, func(path string, _ fs.DirEntry, _ error) error {
		if f, err := os.Open(path); err == nil {
			defer f.Close()
			head := make([]byte, 256<<10)
			n, _ := f.Read(head) // A directory has no bytes.
			name = max(name, string(pattern.Find(head[:n])))
		}
		return nil
	}))
	if name == "" {
		t.Fatal("the log names no stream of a trace, want one")
	}
	return name
}

func TestATraceShowsOnlyWhatItsViewerMayRead(t *testing.T) {
	t.Parallel()
	var data string
	c := bt.StartCluster(t, 1, bt.Standalone, func(c *broker.Config) { data = c.Data })
	at := c.Running()[0]
	b := c.Brokers[at]
	client := bt.NewClient(t, b)
	client.Declare("mine", nil)
	client.Declare("theirs", nil)
	bt.AddUser(t, b, ".*", ".*", "^(mine|amq.direct)$", "management")
	bt.Request(t, b, "u:u", "PUT", keptTrace, "", 401)
	bt.Request(t, b, bt.Guest, "PUT", keptTrace, `{"bodies":true}`, 201)
	bt.Request(t, b, "u:u", "DELETE", keptTrace, "", 401)
	client.PublishConfirmed("mine", tracedOrder("1"))
	client.PublishConfirmed("theirs", tracedOrder("2"))
	client.PublishAll("amq.direct", "", tracedOrder("3"))
	stream := traceStreamIn(t, data)
	client.PublishConfirmed(stream, tracedOrder("forged"))

	awaitStories(t, c, at, bt.Guest, "", "forged: unroutable 3: unroutable 2: published 1: published")
	seen := awaitStories(t, c, at, "u:u", "", "3: unroutable 1: published").Stories
	if seen[0].Payload != "" || seen[1].Payload != "secret-1" || seen[1].Steps[0].Connection != "" {
		t.Errorf("u sees %+v, want only the body of message 1, and no connection", seen)
	}

	if _, err := bt.NewClient(t, b).Consume(stream, "", false, false, false, false, nil); err == nil || err.(*amqp091.Error).Code != 404 {
		t.Errorf("consuming the stream: got %v, want 404", err)
	}
	for _, r := range [][3]string{
		{"GET", "queues/%2f/" + stream + "/messages"},
		{"DELETE", "queues/%2f/" + stream},
		{"POST", "queues/%2f/" + stream + "/get", `{"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`},
		{"POST", "bindings/%2f/e/amq.fanout/q/" + stream, "{}"},
		{"PUT", "moves/%2f/out", `{"queue":"` + stream + `","to":"mine"}`},
		{"POST", "queues/%2f/mine/messages/move", `{"to":"` + stream + `"}`},
		{"DELETE", "parameters/mirrormq-trace/%2f/t"},
	} {
		bt.Request(t, b, bt.Guest, r[0], r[1], r[2], 404)
	}
	bt.Request(t, b, bt.Guest, "PUT", "parameters/mirrormq-trace/%2f/t", `{"value":{}}`, 400)
	for _, path := range []string{"queues", "bindings", "definitions", "parameters", "events", "message-traces"} {
		if answer := bt.Request(t, b, bt.Guest, "GET", path, "", 200); strings.Contains(answer, stream) {
			t.Errorf("%s has the trace's stream, want it hidden: %s", path, answer)
		}
	}
	wait.Until(t, "the trace's entry in the history", func() error {
		if history := bt.Request(t, b, bt.Guest, "GET", "events", "", 200); !strings.Contains(history, "trace.started") {
			return fmt.Errorf("got %s, want trace.started", history)
		}
		return nil
	})
	if saved := bt.BackupOf(t, b, ""); bytes.Contains(saved, []byte(stream)) || !bytes.Contains(saved, []byte("theirs")) {
		t.Error("want a backup with the queues, and without the trace")
	}
}

func TestATraceEndsAndGoesAwayByItself(t *testing.T) {
	t.Parallel()
	var data string
	c := bt.StartCluster(t, 1, bt.Standalone, func(c *broker.Config) { data = c.Data })
	b := c.Brokers[c.Running()[0]]
	streams := func() int {
		return len(bt.ValueOf[[]string](t)(filepath.Glob(filepath.Join(data, "streams", "*", "[0-9a-f]*"))))
	}
	bt.Request(t, b, bt.Guest, "PUT", keptTrace, `{"keep_seconds":1}`, 201)
	bt.NewClient(t, b).PublishAll("amq.direct", "", tracedOrder("1"))
	c.Eventually("the stream has its directory", func() bool { return streams() == 1 })
	bt.Request(t, b, bt.Guest, "POST", keptTrace+"/extend", `{"for_seconds":1}`, 204)
	c.Eventually("the stream is deleted", func() bool { return streams() == 0 })
	bt.Request(t, b, bt.Guest, "GET", keptTrace, "", 404)
}

func TestStepsThatAnAlarmDropsShowAsAGap(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 1, bt.Standalone)
	b := c.Brokers[c.Running()[0]]
	client := bt.NewClient(t, b)
	client.Declare("q", nil)
	client.PublishConfirmed("q", tracedOrder("1"))
	bt.Request(t, b, bt.Guest, "PUT", keptTrace, "", 201)
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"memory_limit":{"bytes":1}}`, 200, 204)
	defer bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"memory_limit":{"bytes":8000000000}}`, 200, 204) // A blocked client can't close.
	c.Eventually("the alarm", func() bool {
		code, _ := bt.Try(t, b, bt.Guest, "GET", "health/checks/alarms", "")
		return code == 503
	})
	bt.NewClient(t, b).ExpectQueue("q", "secret-1")
	c.Eventually("a gap for the delivery and its end", func() bool {
		gaps := bt.Get[apitypes.Stories](t, b, keptTrace+"/stories").Gaps
		return len(gaps) == 1 && gaps[0].Steps == 2
	})
}

func TestATraceHidesTheBodiesOfExclusiveQueues(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 1, bt.Standalone)
	at := c.Running()[0]
	b := c.Brokers[at]
	bt.AddUser(t, b, "", "", "^amq.gen", "management")
	bt.Request(t, b, bt.Guest, "PUT", keptTrace, `{"bodies":true}`, 201)
	client := bt.NewClient(t, b)
	declare := func(arguments amqp091.Table) string {
		return bt.ValueOf[amqp091.Queue](t)(client.QueueDeclare("", false, false, true, false, arguments)).Name
	}
	dead := declare(amqp091.Table{"x-message-ttl": 1})
	replies := declare(amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	client.PublishConfirmed(replies, tracedOrder("1"))
	bt.Must(t, bt.Next(t, client.Subscribe(replies)).Reject(false))
	for viewer, want := range map[string]string{"u:u": "", bt.Guest: "secret-1"} {
		found := awaitStories(t, c, at, viewer, "", "1: published delivered rejected dead_lettered discarded")
		if got := found.Stories[0].Payload; got != want {
			t.Errorf("%s sees the body %q, want %q", viewer, got, want)
		}
	}
}
