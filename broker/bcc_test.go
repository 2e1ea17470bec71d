package broker

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/topology"
)

// The keys survive a transaction, moving the message to another queue, moving the queue to another
// group, a restart, and a backup.
func TestBCCKeysStayWithAMessageUntilItDies(t *testing.T) {
	c := startCluster(t, 3, overHTTP, func(c *Config) { c.Groups = 2 })
	c.eventually("the newest format level", func() bool { return c.brokers["b1"].metadata.FormatLevel() == topology.FormatLevel })
	ch := deadLetterChannel(t, c.brokers["b1"])
	ch.declare("first", nil)
	ch.declare("work", amqp091.Table{"x-dead-letter-exchange": "amq.direct"})
	ch.declare("dead", nil)
	ch.bind("dead", "secret", "amq.direct")
	must(t, ch.Tx())
	ch.publish("", "nowhere", amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{"first", "secret"}}, Body: []byte("m")})
	must(t, ch.TxCommit())
	moveAll(t, c.brokers["b1"], "first", "work")
	c.moveQueue("b1", "work", 3-c.brokers["b1"].metadata.Queue("/", "work").Group)
	if shown := order(t, c.brokers["b1"], asGuest, "GET", "queues/%2f/work/messages", "", 200); strings.Contains(shown, "secret") {
		t.Errorf("the HTTP API shows %s, want no BCC key", shown)
	}
	saved := backupOf(t, c.brokers["b1"], "")
	c.stop(c.names...)
	c.start(c.names...)

	dies := func() {
		t.Helper()
		ch := deadLetterChannel(t, c.brokers["b2"])
		for _, queue := range []string{"work", "dead"} {
			d := next(t, ch.consume(queue))
			if string(d.Body) != "m" || d.Headers["BCC"] != nil {
				t.Errorf("queue %s delivers %q with the headers %v, want m without BCC", queue, d.Body, d.Headers)
			}
			must(t, d.Reject(false))
		}
		for _, queue := range []string{"work", "dead"} {
			valueOf[int](t)(ch.QueueDelete(queue, false, false, false))
		}
	}
	dies()
	restoreTo(t, c.brokers["b2"], "", saved, 200)
	dies()
}

func TestTheHTTPAPIRoutesByCCAndBCC(t *testing.T) {
	b, _ := startBroker(t, overHTTP)
	ch := deadLetterChannel(t, b)
	ch.declare("a", nil)
	ch.declare("b", nil)
	const path, headers = "exchanges/%2f/amq.default/", `"headers":{"CC":["a"],"BCC":["b"]}`
	if got := order(t, b, asGuest, "POST", path+"route", `{"routing_key":"k",`+headers+`}`, 200); !strings.Contains(got, `["a","b"]`) {
		t.Errorf("the route is %s, want the queues a and b", got)
	}
	order(t, b, asGuest, "POST", path+"route", `{"headers":{"CC":"a"}}`, 400)
	order(t, b, asGuest, "POST", path+"publish", `{"routing_key":"k","payload":"","payload_encoding":"string","properties":{`+headers+`}}`, 200)
	next(t, ch.consume("a"))
	next(t, ch.consume("b"))
}
