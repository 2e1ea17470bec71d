package beside

import (
	_ "embed"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

//go:embed testdata/firehose.txt
var firehoseCopies string

// hose reads a queue that is bound to the firehose with "#".
type hose struct {
	asked
	*amqp091.Channel
}

func (h hose) get(queue string, noAck bool) (d amqp091.Delivery) {
	h.Helper()
	wait.For(h.TB, "a message in "+queue, func() (ok bool) {
		d, ok, _ = h.Get(queue, noAck)
		return ok
	})
	return d
}

// flatten lists a table's values with their types. It leaves out the values that differ from run to run.
func flatten(prefix string, table amqp091.Table) (fields []string) {
	for name, value := range table {
		if inner, ok := value.(amqp091.Table); ok && len(inner) > 0 {
			fields = append(fields, flatten(prefix+name[:1]+".", inner)...)
		} else if name == "node" || name == "connection" || name == "x-death" {
			fields = append(fields, prefix+name)
		} else {
			fields = append(fields, strings.ReplaceAll(fmt.Sprintf("%s%s=%T:%[3]v", prefix, name, value), " ", ""))
		}
	}
	return fields
}

// expectCopy compares the next copy with the paragraphs "each copy" and title.
func (h hose) expectCopy(title string) {
	h.Helper()
	d := h.get("hose", true)
	got := flatten("", d.Headers)
	d.Acknowledger, d.DeliveryTag, d.MessageCount, d.Headers = nil, 0, 0, nil
	got = append(got, listFields("", reflect.ValueOf(d))...)
	got = strings.Fields(regexp.MustCompile(`mqtt-hub-\w+`).ReplaceAllString(strings.Join(got, " "), "mqtt-hub"))
	var want []string
	for paragraph := range strings.SplitSeq(firehoseCopies, "\n\n") {
		lines := strings.Split(paragraph, "\n")
		if lines[0] != "# "+title && lines[0] != "# each copy" {
			continue
		}
		for _, line := range lines[1:] {
			if who, fields, _ := strings.Cut(line, " "); who == "both" || *onRabbitMQ == (who == "theirs") {
				want = append(want, strings.Fields(fields)...)
			}
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		h.Errorf("%s: got %s\nwant %s", title, strings.Join(got, " "), strings.Join(want, " "))
	}
}

func TestTheFirehoseCopiesPublishesAndDeliveries(t *testing.T) {
	if *onRabbitMQ && !onRabbitMQ4() {
		testsupport.Impossible(t, "the expected copies come from RabbitMQ 4")
	}
	a, at := startSTOMP(t, true)
	h := hose{a, a.channel()}
	for name, arguments := range map[string]amqp091.Table{"hose": nil, "dead": nil, "q": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}} {
		_, err := h.QueueDeclare(name, true, false, false, false, arguments)
		a.must(err)
	}
	a.must(h.QueueBind("hose", "#", "amq.rabbitmq.trace", false, nil))
	a.expect("PUT", "vhosts/%2f", `{"tracing":true}`, 204, "")
	a.expect("PUT", "vhosts/%2f", `{}`, 204, "")
	a.expect("GET", "vhosts/%2f", "", 200, `"tracing":true`)
	h.playQueues()
	h.playSwitchAndRights()
	h.playProtocols(at[0], at[2])
}

func (h hose) playQueues() {
	h.must(h.Publish("amq.direct", "none", false, false, amqp091.Publishing{}))
	h.expectCopy("unroutable")
	h.must(h.Publish("", "q", false, false, amqp091.Publishing{Body: []byte("b"), Headers: amqp091.Table{"CC": []any{".cc"}, "BCC": []any{".bcc"}}}))
	h.expectCopy("publish with CC and BCC")
	h.must(h.get("q", false).Reject(true))
	h.expectCopy("get")
	h.must(h.get("q", false).Reject(false))
	h.expectCopy("redelivery")
	_, err := h.Consume("dead", "", true, false, false, false, nil)
	h.must(err)
	h.expectCopy("delivery of a dead letter")
	tx := h.channel()
	h.must(tx.Tx())
	h.must(tx.Publish("amq.direct", "none", false, false, amqp091.Publishing{}))
	h.expectCopy("unroutable") // It comes before the commit.
}

func (h hose) playSwitchAndRights() {
	h.expect("PUT", "vhosts/%2f", `{"tracing":false}`, 204, "")
	h.publish("q", "unseen")
	h.get("q", true)
	h.expect("PUT", "vhosts/%2f", `{"tracing":true}`, 204, "")

	h.expect("PUT", "users/u", `{"password":"u","tags":""}`, 201, "")
	h.expect("PUT", "permissions/%2f/u", `{"configure":".*","write":".*","read":"^q$"}`, 201, "")
	_, ch := systemtest.Connect(h.TB, strings.Replace(h.amqp, "guest:guest", "u:u", 1))
	if err := ch.QueueBind("q", "#", "amq.rabbitmq.trace", false, nil); err == nil || !strings.Contains(err.Error(), "ACCESS_REFUSED") {
		h.Errorf("a binding without the permission to read the exchange got %v, want a refusal", err)
	}
}

func (h hose) playProtocols(stomp, mqtt string) {
	old := h.speak091()
	old.publish()
	h.expectCopy("publish with all properties")

	device := mqtttest.Dial(h.TB, mqtt, 4).Connect("client=c clean=1").Subscribe("m:0")
	device.Send("PUBLISH topic=m payload=b")
	h.expectCopy("publish by MQTT")
	h.expectCopy("delivery by MQTT")

	stomptest.Dial(h.TB, stomp).Login().Send("SEND destination:/amq/queue/q", "b")
	h.expectCopy("publish by STOMP")

	conn, err := azure.Dial(h.Context(), h.amqp, nil)
	h.must(err)
	defer conn.Close()
	session, err := conn.NewSession(h.Context(), nil)
	h.must(err)
	_, err = session.NewReceiver(h.Context(), "/queues/q", nil)
	h.must(err)
	h.expectCopy("delivery by AMQP 1.0")
	sender, err := session.NewSender(h.Context(), "/queues/old", nil)
	h.must(err)
	h.must(sender.Send(h.Context(), azure.NewMessage([]byte("b")), nil))
	h.expectCopy("publish by AMQP 1.0")
}
