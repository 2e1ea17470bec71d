package stompclients

import (
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// refusal is a frame's head, and the header message of its ERROR.
type refusal struct{ message, head string }

var tooLong = strings.Repeat("n", 256)

// harmless lists the refusals that leave the connection open.
var harmless = []refusal{
	{"Bad command", "PUBLISH"},
	{"Missing destination", "SEND"},
	{"Invalid destination", "SEND destination:"},
	{"Invalid destination", "SEND destination:/temp-queue/a"},
	{"Invalid destination", "SEND destination:/queue/a/b"},
	{"Invalid destination", "SEND destination:/topic/" + tooLong},
	{"Unknown destination", "SUBSCRIBE destination:/channel/a"},
	{"Invalid header", "SEND destination:/topic/§ message-id:1"},
	{"Invalid header", "SEND destination:/topic/§ priority:high"},
	{"Invalid header", "SEND destination:/topic/§ type:" + tooLong},
	{"Invalid header", "SEND destination:/topic/§ " + tooLong + ":1"},
	{"Invalid header", "SUBSCRIBE destination:/topic/§ ack:never"},
	{"Invalid header", "SUBSCRIBE destination:/topic/§ prefetch-count:-1"},
	{"Invalid header", "SUBSCRIBE destination:/topic/§ id:" + tooLong},
	{"Invalid header", "SUBSCRIBE destination:/topic/§ x-queue-name:" + tooLong},
	{"Invalid header", "SUBSCRIBE destination:/topic/§ x-max-length:few"},
	{"Invalid header", "SUBSCRIBE destination:/topic/§ x-stream-offset:middle"},
	{"Missing Header", "SUBSCRIBE destination:/topic/§ durable:true"},
	{"Missing destination or id", "UNSUBSCRIBE"},
	{"No subscription found", "UNSUBSCRIBE id:none"},
	{"Missing header", "ACK"},
	{"Invalid header", "NACK id:1"},
	{"Missing transaction", "BEGIN"},
	{"Missing transaction", "ABORT"},
	{"Invalid header", "BEGIN transaction:" + tooLong},
	{"Bad transaction", "COMMIT transaction:none"},
	{"Bad transaction", "SEND destination:/topic/§ transaction:none"},
}

// fatal lists the refusals that close a connection which has the subscription s.
var fatal = []refusal{
	{"Bad frame", "SEND no-colon"},
	{"Bad frame", `SEND destination:/topic/§ escape:\t`},
	{"Illegal command", "CONNECT"},
	{"Duplicated subscription identifier", "SUBSCRIBE id:s destination:/topic/§"},
	{"not_found", "SUBSCRIBE id:other destination:/amq/queue/§-missing"},
	{"not_found", "SEND destination:/exchange/§-missing/key"},
	{"precondition_failed", "SEND destination:/topic/§ user-id:another"},
}

var refusedLogins = []refusal{
	{"Bad CONNECT", "CONNECT login:guest passcode:wrong"},
	{"Bad CONNECT", "STOMP host:missing"},
	{"Version mismatch", "CONNECT accept-version:2.0"},
	{"Invalid header", "CONNECT heart-beat:often"},
	{"Illegal command", "SEND destination:/topic/§"},
	{"Bad frame", "CONNECT no-colon"},
}

var refusalScenes = []scene{
	{"invalid frames leave the connection open", func(v *visit) {
		g := v.login()
		for _, r := range harmless {
			g.refused(r.message, r.head)
		}
		g.do("DISCONNECT")
	}},
	{"other errors close the connection", func(v *visit) {
		for range 2 {
			r := stage.Pick(v.Actor, fatal)
			g := v.login()
			g.do("SUBSCRIBE id:s destination:/topic/§")
			g.send(r.head)
			g.expectError(r.message)
			g.expectEnd()
		}
	}},
	{"a login is refused", func(v *visit) {
		for range 2 {
			r := stage.Pick(v.Actor, refusedLogins)
			g := v.dial(v.Chance(3))
			g.send(r.head)
			g.expectError(r.message)
			g.expectEnd()
		}
	}},
	{"a refused frame spoils its transaction", func(v *visit) {
		g := v.login()
		g.do(subscribeToOwn)
		g.do("BEGIN transaction:t")
		g.refused("Bad transaction", "BEGIN transaction:t")
		g.send("SEND destination:/queue/§ transaction:t", "discarded")
		g.refused("Missing destination", "SEND transaction:t")
		g.refused("Bad transaction", "COMMIT transaction:t")
		g.do("SEND destination:/queue/§", "next")
		g.expect("MESSAGE", "next")
	}},
	{"an ack ends with its subscription", func(v *visit) {
		g := v.login()
		g.do(subscribeToOwn + " auto-delete:false ack:client")
		g.do("SEND destination:/queue/§", "kept")
		stale := g.names(g.expect("MESSAGE", "kept"))
		g.do("BEGIN transaction:t")
		g.send("ACK transaction:t " + stale)
		g.do("UNSUBSCRIBE id:s")
		g.refused("Subscription not found", "COMMIT transaction:t")
		g.do("SUBSCRIBE id:s destination:/amq/queue/§ ack:client")
		g.refused("Subscription not found", "ACK "+stale)
		g.do("ACK " + g.names(g.expect("MESSAGE redelivered:true", "kept")))
	}},
	{"a full queue refuses messages", playFullQueue},
}

// playFullQueue uses the queue that Prepare has declared, because no header sets x-overflow.
func playFullQueue(v *visit) {
	g := v.login()
	g.refused(notStored, "SEND destination:/queue/"+fullQueue, "with a receipt")
	g.send("SEND destination:/queue/"+fullQueue, "without a receipt")
	g.refused(notStored, "DISCONNECT")
	g.expectEnd()
}

// fullQueue takes no message.
const fullQueue = "stomp-full"

func declareFullQueue(a *stage.Actor) error {
	return a.Declare(fullQueue, stage.Object{"x-max-length": 0, "x-overflow": "reject-publish"})
}
