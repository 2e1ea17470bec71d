package links

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const fromTopic = `"src-exchange":"amq.topic","src-exchange-key":%q,"dest-queue":"out"`

// announce publishes each word to amq.topic, as both key and body.
func (r *shovelRig) announce(words string) {
	r.T.Helper()
	for _, word := range strings.Fields(words) {
		r.PublishAll("amq.topic", word, amqp091.Publishing{Body: []byte(word)})
	}
}

// awaitKeys waits until amq.topic has exactly the given bindings.
func (r *shovelRig) awaitKeys(keys ...string) {
	r.T.Helper()
	type binding struct {
		Key string `json:"routing_key"`
	}
	wait.For(r.T, "the bindings "+strings.Join(keys, " "), func() bool {
		bindings := bt.Get[[]binding](r.T, r.broker, "exchanges/%2F/amq.topic/bindings/source")
		return slices.EqualFunc(bindings, keys, func(b binding, key string) bool { return b.Key == key })
	})
}

// awaitNoOwnQueue waits until the broker has only the queues "in" and "out".
func (r *shovelRig) awaitNoOwnQueue() {
	r.T.Helper()
	wait.For(r.T, "the end of the shovel's queue", func() bool {
		return !slices.ContainsFunc(bt.Get[[]apitypes.Queue](r.T, r.broker, "queues"), func(q apitypes.Queue) bool {
			return q.Name != "in" && q.Name != "out"
		})
	})
}

// awaitAcks waits until the shovel's queue is empty, because a deletion spares a queue with messages.
func (r *shovelRig) awaitAcks() {
	r.T.Helper()
	wait.For(r.T, "the shovel's acks", func() bool {
		return !slices.ContainsFunc(bt.Get[[]apitypes.Queue](r.T, r.broker, "queues"), func(q apitypes.Queue) bool {
			return q.Name != "in" && q.Name != "out" && q.Messages > 0
		})
	})
}

func (r *shovelRig) delete() {
	bt.Request(r.T, r.broker, bt.Guest, http.MethodDelete, "parameters/shovel/%2F/s", "", http.StatusNoContent)
}

func TestAShovelFromAnExchangeOutlastsItsDestination(t *testing.T) {
	t.Parallel()
	from, to := newShovelRig(t), newShovelRig(t)
	line := proxy.Start(t, to.broker.AMQPAddr().String())
	from.put(fromTopic+`,"dest-uri":"amqp://guest:guest@%s"`, "#", line.Address())
	from.await(apitypes.LinkRunning, "")

	line.Break()
	from.announce("a")
	from.await(apitypes.LinkTerminated, "destination")
	from.announce("b c")
	line.Heal()
	expectWords(t, to.Subscribe("out"), "a b c")

	from.awaitAcks()
	from.delete()
	from.awaitNoOwnQueue()
}

func TestAShovelFromAnExchangeMissesNothingWhileItsBrokerIsDown(t *testing.T) {
	t.Parallel()
	r := &streamRig{source: newShovelRig(t), data: t.TempDir()}
	r.start(t)
	r.put(fromTopic+`,"src-uri":%q`, "#", r.source.uri())
	r.await(apitypes.LinkRunning, "")

	r.whileStopped(t, func() { r.source.announce("a b") })
	expectWords(t, r.Subscribe("out"), "a b")

	r.source.awaitAcks()
	r.delete()
	r.source.awaitNoOwnQueue()
}

func TestAChangedShovelKeepsItsBacklogButNotItsFormerBinding(t *testing.T) {
	t.Parallel()
	source, r := newShovelRig(t), newShovelRig(t)
	line := proxy.Start(t, source.broker.AMQPAddr().String())
	r.Declare("full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	r.put(`"src-uri":%q,"src-exchange":"amq.topic","src-exchange-key":"old","dest-queue":"full"`, source.uri())
	source.awaitKeys("old")
	source.announce("old")

	r.Declare("out", nil)
	r.put(fromTopic+`,"src-uri":"amqp://guest:guest@%s"`, "new", line.Address()) // The address leads to the same broker.
	source.awaitKeys("new")
	source.announce("old new")
	expectWords(t, r.Subscribe("out"), "old new")

	source.awaitAcks()
	r.put(fromTopic, "new")
	source.awaitNoOwnQueue()
}

func TestADeletedShovelLeavesItsWaitingMessages(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	bt.Request(t, r.broker, bt.Guest, http.MethodPut, "users/ann", `{"password":"word","tags":"administrator"}`, http.StatusCreated)
	bt.Request(t, r.broker, bt.Guest, http.MethodPut, "permissions/%2F/ann", bt.AllPermissions, http.StatusCreated)
	r.as = "ann:word"
	r.put(fromTopic, "#")
	r.await(apitypes.LinkRunning, "")
	bt.Request(t, r.broker, bt.Guest, http.MethodDelete, "users/ann", "", http.StatusNoContent)
	r.await(apitypes.LinkStopped, "no owner")
	r.announce("a")
	r.awaitKeys("#")

	r.delete()
	r.awaitKeys()
	r.announce("missed")
	r.as = bt.Guest
	r.put(fromTopic, "#")
	r.awaitKeys("#")
	r.announce("b")
	expectWords(t, r.Subscribe("out"), "a b")
}

func TestShovelsOfTwoClustersEachGetAllMessagesOfAnExchange(t *testing.T) {
	t.Parallel()
	source, readers := newShovelRig(t), []*shovelRig{newShovelRig(t), newShovelRig(t)}
	for _, r := range readers {
		r.put(fromTopic+`,"src-uri":%q`, "#", source.uri())
		r.await(apitypes.LinkRunning, "")
	}
	source.announce("a b")
	for _, r := range readers {
		expectWords(t, r.Subscribe("out"), "a b")
	}
}

// narrowURI adds a user with only the rights that a server-named queue needs, and returns its URI at an address.
func (r *shovelRig) narrowURI(address string) string {
	const generated = `^amq[.]gen`
	bt.AddUser(r.T, r.broker, generated, generated, generated+"|^amq[.]topic$")
	return "amqp://u:u@" + address
}

func TestAShovelWithNarrowRightsMissesNothingWhileItsBrokerIsDown(t *testing.T) {
	t.Parallel()
	r := &streamRig{source: newShovelRig(t), data: t.TempDir()}
	r.start(t)
	r.put(fromTopic+`,"src-uri":%q`, "#", r.source.narrowURI(r.source.broker.AMQPAddr().String()))
	r.await(apitypes.LinkRunning, "")

	r.whileStopped(t, func() { r.source.announce("a b") })
	expectWords(t, r.Subscribe("out"), "a b")
	r.source.awaitKeys("#")

	r.source.awaitAcks()
	r.delete()
	r.source.awaitNoOwnQueue()
}

func TestAChangedShovelWithNarrowRightsKeepsItsBacklog(t *testing.T) {
	t.Parallel()
	source, other, r := newShovelRig(t), newShovelRig(t), newShovelRig(t)
	line := proxy.Start(t, source.broker.AMQPAddr().String())
	r.Declare("full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	r.put(`"src-uri":%q,"src-exchange":"amq.topic","src-exchange-key":"old","dest-queue":"full"`, source.narrowURI(line.Address()))
	source.awaitKeys("old")
	source.announce("old")

	r.Declare("out", nil)
	deliveries := r.Subscribe("out")
	r.put(fromTopic+`,"src-uri":%q`, "new", source.uri()) // This user could declare any queue.
	source.awaitKeys("new")
	source.announce("old new")
	expectWords(t, deliveries, "old new")

	source.awaitAcks()
	r.put(fromTopic+`,"src-uri":%q`, "#", other.narrowURI(other.broker.AMQPAddr().String()))
	source.awaitNoOwnQueue()
	other.awaitKeys("#")
	other.announce("far")
	expectWords(t, deliveries, "far")
}

func TestAShovelThatLosesTheRightsOnItsQueueSaysSo(t *testing.T) {
	t.Parallel()
	source, r := newShovelRig(t), newShovelRig(t)
	r.put(fromTopic+`,"src-uri":%q`, "#", source.uri())
	r.await(apitypes.LinkRunning, "")
	r.put(fromTopic+`,"src-uri":%q`, "#", source.narrowURI(source.broker.AMQPAddr().String()))
	r.await(apitypes.LinkTerminated, "mirrormq.shovel.")
	source.announce("a")

	r.put(fromTopic+`,"src-uri":%q`, "#", source.uri())
	expectWords(t, r.Subscribe("out"), "a")
}
