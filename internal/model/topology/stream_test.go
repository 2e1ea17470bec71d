package topology

import (
	"maps"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func streamWith(more amqp.Table) *Queue {
	q := &Queue{Vhost: "/", Name: "s", Durable: true, Type: "stream", Arguments: amqp.Table{"x-queue-type": "stream"}}
	maps.Copy(q.Arguments, more)
	return q
}

func TestAStreamRefusesWhatOnlyQueuesTake(t *testing.T) {
	for _, name := range []string{
		"x-message-ttl", "x-expires", "x-max-length", "x-max-priority", "x-overflow", "x-single-active-consumer", "x-delivery-limit",
		"x-dead-letter-routing-key", "x-delayed-retry-type", "x-group-header",
	} {
		wantRefusal(t, name, CheckNewQueue(streamWith(amqp.Table{name: true})), 406, false,
			"PRECONDITION_FAILED - invalid arg '"+name+"' for queue 's' in vhost '/' of queue type rabbit_stream_queue")
	}
	all := amqp.Table{
		"x-max-age": "7D", "x-max-length-bytes": int64(1), "x-stream-max-segment-size-bytes": int64(3e9), "x-stream-filter-size-bytes": int32(255),
		"x-initial-cluster-size": int32(7), "x-queue-leader-locator": "least-leaders", "x-ack-quorum": "all",
	}
	wantRefusal(t, "a stream's own arguments", CheckNewQueue(streamWith(all)), 0, false, "")
}

func TestAStreamDeduplicatesFromLevel8On(t *testing.T) {
	q := streamWith(amqp.Table{"x-message-deduplication": true, "x-cache-size": int32(5), "x-cache-ttl": int32(1), "x-deduplication-header": "id"})
	wantRefusal(t, "the arguments", CheckNewQueue(q), 0, false, "")
	wantRefusal(t, "level 8", CheckQueueLevel(q, 8), 0, false, "")
	wantRefusal(t, "a plain stream at level 7", CheckQueueLevel(streamWith(nil), 7), 0, false, "")
	wantRefusal(t, "level 7", CheckQueueLevel(q, 7), 406, false,
		"PRECONDITION_FAILED - deduplication in queue 's' in vhost '/' needs format level 8, because it is a stream: finish the upgrade first; mirrormq status says how")
}

func TestOtherQueuesStillIgnoreTheArgumentsOfStreams(t *testing.T) {
	for _, kind := range []string{"classic", "quorum"} {
		arguments := amqp.Table{"x-queue-type": kind, "x-max-age": "never", "x-stream-filter-size-bytes": int32(1), "x-initial-cluster-size": int32(0)}
		wantRefusal(t, kind, CheckNewQueue(&Queue{Name: "q", Durable: true, Arguments: arguments}), 0, false, "")
	}
}

func TestAPolicyOverridesAStreamsArgumentsEvenUpwards(t *testing.T) {
	q := streamWith(amqp.Table{"x-max-length-bytes": int64(10), "x-max-age": "1h"})
	user := policies.Policy{ApplyTo: "all", Definition: amqp.Table{"max-length-bytes": int64(30), "max-age": "7D", "federation-upstream": "u"}}
	operator := policies.Policy{ApplyTo: "all", Definition: amqp.Table{"max-length-bytes": int64(20)}, Operator: true}
	attach, err := Preview([]policies.Policy{user, operator})
	testsupport.Must(t, err)
	attach(q)
	if size, age := q.Argument("x-max-length-bytes"), q.Argument("x-max-age"); size != int64(20) || age != "7D" {
		t.Errorf("the limits are %v and %v, want the operator's 20 and the policy's 7D", size, age)
	}
	f := federated{changes: new(uint64)}
	f.noteQueue(q, q.Policies())
	if len(f.queues) > 0 {
		t.Error("the stream is federated, want no link")
	}
}

func TestADefaultOfStreamsSparesTheBrokersOwnQueues(t *testing.T) {
	for name, want := range map[string]bool{"events": true, "aliveness-test": false, "mqtt-subscription-aqos1": false} {
		q := &Queue{Name: name, Durable: true}
		q.TakeDefaultType("stream", nil)
		if q.IsStream() != want {
			t.Errorf("%s has the type %q, want a stream: %v", name, q.Type, want)
		}
	}
}
