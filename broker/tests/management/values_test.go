package management

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// everyKind has a value of each of AMQP's types, and those that plain JSON would change.
var everyKind = []any{
	true, int8(-2), uint8(200), int16(-300), uint16(60000), int32(-70000), uint32(4e9), int64(1<<53 + 1),
	float32(0.1), 1.0, math.NaN(), math.Inf(1), amqp.Decimal{Scale: 2, Value: 150}, time.Unix(1700000000, 0),
	"text", "caf\xe9", []byte{0xff, 0}, []any{int32(1), 2.0}, amqp.Table{"\xff": int8(1), "argument_types": "int32"},
}

func withHeaders(headers amqp.Table) func(*amqp.BasicPublish, *amqp.Properties) {
	return func(_ *amqp.BasicPublish, p *amqp.Properties) { p.Headers = headers }
}

func TestEveryKindOfValueSurvivesAnExportAndAnImport(t *testing.T) {
	t.Parallel()
	declare := func(c *bt.Raw, i int) {
		c.Declare(fmt.Sprint("q", i), bt.DurableQueue, func(m *amqp.QueueDeclare) { m.Arguments = amqp.Table{"v": everyKind[i]} })
	}
	from, address := bt.StartBroker(t)
	c := bt.OpenChannelRaw(t, address)
	for i, v := range everyKind {
		declare(c, i)
		bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Queue: fmt.Sprint("q", i), Exchange: "amq.headers", RoutingKey: "\xfe", Arguments: amqp.Table{"v": v}})
	}
	exported := bt.Request(t, from, bt.Guest, "GET", "definitions/%2f", "", 200)
	if want := `"arguments":{"v":1.50},"argument_types":{"v":"decimal 1.50"}`; !strings.Contains(exported, want) {
		t.Errorf("the export lacks %s: %s", want, exported)
	}
	if again := bt.Decode[apitypes.Imported](t, bt.Request(t, from, bt.Guest, "POST", "definitions/%2f?report=true", exported, 200)); again.Made > 0 {
		t.Errorf("an import into the same broker made %d objects, want none", again.Made)
	}

	to, address := bt.StartBroker(t)
	bt.Request(t, to, bt.Guest, "POST", "definitions/%2f", exported, 204)
	c = bt.OpenChannelRaw(t, address)
	for _, v := range everyKind {
		c.Publish("amq.headers", "", fmt.Sprintf("%#v", v), withHeaders(amqp.Table{"v": v}))
	}
	for i, v := range everyKind {
		declare(c, i)
		c.ExpectQueue(fmt.Sprint("q", i), fmt.Sprintf("%#v", v))
	}
	bt.ExpectAnswer(t, to, bt.Guest, "GET", "bindings", "", 200, `"arguments":{"v":1.50},"properties_key"`)
	bt.ExpectAnswer(t, to, bt.Guest, "POST", "exchanges/%2f/amq.headers/route", `{"headers":{"v":1.50},"header_types":{"v":"decimal"}}`, 200, `["q12"]`)
	bt.ExpectAnswer(t, to, bt.Guest, "POST", "definitions/%2f", `{"queues":[{"name":"q","arguments":{"v":300},"argument_types":{"v":"int8"}}]}`,
		400, "its type is int8")
}

func TestTheListOfMessagesHasEveryValueExactly(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	c := bt.Confirming(t, address)
	c.Declare("q", bt.DurableQueue)
	bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Queue: "q", Exchange: "amq.fanout"})
	sent := amqp.Properties{Headers: amqp.Table{"all": everyKind}, MessageID: "\xff", Timestamp: time.Unix(1700000000123456789, 0)}
	c.Publish("amq.fanout", "k\xff", "\x80", func(_ *amqp.BasicPublish, p *amqp.Properties) { *p = sent })
	c.ExpectAck(1)
	m, err := bt.Get[apitypes.Browsed](t, b, "queues/%2f/q/messages").Messages[0].Message()
	bt.Must(t, err)
	if string(m.Properties.Append(nil)) != string(sent.Append(nil)) || m.RoutingKey != "k\xff" || string(m.Body) != "\x80" {
		t.Errorf("the list has %#v, want the properties %#v, and the key and the body unchanged", m, sent)
	}
}

func TestAReloadKeepsOnlyAnOriginThatItsUserMayPublishWith(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t)
	bt.AddUser(t, b, ".*", `^amq\.(default|topic)$`, ".*")
	bt.Request(t, b, bt.Guest, "PUT", "topic-permissions/%2f/u", `{"exchange":"amq.topic","write":"^own$","read":".*"}`, 201, 204)
	reload := func(c *bt.Raw, exchange, key string) *bt.Raw {
		c.Publish("", "q", "body", withHeaders(amqp.Table{
			entry.ReloadHeader: amqp.Table{"exchange": exchange, "key": key}, "x-producer": "p", "x-producer-sequence": 1,
		}))
		return c
	}
	guest := bt.OpenChannelRaw(t, address)
	guest.Declare("q", bt.DurableQueue)
	for exchange, key := range map[string]string{"amq.direct": "own", "amq.topic": "foreign"} {
		if closed := bt.Receive[*amqp.ChannelClose](reload(bt.AsUser(t, address, "u", "/"), exchange, key), 1); closed.ReplyCode != 403 {
			t.Errorf("a reload with %s and %s got %d, want 403", exchange, key, closed.ReplyCode)
		}
	}
	// Two users may choose the same name for their producers.
	for _, c := range []*bt.Raw{bt.AsUser(t, address, "u", "/"), guest} {
		ok, p, _ := reload(c, "amq.topic", "own").Get("q")
		if ok.Exchange != "amq.topic" || ok.RoutingKey != "own" || len(p.Headers) > 0 {
			t.Errorf("got %+v with the headers %v, want amq.topic, own and no headers", ok, p.Headers)
		}
	}
	reload(guest, "amq.topic", "own").ExpectQueue("q") // A retry is still recognized.
}
