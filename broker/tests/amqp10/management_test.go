package amqp10

import (
	"reflect"
	"strings"
	"testing"

	azure "github.com/Azure/go-amqp"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// manager is a pair of links to the management node.
type manager struct {
	client
	requests  *azure.Sender
	responses *azure.Receiver
}

type object = map[string]any

func (c client) manager() manager {
	c.t.Helper()
	s := bt.ValueOf[*azure.Sender](c.t)(c.NewSender(c.context(), "/management", &azure.SenderOptions{Name: "pair", SettlementMode: azure.SenderSettleModeSettled.Ptr()}))
	return manager{c, s, c.receiver("/management", azure.ReceiverOptions{Name: "pair", Credit: 9})}
}

func (m manager) try(method, path string, body any) (status string, value any, err error) {
	request := &azure.Message{Properties: &azure.MessageProperties{MessageID: path, To: &path, Subject: &method}, Value: body}
	if err := m.requests.Send(m.context(), request, nil); err != nil {
		return "", nil, err
	}
	response, err := m.responses.Receive(m.context(), nil)
	if err != nil {
		return "", nil, err
	}
	if id := response.Properties.CorrelationID; id != path {
		m.t.Errorf("the response has the id %v, want %s", id, path)
	}
	return *response.Properties.Subject, response.Value, nil
}

func (m manager) do(want, method, path string, body any) any {
	m.t.Helper()
	status, value, err := m.try(method, path, body)
	if status != want {
		m.t.Fatalf("%s %.50s: got %s %v %v, want %s", method, path, status, value, err, want)
	}
	return value
}

func TestTheManagementNodeDeclaresAndDeletes(t *testing.T) {
	_, _, c := start(t)
	m, arguments := c.manager(), object{"x-queue-type": "quorum", "x-max-length": int64(9)}
	m.do("201", "PUT", "/queues/a%2Fb", object{"arguments": arguments})
	c.send("/queues/a%2Fb", message("1"), message("2"))
	want := object{
		"name": "a/b", "vhost": "/", "type": "quorum", "durable": true, "exclusive": false, "auto_delete": false, "arguments": arguments,
		"message_count": uint64(2), "consumer_count": uint32(0), "leader": "b1", "replicas": []string{"b1"},
	}
	if got := m.do("200", "GET", "/queues/a%2Fb", nil); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	m.do("200", "PUT", "/queues/a%2Fb", object{"arguments": arguments})
	m.do("409", "PUT", "/queues/a%2Fb", object{})
	if got := m.do("200", "DELETE", "/queues/a%2Fb/messages", nil).(object)["message_count"]; got != uint64(2) {
		t.Errorf("the purge has removed %v messages, want 2", got)
	}
	m.do("200", "DELETE", "/queues/a%2Fb", nil)
	m.do("404", "GET", "/queues/a%2Fb", nil)

	m.do("204", "PUT", "/exchanges/x", object{"type": "topic"})
	m.do("409", "PUT", "/exchanges/x", object{"type": "fanout"})
	m.do("204", "DELETE", "/exchanges/x", nil)
	m.do("204", "PUT", "/exchanges/x", object{"type": "fanout"})
	m.do("403", "PUT", "/queues/amq.q", object{})
	m.do("403", "DELETE", "/exchanges/amq.topic", nil)
	for path, body := range map[string]any{
		"/exchanges/y": object{"type": "none"}, "/queues/": object{}, "/queues/" + strings.Repeat("n", 256): object{}, "/queues/a": object{"durable": 1},
		"/queues/b": "text", "/other/a": object{}, "/auth/tokens": "text",
	} {
		m.do("400", "PUT", path, body)
	}
}

func TestABindingsLocationTellsItsArgumentsApart(t *testing.T) {
	_, old, c := start(t)
	m := c.manager()
	list := func() []any { return m.do("200", "GET", "/bindings?src=amq.match&dstq=q&key=a%3B+%26", nil).([]any) }
	for _, colour := range []string{"red", "blue"} {
		m.do("204", "POST", "/bindings", object{"source": "amq.match", "destination_queue": "q", "binding_key": "a; &", "arguments": object{"colour": colour}})
	}
	m.do("400", "POST", "/bindings", object{"source": "none", "destination_exchange": "amq.topic"})
	for _, binding := range list() {
		if b := binding.(object); b["arguments"].(object)["colour"] == "red" {
			m.do("204", "DELETE", b["location"].(string), nil)
		}
	}
	for _, colour := range []string{"red", "blue"} {
		c.outcome(c.sender("/exchanges/amq.match"), &azure.Message{ApplicationProperties: object{"colour": colour}, Data: [][]byte{[]byte(colour)}})
	}
	old.ExpectQueue("q", "blue")
}

func TestAResponseWaitsForCreditAndForTheWindow(t *testing.T) {
	b, _, _ := start(t)
	s := dialRaw(t, b).begin(0, 0)
	requests, _ := s.sender("/management", settled)
	responses := s.receiver("/management", settled)
	for range 2 {
		s.transfer(requests, presettled, wire.NewComposite(nil, wire.SectionProperties).Null(2).Text("/queues/q").Text("GET").End())
	}
	s.credit(responses, 0, 1, 0)
	s.sync()
	s.setWindow(wide)
	s.part()
	s.sync()
	s.credit(responses, 1, 5, drain)
	s.part()
	s.expectCredit(6, 0, true)
}
