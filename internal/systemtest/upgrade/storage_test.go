package upgrade

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// This file writes and checks what format levels 6 and 7 have added to queues, to the log and to the data directory.

// storedQueue is a queue in the vhost / that earlier releases kept in memory. It is durable and auto-delete, or neither.
type storedQueue struct {
	Name       string   `json:"name"`
	AutoDelete bool     `json:"auto_delete"`
	Bodies     []string `json:"bodies"`
}

func (q storedQueue) declare(t *testing.T, ch *amqp091.Channel) {
	t.Helper()
	_, err := ch.QueueDeclare(q.Name, q.AutoDelete, q.AutoDelete, false, false, nil)
	must(t, err)
}

// storedQueues leaves a queue that a policy mirrors, and an auto-delete queue whose consumer ends with its broker.
func (w *writer) storedQueues(life string) {
	mirrored := storedQueue{Name: life + ".mirrored", Bodies: []string{"one", "two"}}
	autoDelete := storedQueue{Name: life + ".auto-delete", AutoDelete: true, Bodies: []string{"held", "waiting"}}
	w.set("/api/policies/%2F/"+mirrored.Name, object{
		"pattern": "^" + mirrored.Name + "$", "apply-to": "queues", "definition": object{"ha-mode": "all"},
	})
	for _, q := range []storedQueue{mirrored, autoDelete} {
		q.declare(w.t, w.channel("/"))
		for _, body := range q.Bodies {
			w.send("/", "", q.Name, amqp091.Publishing{Body: []byte(body)})
		}
		w.manifest.Stored = append(w.manifest.Stored, q)
	}
	ch := connect(w.t, w.channelAddress(), "/")
	must(w.t, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume(autoDelete.Name, "", false, false, false, false, nil)
	must(w.t, err)
	next(w.t, deliveries)
}

// compareStored reads those queues through every broker. It has no consumer, whose end would delete a queue.
func (r *reader) compareStored() {
	r.t.Helper()
	for broker := range r.amqp {
		for _, q := range r.manifest.Stored {
			ch := r.channel(broker, "/")
			awaitReady(r.t, ch, q.Name, len(q.Bodies))
			q.declare(r.t, ch)
			for _, want := range q.Bodies {
				if got := string(get(r.t, ch, q.Name).Body); got != want {
					r.t.Errorf(systemtest.BrokenPromise+"queue %s delivered %q, want %q", q.Name, got, want)
				}
			}
			must(r.t, ch.Close())
		}
	}
}

// endAutoDelete checks that the auto-delete queues still end with their last consumers.
func (r *reader) endAutoDelete() {
	r.t.Helper()
	for _, q := range r.manifest.Stored {
		if !q.AutoDelete {
			continue
		}
		wait.For(r.t, "the end of "+q.Name, func() bool { // Soon after a start, the queue may wait for another consumer.
			ch := r.channel(0, "/")
			if _, err := ch.Consume(q.Name, "", false, false, false, false, nil); err != nil {
				return isNotFound(err)
			}
			must(r.t, ch.Close())
			return false
		})
	}
}

// lateAck acks a message after its queue has begun to move. The ack follows the queue to its new group.
func (w *writer) lateAck(name string) {
	q := w.declare("/", name, arguments{}, nil)
	w.publishSome(q, 3)
	ch := connect(w.t, w.channelAddress(), "/")
	must(w.t, ch.Tx())
	d := get(w.t, ch, name)
	w.move(q)
	must(w.t, d.Ack(false))
	must(w.t, ch.TxCommit())
	q.messages, q.consumed = q.messages[1:], true
}

// dependentAck acks a message and publishes another in one transaction. Both concern one queue, so they share an
// entry, in which the ack depends on the publish.
func (w *writer) dependentAck(name string) {
	q := w.declare("/", name, arguments{}, nil)
	w.publishSome(q, 2)
	ch := connect(w.t, w.channelAddress(), "/")
	must(w.t, ch.Tx())
	d, result := get(w.t, ch, name), amqp091.Publishing{Body: []byte("the result of the first message")}
	must(w.t, ch.Publish("", name, false, false, result))
	must(w.t, d.Ack(false))
	must(w.t, ch.TxCommit())
	q.messages, q.consumed = q.messages[1:], true
	q.put(&stored{Publishing: result, key: name}, time.Now())
}

// routedProducer publishes with an idempotent producer through an exchange. In a cluster, its broker is admitted
// after the first publishes, and the later ones are recorded for each queue.
func (w *writer) routedProducer(life string) {
	q := w.declare("/", life+".produced.routed", arguments{}, nil)
	must(w.t, w.channel("/").QueueBind(q.name, q.name, "amq.direct", false, nil))
	p := producer{Vhost: q.vhost, Exchange: "amq.direct", Queue: q.name, Name: q.name, Had: []int64{1, 2, 3, 4, 5, 7}, New: []int64{6, 8}}
	ch := p.connect(w.t, &w.manifest, w.channelAddress())
	for _, sequence := range p.Had {
		if !publish(w.t, ch, p.Exchange, q.name, p.numbered(sequence)) {
			w.t.Fatalf("sequence %d of %s was nacked, want a confirm", sequence, p.Name)
		}
		q.put(&stored{Publishing: p.numbered(sequence), exchange: p.Exchange, key: q.name}, time.Now())
	}
	w.manifest.Producers = append(w.manifest.Producers, p)
}

// sharedEntry leaves small messages that share an entry with a large one, which is consumed. Once a checkpoint
// covers the entry, the broker thins it.
func (w *writer) sharedEntry(name string) {
	q := w.declare("/", name, arguments{}, nil)
	ch := connect(w.t, w.channelAddress(), "/")
	must(w.t, ch.Tx())
	for _, body := range [][]byte{make([]byte, 16<<10), []byte("beside a consumed message"), []byte("and another")} {
		p := amqp091.Publishing{Body: body}
		must(w.t, ch.Publish("", name, false, false, p))
		q.put(&stored{Publishing: p, key: name}, time.Now())
	}
	must(w.t, ch.TxCommit())
	w.ack(q, 1)
}

// awaitThinEntry waits until the first broker's log has a thin entry.
func (w *writer) awaitThinEntry() {
	w.t.Helper()
	wait.For(w.t, "a thin entry", func() bool { return hasFile(w.brokers.Brokers[0].Config, "log/wal/*", "\xffTHN") })
}

// hasFile reports whether a broker's data directory has a file that matches the pattern, and contains the text.
func hasFile(broker launch.Config, pattern, text string) bool {
	paths, err := filepath.Glob(filepath.Join(broker.DataDir(), pattern))
	return err == nil && slices.ContainsFunc(paths, func(path string) bool {
		content, err := os.ReadFile(path) // The broker may have deleted the file.
		return err == nil && bytes.Contains(content, []byte(text))
	})
}

// damageMembers overwrites a small file of a broker's data directory. Only the file's shadow can repair that.
func damageMembers(t *testing.T, dir, broker string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(dir, broker, "members.json"), fmt.Appendf(nil, "no longer the members of %s", broker), 0o600))
}
