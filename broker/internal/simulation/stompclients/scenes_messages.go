package stompclients

import (
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// subscribeToOwn declares a queue in memory, which ends with the connection.
const subscribeToOwn = "SUBSCRIBE id:s destination:/queue/§ durable:false"

var messageScenes = []scene{
	{"properties and headers arrive", func(v *visit) {
		const headers = " content-type:text/plain content-encoding:identity persistent:true priority:4 expiration:600000" +
			" correlation-id:c amqp-message-id:m timestamp:1700000000 type:t user-id:guest app-id:a colour:red"
		g := v.login()
		g.do(subscribeToOwn)
		g.do("SEND destination:/queue/§"+headers+" colour:blue reply-to:back redelivered:true", "body")
		f := g.expect("MESSAGE reply-to:/reply-queue/back redelivered:false"+headers, "body")
		for _, absent := range []string{"colour:blue", "redelivered:true", "receipt:done"} {
			v.demand(!hasAll(f, []string{absent}), "%v has the header %s", f, absent)
		}
	}},
	{"each version has its escapes", func(v *visit) {
		version := stage.Pick(v.Actor, versions)
		arrives := map[string]string{"1.0": `a\cb:c:d\e\nf`, "1.1": `a\cb:c\cd\\e\nf`, "1.2": `a\cb:c\cd\\e\nf`}
		receiver := v.loginWith(version, false)
		receiver.do(subscribeToOwn)
		v.login().do(`SEND destination:/amq/queue/§ a\cb:c\cd\\e\nf`, "escaped")
		receiver.expect("MESSAGE "+arrives[version], "escaped")
	}},
	{"WebSocket carries bytes that are no text", func(v *visit) {
		g := v.loginWith("1.2", true)
		g.do(subscribeToOwn)
		for _, body := range []string{"täxt", "\x00\xff\x00", strings.Repeat("\xfe\x00", 70<<10)} {
			g.do(fmt.Sprint("SEND destination:/queue/§ content-length:", len(body)), body)
			f := g.expect("MESSAGE", body)
			v.demand(f.Binary == (body != "täxt"), "got %v in a WebSocket message that is binary: %t", f, f.Binary)
		}
	}},
	{"ack:auto settles a message at once", func(v *visit) {
		g := v.login()
		g.do(subscribeToOwn + " auto-delete:false")
		g.do("SEND destination:/queue/§", "taken")
		f := g.expect("MESSAGE", "taken")
		v.demand(f.Get("ack") == "", "%v asks for an ack", f)
		g.do("UNSUBSCRIBE id:s")
		g.do("SUBSCRIBE id:s destination:/amq/queue/§")
		g.do("SEND destination:/amq/queue/§", "next")
		g.expect("MESSAGE", "next")
	}},
	{"NACK requeues, and a dead letter follows the queue's headers", func(v *visit) {
		g := v.loginWith(stage.Pick(v.Actor, versions), false)
		g.do("SUBSCRIBE id:dead destination:/exchange/amq.direct/§")
		g.do(subscribeToOwn + " ack:client-individual x-dead-letter-exchange:amq.direct x-message-ttl:600000")
		g.do("SEND destination:/queue/§", "unloved")
		g.do("NACK requeue:yes " + g.names(g.expect("MESSAGE subscription:s redelivered:false", "unloved")))
		g.do("NACK requeue:false " + g.names(g.expect("MESSAGE subscription:s redelivered:true", "unloved")))
		g.expect("MESSAGE subscription:dead x-first-death-reason:rejected", "unloved")
	}},
	{"the receipts of a transaction come at COMMIT", func(v *visit) {
		g := v.login()
		g.do(subscribeToOwn)
		g.do("BEGIN transaction:t")
		g.send("SEND destination:/queue/§ transaction:t receipt:inside", "later")
		g.do("SEND destination:/queue/§", "sooner")
		g.send("COMMIT transaction:t receipt:commit")
		g.expect("RECEIPT receipt-id:inside")
		g.expect("RECEIPT receipt-id:commit")
		g.expect("MESSAGE", "sooner")
		g.expect("MESSAGE", "later")
	}},
	{"an idempotent producer's repeat is dropped", func(v *visit) {
		const send = "SEND destination:/queue/§ x-producer:§ x-producer-sequence:"
		g := v.login()
		g.do(subscribeToOwn)
		g.do(send+"1", "first")
		g.do(send+"1", "repeat")
		g.do(send+"2", "second")
		g.expect("MESSAGE", "first")
		g.expect("MESSAGE", "second")
	}},
}
