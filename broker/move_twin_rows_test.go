package broker_test

import amqp091 "github.com/rabbitmq/amqp091-go"

// twinRow is a story of one queue, in three scripts: before its move, at a step of the move, and after it. The verbs
// are in move_twin_verbs_test.go. Only the first verb of "during" that has an answer is sure to meet the step.
type twinRow struct {
	name                  string
	arguments             amqp091.Table
	before, during, after string
}

const (
	hour = ",x-delay=3600000"
	// busy leaves a consumer with two unacked messages, and two ready messages.
	busy = "publish a b c d; A consume 2; A next 2; await 2 2"
)

var (
	quorum      = amqp091.Table{"x-queue-type": "quorum"}
	autoDeleted = amqp091.Table{"auto-delete": true}
	dying       = amqp091.Table{"x-dead-letter-exchange": ""}
	byKey       = amqp091.Table{"x-group-header": "key"}
	singleAlive = amqp091.Table{"x-single-active-consumer": true}
)

var twinRows = []twinRow{
	// AMQP 0-9-1
	{"count", nil, busy, "count", "count"},
	{"count many", nil, "fill 499", "count; show", "purge"},
	{"declare again", nil, busy, "declare", ""},
	{"publish", nil, "publish a", "publish b c; count", "publish d"},
	{"publish by a binding", nil, "publish a", "bind; route b", "route c"},
	{"transaction", nil, "publish a; A get; A begin; A send b; A ack a", "A send c; A commit; count", ""},
	{"producer", nil, "publish a,x-producer=QUEUE,x-producer-sequence=1", "publish a,x-producer=QUEUE,x-producer-sequence=1 b,x-producer=QUEUE,x-producer-sequence=2", "publish b,x-producer=QUEUE,x-producer-sequence=2"},
	{"get", nil, "publish a b c", "get; take", "ack a; take; take"},
	{"get from an empty queue", nil, "", "take", ""},
	{"get after a nack", nil, "publish a b c; get", "nack a; take", "take"},
	{"consume", nil, "publish a b c", "A consume 2; A next 2; count", "A ack a; A next 1"},
	{"ack", nil, busy, "A ack a; A next 1", "A ack b; A next 1; await 0 2"},
	{"requeue keeps its place", nil, busy, "A nack a; A next 1", "A nack b; A next 1"},
	{"recover", nil, busy, "A recover; A next 2", ""},
	{"cancel", nil, busy, "A cancel; count", "A ack a; await 2 1"},
	{"close", nil, busy, "A close; await 4 0; count", ""},
	{"raise a shared prefetch", nil, "publish a b c; A share 1; A consume 0; A next 1", "A share 2; A next 1", "count"},
	{"purge", nil, busy, "purge; count", "publish e"},
	{"purge many", nil, "fill 5000", "purge; count", "count"},
	{"delete", nil, busy, "delete; count", ""},
	{"delete if unused, in use", nil, "fill 200; A consume 1; A next 1", "delete if-unused", "delete if-unused; purge"},
	{"delete if unused", nil, "publish a", "delete if-unused", ""},
	{"delete if empty, not empty", nil, "publish a", "delete if-empty", "delete if-empty"},
	{"delete if empty, unacked", nil, "publish a; A get", "delete if-empty", "delete if-empty"},
	{"delete if empty", nil, "publish a; A take", "delete if-empty", ""},
	{"exclusive consumer", nil, "A consume 1 exclusive", "B consume 1", "B consume 1; publish a; A next 1"},
	{"exclusive consumer comes second", nil, "A consume 1", "B consume 1 exclusive", "B consume 1 exclusive"},

	// Queue arguments
	{"message TTL", amqp091.Table{"x-message-ttl": 3600000, "x-dead-letter-exchange": ""}, "publish a,expiration=100 b", "side 1; publish c,expiration=100", "take; side 1"},
	{"queue TTL", amqp091.Table{"x-expires": 3600000}, "publish a", "policy expires 50", "gone"},
	{"queue TTL with a consumer", amqp091.Table{"x-expires": 3600000}, "A consume 1; policy expires 50", "publish a; A next 1", "count; A cancel; gone"},
	{"auto-delete, cancel", autoDeleted, busy, "A cancel; gone", ""},
	{"auto-delete, close", autoDeleted, busy, "A close; gone", ""},
	{"auto-delete, one of two leaves", autoDeleted, "A consume 1; B consume 1", "A cancel; count", "count; B cancel; count"},
	{"auto-delete, never used", autoDeleted, "publish a", "count", "count"},
	{"drop-head", amqp091.Table{"x-max-length": 2, "x-dead-letter-exchange": ""}, "publish a b", "publish c; side 1", "publish d; side 1"},
	{"reject-publish", amqp091.Table{"x-max-length": 2, "x-overflow": "reject-publish"}, "publish a b", "publish c; take; publish d", "publish e"},
	{"reject-publish-dlx", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": ""}, "publish a", "publish b; side 1", "publish c; side 1"},
	{"length in bytes", amqp091.Table{"x-max-length-bytes": 6}, "publish aaa bbb", "publish cc; count", "publish dddd"},
	{"a policy's limit", nil, "publish a b c", "policy max-length 2; await 2 0", "publish d"},
	{"priorities", amqp091.Table{"x-max-priority": 3}, "publish a b,priority=2", "publish c,priority=3 d,priority=1; take", "publish e,priority=2"},
	{"quorum", quorum, "publish a b,priority=9 c; get", "nack b; take", "publish d,priority=9"},
	{"delivery limit", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 2, "x-dead-letter-exchange": ""}, "publish a; A consume 1; A next 1; A return a; A next 1", "A return a; A next 1", "A return a; side 1"},
	{"dead letters", dying, busy, "A reject a; side 1", "A reject b; side 1; A next 2"},
	{"dead letters at least once", amqp091.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}, busy, "A reject a; side 1", "A reject b; side 1; A next 2"},
	{"dead letters come in", nil, "publish a; side-publish b; side-publish c", "side-reject; await 2 0", "side-reject; await 3 0"},
	{"delays", nil, "publish a,x-delay=100 b" + hour + "; A consume 0", "A next 1; publish c,x-delay=1; A next 1", "delayed"},
	{"delayed retry", amqp091.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": 50}, "publish a; A consume 1; A next 1; A return a", "A next 1; A return a", "A next 1; A ack a; await 0 0"},
	{"deduplication", amqp091.Table{"x-message-deduplication": true}, "publish a,x-deduplication-header=1 b,x-deduplication-header=2; take", "publish c,x-deduplication-header=2 d,x-deduplication-header=1", "publish e,x-deduplication-header=1"},
	{"deduplication with a window", amqp091.Table{"x-message-deduplication": true, "x-cache-size": 9}, "publish a,x-deduplication-header=1; take", "publish b,x-deduplication-header=1 c,x-deduplication-header=2", "publish d,x-deduplication-header=1 e,x-deduplication-header=2"},
	{"order by key, get", byKey, "publish a,key=1 b,key=2 c,key=1; A get", "B get; B get", "B get; A get"},
	{"order by key, consume", byKey, "publish a,key=1 b,key=1; A consume 1; A next 1; B consume 1", "publish c,key=2; B next 1", "B ack c; publish d,key=3; B next 1; A ack a; A next 1"},
	{"single active consumer", singleAlive, "A consume 0; B consume 0; publish a; A next 1", "publish b; A next 1", "publish c; A next 1; A close; B next 3"},
	{"single active consumer leaves", singleAlive, "A consume 0; B consume 0; C consume 0; publish a; A next 1", "A close; B next 1", "publish b; B next 1"},

	// The HTTP API
	{"HTTP counts", nil, busy + "; publish e" + hour, "show", "show"},
	{"HTTP totals", nil, busy + "; totals 4 2 0", "A ack a; A next 1; totals 4 3 1", "publish e; A ack b; A next 1; totals 5 4 2"},
	{"HTTP get", nil, "publish a b", "http-get ack_requeue_false", "http-get reject_requeue_true; await 1 0"},
	{"HTTP publish", nil, "publish a", "http-publish b", ""},
	{"HTTP browse", nil, busy, "browse", "browse"},
	{"HTTP purge", nil, busy, "http-purge; count", ""},
	{"HTTP delete", nil, busy, "http-delete if-unused; http-delete if-empty; http-delete", ""},
	{"HTTP delete one message", nil, busy + "; choose c", "delete-chosen; count", "browse"},
	{"HTTP move messages out", nil, busy, "move-out; side 2", ""},
	{"HTTP move messages in the background", nil, "publish a b", "start-move-out; side 2", "await 0 0"},
	{"HTTP move messages in", nil, "publish a; side-publish b", "move-in; count", ""},
	{"HTTP list delayed", nil, "publish a" + hour + " b" + hour, "delayed", "delayed"},
	{"HTTP release delayed", nil, "publish a" + hour + " b" + hour, "end-delay release", "await 2 0"},
	{"HTTP cancel delayed by id", nil, "publish a" + hour + " b" + hour + " c" + hour + "; delayed", "end-delay cancel a", "end-delay cancel b; delayed"},

	// The other protocols
	{"AMQP 1.0 send", nil, "publish a; 1.0-attach", "1.0-send b", "1.0-send c"},
	{"AMQP 1.0 credit", nil, "publish a b c d; 1.0-attach; 1.0-receive", "1.0-receive; count", "1.0-accept a; 1.0-receive; await 1 2"},
	{"AMQP 1.0 settle", quorum, "publish a b c; 1.0-attach; 1.0-receive; 1.0-receive", "1.0-accept a; 1.0-release b; await 2 0", "1.0-receive"},
	{"STOMP send", nil, "publish a; stomp-connect", "stomp-send b", "stomp-send c"},
	{"STOMP subscribe", nil, "publish a b; stomp-connect", "stomp-subscribe; stomp-next", "stomp-ack; stomp-next"},
	{"STOMP ack", nil, "publish a b c; stomp-connect; stomp-subscribe; stomp-next", "stomp-ack; stomp-next", "stomp-nack; stomp-next"},
	{"MQTT publish", nil, "mqtt-connect", "mqtt-publish a 1; mqtt-next; mqtt-ack", "mqtt-publish b 1; mqtt-next; mqtt-ack; await 0 0"},
	{"MQTT QoS 2", nil, "mqtt-connect; mqtt-publish a 2; mqtt-publish b 2; mqtt-next", "mqtt-ack; mqtt-next", "mqtt-ack; await 0 0"},
	{"MQTT resume", nil, "mqtt-connect; mqtt-publish a 1; mqtt-next", "mqtt-connect; mqtt-next", "mqtt-ack; await 0 0"},
}
