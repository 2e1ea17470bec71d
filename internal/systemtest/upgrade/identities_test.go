package upgrade

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// This file writes and checks the state by which links recognize a message that has passed already. A backup
// has none of it.

// origin is a queue in the vhost / with one message, which has moved to another group.
type origin struct {
	Queue string `json:"queue"`
	// Identity is the identity that a link got for the message before the move.
	Identity []byte `json:"identity"`
}

// identityOf consumes a queue's first message as a link does, and returns it to the queue.
func identityOf(t *testing.T, ch *amqp091.Channel, queue string) []byte {
	t.Helper()
	const key = "x-mirrormq-identity"
	deliveries, err := ch.Consume(queue, "", false, false, false, false, amqp091.Table{key: true})
	must(t, err)
	identity, _ := next(t, deliveries).Headers[key].([]byte)
	must(t, ch.Close())
	if len(identity) == 0 {
		t.Fatalf("the message of %s has no identity, want one", queue)
	}
	return identity
}

func (w *writer) origins(life string) {
	o := origin{Queue: life + ".origin"}
	w.declareApart(o.Queue, nil)
	w.send("/", "", o.Queue, amqp091.Publishing{Body: []byte("identified")})
	o.Identity = identityOf(w.t, connect(w.t, w.channelAddress(), "/"), o.Queue)
	w.move(&queue{name: o.Queue})
	w.manifest.Origins = append(w.manifest.Origins, o)
}

// compareOrigins checks that the moved messages still have their first identities.
func (r *reader) compareOrigins() {
	r.t.Helper()
	for broker := range r.amqp {
		for _, o := range r.manifest.Origins {
			if got := identityOf(r.t, r.channel(broker, "/"), o.Queue); !bytes.Equal(got, o.Identity) {
				r.t.Errorf(systemtest.BrokenPromise+"the message of %s has the identity %x, want %x", o.Queue, got, o.Identity)
			}
		}
	}
}

// checksummed publishes as a link's producer, always with the same sequence number. The checksum is the body.
func checksummed(queue string, checksum int64) amqp091.Publishing {
	return amqp091.Publishing{
		Headers: amqp091.Table{"x-producer": "mirrormq-link/" + queue + "/1", "x-producer-sequence": int64(3), "x-mirrormq-checksum": checksum},
		Body:    fmt.Append(nil, checksum),
	}
}

// checksums leaves the checksum of a link's message in a queue's group, and in one that has taken over a queue.
func (w *writer) checksums(life string) {
	for _, name := range []string{life + ".checksum", life + ".checksum.moved"} {
		w.declareApart(name, nil)
		w.send("/", "", name, checksummed(name, 17))
		w.manifest.Checksummed = append(w.manifest.Checksummed, name)
	}
	w.move(&queue{name: life + ".checksum.moved"})
}

// retryChecksums repeats each link's message, which the queue must drop. It then publishes another message
// with the same number, which the queue must take.
func (r *reader) retryChecksums() {
	r.t.Helper()
	for i, name := range r.manifest.Checksummed {
		ch := r.confirming(i%len(r.amqp), "/")
		for _, checksum := range []int64{17, 18} {
			if !publish(r.t, ch, "", name, checksummed(name, checksum)) {
				r.t.Errorf("publish to %s was nacked, want a confirm", name)
			}
		}
		expectBodies(r.t, ch, name, "17", "18")
	}
}

// expectBodies waits until a queue has as many messages as there are bodies. It compares and requeues them,
// and closes the channel.
func expectBodies(t *testing.T, ch *amqp091.Channel, queue string, want ...string) {
	t.Helper()
	awaitReady(t, ch, queue, len(want))
	var got []string
	wait.For(t, "the messages of "+queue, func() bool { // The count includes those that are changing groups.
		d, found, err := ch.Get(queue, false)
		must(t, err)
		if found {
			got = append(got, string(d.Body))
		}
		return len(got) == len(want)
	})
	if !slices.Equal(got, want) {
		t.Errorf(systemtest.BrokenPromise+"queue %s has %q, want %q", queue, got, want)
	}
	must(t, ch.Close())
}

// position starts a shovel that copies a stream, and waits until it has stored its position. The shovel doesn't
// pass messages exactly once, or the destination would hide the repeats of a shovel that has lost its position.
func (w *writer) position(life string) {
	name := life + ".positioned"
	w.declareApart(name, amqp091.Table{"x-queue-type": "stream"})
	w.declareApart(name+".copy", nil)
	w.send("/", "", name, amqp091.Publishing{Body: []byte("copied")})
	w.set("/api/parameters/shovel/%2F/"+name, object{"value": object{
		"src-uri": "amqp://", "src-queue": name, "src-consumer-args": object{"x-stream-offset": "first"},
		"dest-uri": "amqp://", "dest-queue": name + ".copy", "ack-mode": "on-publish",
	}})
	w.manifest.RunningLinks++
	w.awaitInLogs("the shovel's position", name+`\\" first","revision":\d+,"offset":1\b`)
	expectBodies(w.t, connect(w.t, w.channelAddress(), "/"), name+".copy", "copied")
	w.manifest.Positioned = append(w.manifest.Positioned, name)
}

// usePositions checks that each shovel copies a new message of its stream, and no old one again.
func (r *reader) usePositions() {
	r.t.Helper()
	for _, name := range r.manifest.Positioned {
		ch := r.confirming(0, "/")
		publish(r.t, ch, "", name, amqp091.Publishing{Body: []byte("of today")})
		expectBodies(r.t, ch, name+".copy", "copied", "of today")
	}
}
