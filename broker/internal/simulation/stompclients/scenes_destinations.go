package stompclients

import (
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

var destinationScenes = []scene{
	{"a SEND declares its queue, and a deletion ends the subscription", func(v *visit) {
		g := v.login()
		g.do("SEND destination:§%2Fa", "first")
		g.do("SUBSCRIBE id:s destination:/queue/§%2Fa")
		g.expect("MESSAGE subscription:s destination:/queue/§%2Fa redelivered:false", "first")
		v.api(http.MethodDelete, "queues/%2F/§%2Fa", nil)
		g.expectError(cancelled, "subscription:s")
		g.do("SUBSCRIBE id:s destination:/queue/§ durable:false")
		g.do("SEND destination:/amq/queue/§", "second")
		g.expect("MESSAGE subscription:s", "second")
	}},
	{"a topic's subscription has wildcards", func(v *visit) {
		g := v.login()
		g.do("SUBSCRIBE destination:/topic/§.*.b")
		g.do("SEND destination:/topic/§.a.c", "unwanted")
		g.do("SEND destination:/topic/§.a.b", "wanted")
		g.expect("MESSAGE destination:/topic/§.a.b", "wanted")
		g.do("UNSUBSCRIBE destination:/topic/§.*.b")
		g.do("DISCONNECT")
		g.expectEnd()
	}},
	{"a subscription binds to an exchange", func(v *visit) {
		g := v.login()
		g.do("SUBSCRIBE id:direct destination:/exchange/amq.direct/§ x-queue-name:§ x-priority:3")
		g.do("SEND destination:/exchange/amq.direct/§", "keyed")
		g.expect("MESSAGE subscription:direct destination:/exchange/amq.direct/§", "keyed")
		g.do("SEND destination:/amq/queue/§", "by name")
		g.expect("MESSAGE subscription:direct destination:/queue/§", "by name")
		g.do("SEND destination:/exchange/amq.direct", "reaches no queue")
	}},
	{"a durable subscription goes on at another broker", playDurableSubscription},
	{"a reply comes through a temporary queue", func(v *visit) {
		server := v.login()
		server.do("SUBSCRIBE id:s destination:/queue/§ durable:false")
		client := v.login()
		for _, id := range []string{"correlation-id:1", "correlation-id:2"} {
			client.do("SEND destination:/amq/queue/§ reply-to:/temp-queue/answers "+id, "question")
			replyTo := server.expect("MESSAGE "+id, "question").Get("reply-to")
			v.demand(strings.HasPrefix(replyTo, "/reply-queue/"), "got reply-to %q", replyTo)
			server.do("SEND destination:"+replyTo+" "+id, "answer")
			client.expect("MESSAGE subscription:/temp-queue/answers "+id, "answer")
		}
	}},
	{"a stream is read with a filter", func(v *visit) {
		const subscribe = "SUBSCRIBE destination:/amq/queue/§ ack:client prefetch-count:10 x-stream-offset:first"
		g := v.login()
		g.do("SEND destination:/queue/§ x-queue-type:stream x-stream-filter-size-bytes:32 x-stream-filter-value:red", "red")
		g.do("SEND destination:/queue/§ x-stream-filter-value:blue", "blue")
		g.do("SEND destination:/queue/§", "plain")
		g.do(subscribe + " id:s x-stream-filter:green,blue x-stream-match-unfiltered:true")
		g.expect("MESSAGE x-stream-offset:1", "blue")
		g.expect("MESSAGE x-stream-offset:2", "plain")
		v.api(http.MethodDelete, "queues/%2F/§", nil)
		g.expectError(cancelled, "subscription:s")
	}},
	{"the HTTP API shows a connection", func(v *visit) {
		type connection struct{ Name, Protocol string }
		g := v.loginWith("1.1", true)
		var connections []connection
		v.api(http.MethodGet, "connections", &connections)
		g.do("BEGIN transaction:alive")
		isOurs := func(c connection) bool {
			return c.Protocol == "Web STOMP 1.1" && strings.HasPrefix(c.Name, g.link.socket.LocalAddr().String()+" ")
		}
		v.demand(slices.ContainsFunc(connections, isOurs), "the connection is not among %v", connections)
	}},
}

func playDurableSubscription(v *visit) {
	const subscription = " id:§ destination:/topic/§ durable:true auto-delete:false ack:client"
	g := v.login()
	g.do("SUBSCRIBE" + subscription)
	g.do("UNSUBSCRIBE id:§")
	g.send("SEND destination:/topic/§", "kept")
	g.do("DISCONNECT")

	v.home = stage.Pick(v.Actor, v.Brokers)
	g = v.login()
	g.do("SUBSCRIBE" + subscription)
	g.expect("MESSAGE subscription:§", "kept")
	g.do("UNSUBSCRIBE id:§ durable:true")
	g.do("SUBSCRIBE" + subscription)
	g.do("SEND destination:/topic/§", "new")
	g.expect("MESSAGE subscription:§", "new") // The unacked message has ended with the former queue.
	g.do("UNSUBSCRIBE id:§ durable:true")
}
