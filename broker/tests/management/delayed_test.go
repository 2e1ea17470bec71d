package management

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestDelayedMessagesAreListedCancelledAndReleased(t *testing.T) {
	t.Parallel()
	const path = "queues/%2f/q/delayed"
	b, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, b)
	c, tomorrow := bt.NewClient(t, b), time.Now().Add(24*time.Hour).UnixMilli()
	post := func(verb, body string, want uint64) apitypes.DelaysEnded {
		t.Helper()
		done := bt.Decode[apitypes.DelaysEnded](t, bt.Request(t, b, bt.Guest, "POST", path+"/"+verb, body, 200))
		if done.Messages != want {
			t.Fatalf("%s %s changed %d messages, want %d", verb, body, done.Messages, want)
		}
		return done
	}
	delay := func(messages ...amqp091.Publishing) {
		for i := range messages {
			messages[i].Headers = amqp091.Table{"x-opt-delivery-time": tomorrow}
		}
		c.PublishAll("", "q", messages...)
	}
	c.Declare("q", amqp091.Table{
		"x-delayed-retry-type": "all", "x-delayed-retry-min": int32(3_600_000), "x-max-length": int32(3), "x-overflow": "reject-publish",
	})
	c.PublishAll("", "q", bt.Texts("paused-1 paused-2")...)
	for range 2 {
		d, _, err := c.Get("q", false)
		bt.Must(t, err)
		bt.Must(t, d.Reject(true))
	}
	wait.For(t, "both messages pause", func() bool { return bt.Queue(t, b, "q").Delayed == 2 })
	delay(bt.Texts("one two three")...)
	list := bt.Get[apitypes.Browsed](t, b, path).Messages
	if len(list) != 5 || list[2].Payload != "one" || list[2].State != "delayed" || list[2].Due < tomorrow-1 || list[0].Due >= tomorrow {
		t.Fatalf("the list is %+v, want two paused messages, and three for tomorrow", list)
	}
	if v := bt.Get[apitypes.Vhost](t, b, "vhosts/%2f"); v.Delayed != 5 || v.Messages != 5 {
		t.Errorf("the vhost has %d delayed messages of %d, want 5 of 5", v.Delayed, v.Messages)
	}
	for _, body := range []string{`{}`, `{"ids":[]}`, `{"match":"one","all":true}`, `{"ids":["1"]}`} {
		bt.Request(t, b, bt.Guest, "POST", path+"/cancel", body, 400)
	}
	bt.AddUser(t, b, ".*", ".*", "other", "management")
	bt.Request(t, b, "u:u", "POST", path+"/cancel", `{"all":true}`, 401)
	bt.Request(t, b, "u:u", "GET", path, "", 401)
	byID := fmt.Sprintf(`{"ids":[%q,%q]}`, list[0].ID, list[3].ID)
	post("cancel", byID, 2)
	post("cancel", byID, 0)
	post("release", `{"match":"THREE"}`, 1)
	post("release", `{"all":true}`, 2)
	c.ExpectConfirms("", "q", "too-many", false)
	c.ExpectQueue("q", "paused-2 three one")
	if q := bt.Queue(t, b, "q"); q.Removed[figures.Purged] != 2 || q.Delayed != 0 {
		t.Errorf("%d messages count as purged and %d as delayed, want 2 and 0", q.Removed[figures.Purged], q.Delayed)
	}

	bt.ValueOf[int](t)(c.QueueDelete("q", false, false, false))
	c.Declare("q", nil)
	delay(slices.Repeat(bt.Texts("m"), 1030)...)
	bt.Request(t, b, bt.Guest, "POST", path+"/cancel", byID, 409) // The numbers now belong to other messages.
	continued := fmt.Sprintf(`{"all":true,"after":%q}`, list[2].ID)
	if answer := bt.Request(t, b, bt.Guest, "POST", path+"/cancel", continued, 409); !strings.Contains(string(answer), "start again") {
		t.Errorf("a batch for the former queue got %s, want the advice to start again", answer)
	}
	first := post("cancel", `{"all":true}`, 1024)
	delay(bt.Texts("later")...)
	if rest := post("cancel", fmt.Sprintf(`{"all":true,"after":%q,"until":%q}`, *first.Next, first.Until), 6); rest.Next != nil {
		t.Errorf("the last batch continues after %s, want the end", *rest.Next)
	}
}
