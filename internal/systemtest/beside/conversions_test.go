package beside

import (
	"context"
	_ "embed"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

//go:embed testdata/conversions.txt
var conversions string

// speaker is a client that publishes to a topic, and subscribes to it.
type speaker struct {
	publish func()          // a message with every property of its protocol
	receive func() []string // the fields of the next message
}

// TestMessagesCrossProtocols compares with testdata/conversions.txt, which explains its form.
func TestMessagesCrossProtocols(t *testing.T) {
	a, at := startSTOMP(t, true)
	speakers := map[string]speaker{"0-9-1": a.speak091(), "1.0": a.speak10(), "STOMP": a.speakSTOMP(at[0]), "MQTT": a.speakMQTT(at[2])}
	published := ""
	for _, paragraph := range strings.Split(strings.TrimSpace(conversions), "\n\n")[1:] {
		lines := strings.Split(paragraph, "\n")
		from, to, _ := strings.Cut(strings.TrimPrefix(lines[0], "# "), " to ")
		if from != published {
			published = from
			speakers[from].publish()
		}
		var want []string
		for _, line := range lines[1:] {
			if who, fields, _ := strings.Cut(line, " "); who == "both" || *onRabbitMQ == (who == "theirs") {
				want = append(want, strings.Fields(fields)...)
			}
		}
		got := speakers[to].receive()
		for i, field := range got {
			if end := strings.IndexAny(field, "=:"); end > 0 && slices.Contains(want, field[:end]) {
				got[i] = field[:end]
			}
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s to %s: got %s\nwant %s", from, to, strings.Join(got, " "), strings.Join(want, " "))
		}
	}
}

// listFields lists the values in a struct, except the zero ones. It gives the type of each value in a map or an interface.
func listFields(name string, v reflect.Value) (fields []string) {
	if !v.IsValid() || v.IsZero() {
		return nil
	}
	switch value := v.Interface().(type) {
	case time.Time:
		return []string{fmt.Sprintf("%s=%d", name, value.UnixMilli())}
	case []byte, [][]byte:
		return []string{strings.ReplaceAll(fmt.Sprintf("%s=%q", name, value), " ", ",")}
	}
	switch v.Kind() {
	case reflect.Pointer:
		return listFields(name, v.Elem())
	case reflect.Interface:
		return []string{strings.ReplaceAll(fmt.Sprintf("%s=%T:%[2]v", name, v.Interface()), " ", ",")}
	case reflect.Map:
		for key, value := range v.Seq2() {
			fields = append(fields, listFields(fmt.Sprint(name, ".", key), value)...)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fields = append(fields, listFields(field.Name, value)...)
			}
		}
	default:
		return []string{fmt.Sprintf("%s=%v", name, v)}
	}
	return fields
}

func (a asked) bindToTopic(queue string) *amqp091.Channel {
	ch := a.channel()
	_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
	a.must(err)
	a.must(ch.QueueBind(queue, "t", "amq.topic", false, nil))
	return ch
}

func (a asked) speak091() speaker {
	ch := a.bindToTopic("old")
	return speaker{func() {
		a.must(ch.Publish("amq.topic", "t", false, false, amqp091.Publishing{
			ContentType: "text/plain", ContentEncoding: "utf-8", DeliveryMode: 2, Priority: 3, CorrelationId: "c", ReplyTo: "r", Expiration: "600000",
			MessageId: "m", Timestamp: time.Unix(1e9, 0), Type: "y", UserId: "guest", AppId: "a", Body: []byte("body"),
			Headers: amqp091.Table{"text": "v", "int": int32(1), "bool": true, "list": []any{"e"}, "x-text": "v"},
		}))
	}, func() []string {
		var d amqp091.Delivery
		wait.For(a, "a message", func() (ok bool) {
			d, ok, _ = ch.Get("old", true)
			return ok
		})
		d.Acknowledger, d.DeliveryTag = nil, 0
		return listFields("", reflect.ValueOf(d))
	}}
}

func (a asked) speak10() speaker {
	a.bindToTopic("new")
	ctx, cancel := context.WithTimeout(a.Context(), 3*wait.Patience)
	a.Cleanup(cancel)
	conn, err := azure.Dial(ctx, a.amqp, nil)
	a.must(err)
	a.Cleanup(func() { conn.Close() })
	session, err := conn.NewSession(ctx, nil)
	a.must(err)
	sender, err := session.NewSender(ctx, "/exchanges/amq.topic/t", nil)
	a.must(err)
	receiver, err := session.NewReceiver(ctx, "/queues/new", nil)
	a.must(err)
	return speaker{func() {
		a.must(sender.Send(ctx, &azure.Message{
			Header: &azure.MessageHeader{Durable: true, Priority: 3, TTL: 10 * time.Minute}, Annotations: azure.Annotations{"x-text": "v"},
			Properties: &azure.MessageProperties{
				MessageID: uint64(7), UserID: []byte("guest"), To: new("to"), Subject: new("s"), ReplyTo: new("/queues/r"), CorrelationID: "c",
				ContentType: new("text/plain"), ContentEncoding: new("utf-8"), AbsoluteExpiryTime: new(time.Unix(4e9, 0)), CreationTime: new(time.Unix(1e9, 0)),
				GroupID: new("g"), GroupSequence: new(uint32(2)), ReplyToGroupID: new("h"),
			},
			ApplicationProperties: map[string]any{"text": "v", "int": int32(1), "bool": true},
			Data:                  [][]byte{[]byte("bo"), []byte("dy")}, Footer: azure.Annotations{"x-sum": "f"},
		}, nil))
	}, func() []string {
		m, err := receiver.Receive(ctx, nil)
		a.must(err)
		a.must(receiver.AcceptMessage(ctx, m))
		m.DeliveryTag = nil
		return listFields("", reflect.ValueOf(m))
	}}
}

func (a asked) speakSTOMP(address string) speaker {
	c := stomptest.Dial(a, address).Login("login:guest", "passcode:guest")
	c.Do("SUBSCRIBE id:s destination:/topic/t")
	return speaker{func() {
		c.Send("SEND destination:/topic/t content-type:text/plain content-encoding:utf-8 persistent:true priority:3 correlation-id:c reply-to:r "+
			"expiration:600000 amqp-message-id:m timestamp:1000000000 type:y user-id:guest app-id:a text:v x-text:v", "body")
	}, func() []string {
		f := c.Expect("MESSAGE")
		return append(slices.DeleteFunc(f.Headers, func(h string) bool { return strings.HasPrefix(h, "message-id:") }), f.Body)
	}}
}

func (a asked) speakMQTT(address string) speaker {
	c := mqtttest.Dial(a, address, 5).Connect("clean=1 client=c user=guest password=guest").Subscribe("t:0")
	publisher := mqtttest.Dial(a, address, 5).Connect("clean=1 client=p user=guest password=guest")
	return speaker{func() {
		publisher.Publish("topic=t qos=1 format=1 expiry=600 content-type=text/plain response=r correlation=c property=text:v property=x-text:v payload=body")
	}, func() []string { return c.Receive("")[1:] }}
}
