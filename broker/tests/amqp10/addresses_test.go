package amqp10

import (
	"testing"

	azure "github.com/Azure/go-amqp"
)

func TestOldAddressesDecodeOnlyTheSlash(t *testing.T) {
	var log logText
	_, old, c := start(t, log.use)
	for _, name := range []string{"a%20b", "b%20c", "c/d%2f", "d/e%20"} {
		old.Declare(name, nil)
	}
	old.DeclareExchange("x%20y", "direct")
	old.Bind("q", "k%20/", "x%20y")
	old.Bind("q", "t%41", "amq.topic")
	for address, queue := range map[string]string{
		"/queue/a%20b": "a%20b", "/queue/b%20c": "b%20c", "/amq/queue/b%20c": "b%20c", "/queue/c%2Fd%2f": "c/d%2f", "d%2Fe%20": "d/e%20",
		"/exchange/x%20y/k%20%2F": "q", "/topic/t%41": "q",
	} {
		c.send(address, message("sent"))
		old.ExpectQueue(queue, "sent")
	}
	log.expect(t, "key=t%41")
	named := message("named")
	named.Properties = &azure.MessageProperties{To: new("/amq/queue/b%20c")}
	c.send("", named)
	c.expectBodies(c.receiver("/queue/b%20c", azure.ReceiverOptions{}), "named")
}

// Release 0.4.0 decoded all escapes, and none in a bare name. Its clients must still find their queues.
func TestAnOldAddressStillFindsWhatItsFormerReadingNames(t *testing.T) {
	var log logText
	_, old, c := start(t, log.use)
	for _, name := range []string{"a b", "b c", "b%20c", "c%2Fd"} {
		old.Declare(name, nil)
	}
	old.DeclareExchange("x y", "fanout")
	old.Bind("q", "", "x y")
	for address, queue := range map[string]string{
		"/queue/a%20b": "a b", "/amq/queue/b%20c": "b c", "c%2Fd": "c%2Fd", "/exchange/x%20y/k": "q", "/queue/new%20one": "new one",
	} {
		c.send(address, message("sent"))
		old.ExpectQueue(queue, "sent")
		log.expect(t, address)
	}
	named := message("named")
	named.Properties = &azure.MessageProperties{To: new("/queue/a%20b")}
	c.send("", named)
	c.expectBodies(c.receiver("/queue/a%20b", azure.ReceiverOptions{}), "named")
}

func TestAnOldAddressWithAnEmptyKeyRoutesBySubject(t *testing.T) {
	_, old, c := start(t)
	old.Bind("q", "key", "amq.direct")
	m := message("sent")
	m.Properties = &azure.MessageProperties{Subject: new("key")}
	c.send("/exchange/amq.direct/", m)
	old.ExpectQueue("q", "sent")
}
