package pumps

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestAShovelConvertsFromAMQP10(t *testing.T) {
	properties := func(p amqp10.MessageProperties) amqp10.Message { return amqp10.Message{Properties: &p} }
	for want, m := range map[string]amqp10.Message{
		`"" key= id= reply= app= type= 0 0  map[]`:                   {},
		`"ab" key= id= reply= app= type= 0 0  map[]`:                 {Data: [][]byte{[]byte("a"), []byte("b")}},
		`"text" key= id= reply= app= type= 0 0  map[]`:               {Value: "text"},
		`"bytes" key= id= reply= app= type= 0 0  map[]`:              {Value: []byte("bytes")},
		`"\x00SwA" key= id= reply= app= type=amqp-1.0 0 0  map[]`:    {Value: true},
		`"" key= id= reply= app= type= 2 4 1500 map[]`:               {Header: &amqp10.MessageHeader{Durable: true, Priority: 4, TTL: 1500 * time.Millisecond}},
		`"" key=s id=7 reply=a/b+c app= type= 0 0  map[]`:            properties(amqp10.MessageProperties{Subject: new("s"), MessageID: uint64(7), ReplyTo: new("/queues/a%2Fb+c")}),
		`"" key= id= reply=/exchanges/x app= type= 0 0  map[]`:       properties(amqp10.MessageProperties{ReplyTo: new("/exchanges/x")}),
		`"" key= id= reply= app=g type= 0 0  map[x-group-id:g]`:      properties(amqp10.MessageProperties{GroupID: new("g")}),
		`"" key= id= reply= app= type= 0 0  map[x-message-id:[1 2]]`: properties(amqp10.MessageProperties{MessageID: []byte{1, 2}}),
		`"" key= id= reply= app=a type=t 0 0  map[n:1 x-list:[a map[]]]`: {
			Annotations:           amqp10.Annotations{"x-basic-type": "t", appIDAnnotation: "a", "x-list": []any{"a", map[string]any{}}, "other": 1},
			ApplicationProperties: map[string]any{"n": int32(1)},
		},
		`"" key= id=urn:uuid:01000000-0000-0000-0000-000000000000 reply= app= type= 0 0  map[]`: properties(amqp10.MessageProperties{MessageID: amqp10.UUID{1}}),
	} {
		d, err := deliveryOf(&m)
		got := fmt.Sprintf("%q key=%s id=%s reply=%s app=%s type=%s %d %d %s %v",
			d.Body, d.RoutingKey, d.MessageId, d.ReplyTo, d.AppId, d.Type, d.DeliveryMode, d.Priority, d.Expiration, d.Headers)
		if err != nil || got != want || d.Headers.Validate() != nil {
			t.Errorf("got  %s (%v)\nwant %s", got, err, want)
		}
	}
}

// RabbitMQ passes such text on from AMQP 0-9-1.
func TestAShovelKeepsTextOfAMQP10ThatIsNotUTF8(t *testing.T) {
	const bad = "\xff"
	d, err := deliveryOf(&amqp10.Message{
		Properties:            &amqp10.MessageProperties{MessageID: bad, CorrelationID: bad, ReplyTo: new(bad), GroupID: new(bad), To: new(bad)},
		Annotations:           amqp10.Annotations{"x-basic-type": bad, "x-table": map[string]any{bad: []any{bad}}, uint64(1): true},
		ApplicationProperties: map[string]any{bad: bad},
	})
	got := fmt.Sprintf("%q", []any{d.MessageId, d.CorrelationId, d.ReplyTo, d.AppId, d.Type, d.Headers})
	if want := strings.ReplaceAll(`[? ? ? ? ? map["x-group-id":? "x-table":map[?:[?]] ?:?]]`, "?", `"\xff"`); err != nil || got != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}

func TestAShovelConvertsToAMQP10(t *testing.T) {
	sent, err := message10Of(&message{out: Outgoing{Exchange: "e", Key: "k", Publishing: amqp091.Publishing{
		Body: []byte("b"), AppId: "shop", ReplyTo: "a b", Type: "t", ContentType: "é", Expiration: "0", MessageId: "urn:uuid:01000000-0000-0000-0000-000000000000",
		Headers: amqp091.Table{"n": int32(1), "x-é": "v", "x-null": nil, "x-exchange": "own", "CC": []any{"q"}, "table": amqp091.Table{"a": true}, wrappedHeader: []byte{1}},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	p := sent.Properties
	got := fmt.Sprintf("%s %+v %s %s %s %T\n%v\n%v", sent.Data, *sent.Header, *p.GroupID, *p.ReplyTo, *p.ContentType, p.MessageID, sent.ApplicationProperties, sent.Annotations)
	want := "[b] {Durable:false Priority:4 TTL:1ms FirstAcquirer:false DeliveryCount:0} shop a b é encoding.UUID\nmap[n:1 x-exchange:own x-null:<nil> x-é:v]\n" +
		"map[x-basic-app-id:shop x-basic-type:t x-exchange:e x-opt-CC:[q] x-opt-table:map[a:true] x-routing-key:k]"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// A message that the library can't send would hold up all later ones.
func TestEveryMessageOfAMQP091CanBeSentAsAMQP10(t *testing.T) {
	const bad = "\xff"
	values := []any{nil, bad, []byte{}, amqp091.Decimal{Scale: 1, Value: 5}, math.NaN(), time.Unix(math.MaxInt64/2, 0), time.Unix(-1e12, 0), uint8(1), 1, []any{}, amqp091.Table{}}
	for _, value := range values {
		sent, err := message10Of(&message{out: Outgoing{Exchange: bad, Key: bad, Publishing: amqp091.Publishing{
			ContentType: "é", ContentEncoding: bad, DeliveryMode: 9, CorrelationId: bad, ReplyTo: bad, Expiration: "never",
			MessageId: bad, Type: bad, UserId: bad, AppId: bad,
			Headers: amqp091.Table{"a": value, "x-a": value, bad: value, "x-" + bad: value, "x-exchange": value, "x-in": []any{amqp091.Table{bad: value, "é": value, "a": value}}},
		}}})
		if err == nil {
			_, err = sent.MarshalBinary()
		}
		if err != nil {
			t.Errorf("headers with the value %#v: %v", value, err)
		}
	}
}

func TestAShovelSendsNoMessageOfAMQP10WithoutABody(t *testing.T) {
	if sent, err := message10Of(&message{original: &amqp10.Message{}}); err != nil || len(sent.Data) != 1 {
		t.Errorf("got %+v (%v), want one empty data section", sent, err)
	}
}

// With the producer's headers, a destination in the source's group would take the message for a repeat.
func TestAShovelOfAMQP10DropsTheHeadersForItsSource(t *testing.T) {
	for quorum, want := range map[any]string{int64(5): "map[x-own:1]", "all": "map[x-ack-quorum:all x-own:1]"} {
		original := &amqp10.Message{Annotations: amqp10.Annotations{}, ApplicationProperties: map[string]any{}}
		for name, value := range map[string]any{producerHeader: "p", sequenceHeader: int64(1), ackQuorumHeader: quorum, "x-own": 1} {
			original.Annotations[name] = value
			original.ApplicationProperties[name] = value
		}
		sent, err := message10Of(&message{original: original})
		if err != nil {
			t.Fatal(err)
		}
		if fmt.Sprint(sent.Annotations) != want || fmt.Sprint(sent.ApplicationProperties) != want {
			t.Errorf("the shovel sends %v and %v, want %s in both", sent.Annotations, sent.ApplicationProperties, want)
		}
	}
}
