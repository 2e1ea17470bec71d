package management

import (
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestAPublishOverHTTPTellsOfADuplicate(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.Request(t, b, bt.Guest, "PUT", "queues/%2f/q", `{"durable":true,"arguments":{"x-message-deduplication":true}}`, 201)
	for _, c := range [][2]string{{"a", `{"routed":true}`}, {"a", `{"routed":true,"duplicate":true}`}, {"b", `{"routed":true}`}} {
		message := `{"properties":{"headers":{"x-deduplication-header":"` + c[0] + `"}},"routing_key":"q","payload":"","payload_encoding":"string"}`
		if got := bt.Request(t, b, bt.Guest, "POST", "exchanges/%2f/amq.default/publish", message, 200); strings.TrimSpace(got) != c[1] {
			t.Errorf("the key %s: got %s, want %s", c[0], got, c[1])
		}
	}
}
