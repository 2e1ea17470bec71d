package brokerurl

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// answering serves one path, and returns the server's URL.
func answering(t *testing.T, path, answer string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == path {
			_, _ = io.WriteString(w, answer)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestOnlyAddressesOfTwoClustersAreRefused(t *testing.T) {
	amqpWith := func(properties amqp.Table) string { return fmt.Sprint("amqp://127.0.0.1:", greeter(t, properties)) }
	amqpOf := func(id string) string { return amqpWith(amqp.Table{entry.ClusterIDProperty: id}) }
	apiOf := func(id string) string { return answering(t, "/mq/ports", `{"cluster_id": "`+id+`"}`) + "/mq" }
	productAPI := func(name string) string { return answering(t, "/api/overview", `{"product_name": "`+name+`"}`) }
	paused, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = paused.Close() }()
	const down = "127.0.0.1:0"
	for _, c := range []struct {
		what, urls, apis string
		isRefused        bool
	}{
		{"one cluster", amqpOf("01"), apiOf("01"), false},
		{"two clusters", amqpOf("01"), apiOf("02"), true},
		{"two clusters, each with a broker down", down + "," + amqpOf("01"), down + "," + apiOf("02"), true},
		{"a paused broker", paused.Addr().String() + "," + amqpOf("01"), apiOf("01"), false},
		{"a list with a former site", amqpOf("02") + "," + amqpOf("01"), apiOf("01"), false},
		{"closed ports for AMQP", down, apiOf("01"), false},
		{"a broker without an id yet", amqpWith(amqp.Table{apitypes.PortsProperty: amqp.Table{"amqp": int32(1)}}), apiOf("01"), false},
		{"a proxy that passes only /api", amqpOf("01"), productAPI("MirrorMQ"), false},
		{"RabbitMQ's API", amqpOf("01"), productAPI("RabbitMQ"), true},
		{"RabbitMQ's port for AMQP", amqpWith(nil), apiOf("01"), true},
		{"RabbitMQ for both", amqpWith(nil), productAPI("RabbitMQ"), false},
	} {
		choice, err := Choose(c.urls, c.apis)
		if err != nil {
			t.Fatal(err)
		}
		if err := choice.Check(t.Context()); (err != nil) != c.isRefused {
			t.Errorf("%s: got %v, want a refusal: %t", c.what, err, c.isRefused)
		}
	}
}
