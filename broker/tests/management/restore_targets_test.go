package management

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const interruptedMessages = 40

// interruptedRestore restores a backup of the queue "q" to a new broker. It calls the callback when
// the queue has some of the messages, and returns the broker's answer.
func interruptedRestore(t *testing.T, arguments amqp091.Table, meanwhile func(*broker.Broker)) (to *broker.Broker, answer string) {
	from, _ := bt.StartBroker(t)
	source := bt.NewClient(t, from)
	source.Declare("q", arguments)
	var messages []amqp091.Publishing
	for _, id := range bt.Numbers(interruptedMessages) {
		messages = append(messages, amqp091.Publishing{MessageId: id, Body: make([]byte, 100_000)})
	}
	source.PublishAll("", "q", messages...)
	saved := bt.BackupOf(t, from, "")

	to, _ = bt.StartBroker(t, func(c *broker.Config) { c.Groups = 2 })
	bt.AwaitFormed(t, to)
	body, upload := io.Pipe()
	defer upload.Close()
	answers := make(chan string, 1)
	go func() {
		response, err := http.Post("http://guest:guest@"+to.HTTPAddr().String()+"/api/restore", "application/octet-stream", body)
		if err != nil {
			answers <- err.Error()
			return
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		answers <- string(text)
	}()
	bt.ValueOf[int](t)(upload.Write(saved[:len(saved)/2]))
	c := bt.NewClient(t, to)
	wait.For(t, "the first messages arrive", func() bool { return bt.HasQueue(t, to, "q") && c.Messages("q") > 0 })
	meanwhile(to)
	bt.ValueOf[int](t)(upload.Write(saved[len(saved)/2:]))
	upload.Close()
	return to, <-answers
}

func TestARestoreCountsNoMessagesOfADeletedQueue(t *testing.T) {
	t.Parallel()
	for want, arguments := range map[string]amqp091.Table{"was deleted during the restore": nil, `"messages":0,`: bt.ExpiresAfter(3_600_000)} {
		_, answer := interruptedRestore(t, arguments, func(b *broker.Broker) { bt.Request(t, b, bt.Guest, "DELETE", "queues/%2f/q", "", 204) })
		if !strings.Contains(answer, want) {
			t.Errorf(bt.BrokenPromise+"the restore answered %s, want %s", answer, want)
		}
	}
}

func TestARestoreFollowsAQueueToAnotherGroup(t *testing.T) {
	t.Parallel()
	b, answer := interruptedRestore(t, nil, func(b *broker.Broker) {
		wait.For(t, "the queue moves", func() bool {
			request := fmt.Sprintf(`{"vhost":"/","queue":"q","group":%d}`, 3-bt.GroupOf(t, b, "q"))
			code, _ := bt.Try(t, b, bt.Guest, "POST", "cluster/move", request)
			return code == 200
		})
	})
	if !strings.Contains(answer, fmt.Sprintf(`"messages":%d,`, interruptedMessages)) {
		t.Fatalf("the restore answered %s, want %d messages", answer, interruptedMessages)
	}
	got, deliveries := make([]string, interruptedMessages), bt.NewClient(t, b).Subscribe("q")
	for i := range got {
		got[i] = bt.Next(t, deliveries).MessageId
	}
	bt.ExpectMessages(t, "q", got, bt.Numbers(interruptedMessages))
}

func TestARestoreFailsIfATighterLimitWouldDropMessages(t *testing.T) {
	t.Parallel()
	from, _ := bt.StartBroker(t)
	to, _ := bt.StartBroker(t)
	bt.Request(t, from, bt.Guest, "PUT", "queues/%2f/q", `{"durable":true}`, 201)
	bt.NewClient(t, from).PublishConfirmed("q", bt.Texts("aa bb cc")...)
	single := bt.BackupOf(t, from, "")
	bt.Request(t, from, bt.Guest, "PUT", "queues/%2f/other", `{"durable":true}`, 201)
	bt.NewClient(t, from).PublishConfirmed("other", bt.Texts("dd")...)
	both := bt.BackupOf(t, from, "")
	limit := func(definition string, status int) {
		bt.Request(t, to, bt.Guest, "PUT", "policies/%2f/p", `{"pattern":".","definition":{`+definition+`}}`, status)
	}
	limit(`"max-length":2`, 201)
	testsupport.ExpectText(t, "the refusal", bt.RestoreTo(t, to, "", single, 409), "nothing was changed")
	testsupport.ExpectText(t, "the refusal", bt.RestoreTo(t, to, "", both, 409), "max-length 2 here, and has no room for 1 of the backup's 3 messages")
	limit(`"max-length-bytes":5`, 204)
	testsupport.ExpectText(t, "the refusal", bt.RestoreTo(t, to, "?vhost=%2f&queue=q", both, 409), "max-length-bytes 5 here")
	limit(`"max-length":3,"max-length-bytes":6`, 204)
	bt.RestoreTo(t, to, "", both, 200)
	bt.NewClient(t, to).ExpectQueue("q", "aa bb cc")
}

func TestARestoreRefusesAPolicyThatWouldTrimAnotherQueue(t *testing.T) {
	t.Parallel()
	for _, definition := range []string{`"max-length":1`, `"max-length-bytes":2`} {
		from, _ := bt.StartBroker(t)
		bt.Request(t, from, bt.Guest, "PUT", "policies/%2f/p", `{"pattern":".","definition":{`+definition+`}}`, 201)
		saved := bt.BackupOf(t, from, "")
		to, _ := bt.StartBroker(t)
		c := bt.NewClient(t, to)
		c.Declare("bystander", nil)
		c.PublishConfirmed("bystander", bt.Texts("aa bb cc")...)

		testsupport.ExpectText(t, "the refusal", bt.RestoreTo(t, to, "", saved, 409), "would remove 2 messages from queue")
		c.ExpectQueue("bystander", "aa bb cc")
		bt.Request(t, to, bt.Guest, "DELETE", "queues/%2f/bystander/contents", "", 204)
		bt.RestoreTo(t, to, "", saved, 200)
	}
}

func TestARestoreGivesBackAllThatALimitedQueueHeld(t *testing.T) {
	t.Parallel()
	from, source := bt.StartWithClient(t)
	queues := map[string]amqp091.Table{
		"short":       {"x-max-length": 100},
		"small":       {"x-max-length-bytes": 400},
		"rejects-dlx": {"x-max-length": 100, "x-overflow": "reject-publish-dlx"},
	}
	for queue, arguments := range queues {
		source.Declare(queue, arguments)
		source.PublishAll("", queue, fourBytes(0, 50)...)
		for range 50 {
			_, _, err := source.Get(queue, false)
			bt.Must(t, err)
		}
		source.PublishAll("", queue, fourBytes(50, 150)...)
	}
	saved := bt.BackupOf(t, from, "")

	to, c := bt.StartWithClient(t)
	if done := bt.Decode[apitypes.Restored](t, bt.RestoreTo(t, to, "", saved, 200)); done.Messages != 450 || done.Dropped != nil {
		t.Errorf("the result is %+v, want 450 messages and no dropped ones", done)
	}
	testsupport.ExpectText(t, "the refusal", bt.RestoreTo(t, to, "?append=true", saved, 409), "no room for 150 of the backup's 150 messages")
	for queue := range queues {
		for _, want := range fourBytes(0, 150) {
			if d, _, err := c.Get(queue, true); err != nil || string(d.Body) != string(want.Body) {
				t.Fatalf(bt.BrokenPromise+"queue %s gave %q (%v), want %s", queue, d.Body, err, want.Body)
			}
		}
	}
	c.PublishAll("", "short", fourBytes(0, 150)...)
	wait.For(t, "the queue keeps its own limit again", func() bool { return c.Messages("short") == 100 })
}

func TestARestoreFailsIfAStreamKeepsLessHere(t *testing.T) {
	t.Parallel()
	from, source := bt.StartWithClient(t)
	source.Declare("s", amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 500})
	source.PublishAll("", "s", fourBytes(0, 300)...)
	to, _ := bt.StartBroker(t)
	bt.Request(t, to, bt.Guest, "PUT", "policies/%2f/p", `{"pattern":"s","definition":{"max-length-bytes":1000}}`, 201)
	testsupport.ExpectText(t, "the refusal", bt.RestoreTo(t, to, "", bt.BackupOf(t, from, ""), 409), "of the backup's 300 messages")
}

func TestARestoreReportsTheMessagesThatHaveExpired(t *testing.T) {
	t.Parallel()
	from, source := bt.StartWithClient(t)
	source.Declare("brief", nil)
	held := bt.ValueOf[<-chan amqp091.Delivery](t)(source.Consume("brief", "", false, false, false, false, nil))
	source.PublishConfirmed("brief", bt.Expiring("no-time-left", "0"), amqp091.Publishing{Body: []byte("keeps-having-no-ttl")})
	bt.Next(t, held)
	saved := bt.BackupOf(t, from, "")

	to, _ := bt.StartBroker(t)
	bt.Request(t, to, bt.Guest, "PUT", "policies/%2f/p", `{"pattern":"brief","definition":{"message-ttl":0}}`, 201)
	want := []apitypes.Dropped{{Vhost: "/", Queue: "brief", Reason: "expired", Messages: 1}}
	if got := bt.Decode[apitypes.Restored](t, bt.RestoreTo(t, to, "", saved, 200)).Dropped; !slices.Equal(got, want) {
		t.Errorf("the restore reports %v as dropped, want %v", got, want)
	}
	bt.NewClient(t, to).ExpectQueue("brief", "keeps-having-no-ttl")
}
