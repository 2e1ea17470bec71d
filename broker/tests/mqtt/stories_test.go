package mqtt

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func (b served) awaitAnswer(path, text string) (answer string) {
	b.t.Helper()
	wait.Until(b.t, text, func() error {
		if answer = bt.Request(b.t, b.Broker, bt.Guest, "GET", path, "", 200); !strings.Contains(answer, text) {
			return errors.New(answer)
		}
		return nil
	})
	return answer
}

func TestAStorySaysWhatTheBrokerHasWithheld(t *testing.T) {
	b := start(t)
	b.put("message-traces/%2f/all", "{}")
	b.put("message-traces/%2f/one", `{"message_id":"device","any_id":true}`)
	s := b.connect("maximum-size=100 " + persistent + "device")
	s.Send("SUBSCRIBE id=1 filter=#:0x05") // QoS 1 and No Local
	s.Expect("SUBACK results=01")
	s.Publish("topic=m/own qos=1")
	b.clean().Publish("topic=$m/a qos=1")
	b.clean().Publish("topic=m/large qos=1 payload=" + strings.Repeat("x", 200))
	for id, want := range map[string]string{"m/own": "No Local", "$m/a": "begins with $", "m/large": "it was withheld", "device": "maximum packet size"} {
		answer := b.awaitAnswer("message-traces/%2f/all/stories?any_id=true&message_id="+id, want)
		if id != "device" && regexp.MustCompile(`"kind":"(delivered|acked|rejected)"`).MatchString(answer) {
			t.Errorf("the story has a step of the client: %s", answer)
		}
	}
	b.awaitAnswer("message-traces/%2f/one/stories", "This trace follows a client")
}

func TestOperatorsSeeWhoHasComeAndLeft(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.EventExchange = true })
	watcher := b.amqp()
	watcher.Declare("events", nil)
	watcher.Bind("events", "connection.closed", "amq.rabbitmq.event")
	b.connect(persistent + "a").Disconnect()
	got := fmt.Sprint(bt.Next(t, watcher.Subscribe("events")).Headers["client_properties"])
	if want := `[{client_id,longstr,<<"a">>}]`; got != want {
		t.Errorf("the event has %s, want %s", got, want)
	}
	b.awaitAnswer("mqtt/sessions", "the client sent DISCONNECT")
	b.connect(persistent + "b").Socket.Close()
	b.awaitAnswer("mqtt/sessions", "ended without a DISCONNECT")

	targets := append([]apitypes.MQTTTarget{{Name: "skipped", Version: 1}}, b.preview("mqtt/deletion/sessions/%2f?away_seconds=0").Targets...)
	bt.Request(t, b.Broker, bt.Guest, "POST", "mqtt/deletion/sessions/%2f", deletionOf(targets), 200)
	if answer := b.awaitAnswer("events?search=sessions", `others=\"b\"`); !strings.Contains(answer, `"name":"a"`) {
		t.Errorf("the history has %s, want the sessions a and b", answer)
	}
}
