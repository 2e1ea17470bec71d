package simulation

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/bus"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

const (
	everydayEvents = 300
	everydayGap    = 10 * time.Millisecond
)

// mostForAnEvent bounds the account of one event, summed over the brokers. docs/contributing/performance.md explains it.
var mostForAnEvent = map[string]float64{
	"submissions": 4.3, "proofs": 4.4, "appends": 5.3, "answers to appends": 4.8, "heartbeats and their answers": 0.5,
	"results and deliveries": 4.2, "other messages": 0.3, "fsyncs": 7.8,
}

// account counts what the brokers do, by kind and broker.
type account struct {
	mu     sync.Mutex
	counts map[string]map[string]int
}

func (a *account) add(kind, broker string, n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.counts[kind] == nil {
		a.counts[kind] = make(map[string]int)
	}
	a.counts[kind][broker] += n
}

// Three brokers pass 100 events a second. Each event reaches a queue in each of three groups, and is acked there.
func TestTheAccountOfAnEverydayEvent(t *testing.T) {
	p := plan{founders: 3, groups: 3, publishTimeout: 30 * time.Second, syncTime: 300 * time.Microsecond}
	a := &account{counts: make(map[string]map[string]int)}
	playScene(t, 1, p, func(r *run) { r.playPhases(r.prepare, func() error { return r.countEverydayEvents(a) }) })
	for _, kind := range slices.Sorted(maps.Keys(mostForAnEvent)) {
		var each []float64
		sum := 0.
		for _, broker := range slices.Sorted(maps.Keys(a.counts[kind])) {
			each = append(each, float64(a.counts[kind][broker])/everydayEvents)
			sum += each[len(each)-1]
		}
		t.Logf("%-30s %.1f %.1f", kind, sum, each)
		if sum > mostForAnEvent[kind] {
			t.Errorf("an event costs %.2f %s, want at most %v", sum, kind, mostForAnEvent[kind])
		}
	}
}

func (r *run) countEverydayEvents(a *account) error {
	r.World.EndStalls()
	var publishers []*amqp091.Channel
	for _, h := range r.hosts {
		channel, err := r.openChannelAt(h)
		if err != nil {
			return err
		}
		if err := channel.Confirm(false); err != nil {
			return err
		}
		publishers = append(publishers, channel)
	}
	if err := r.subscribeInEachGroup(publishers[0]); err != nil {
		return err
	}
	if err := r.publishEvents(publishers, 150); err != nil { // The brokers get their admissions, and choose their lazy mirrors.
		return err
	}
	for _, h := range r.hosts {
		a.add("fsyncs", h.Name, -int(h.syncs.Load()))
	}
	r.bus.Tap(func(m bus.Message) { a.add(kindOf(m), m.From, 1) })
	defer r.bus.Tap(r.overhear)
	err := r.publishEvents(publishers, everydayEvents)
	for _, h := range r.hosts {
		a.add("fsyncs", h.Name, int(h.syncs.Load()))
	}
	return err
}

// openChannelAt opens a connection, which ends with the run.
func (r *run) openChannelAt(h *host) (*amqp091.Channel, error) {
	socket, err := r.DialAt(h.Broker, stage.AMQP)
	if err != nil {
		return nil, err
	}
	connection, err := openLibrary(socket.Conn)
	if err != nil {
		return nil, err
	}
	return connection.Channel()
}

// subscribeInEachGroup binds one queue of each group to amq.fanout, and gives it a consumer at each broker.
func (r *run) subscribeInEachGroup(channel *amqp091.Channel) error {
	used := make(map[int]bool)
	for i := 0; len(used) < r.plan.groups; i++ {
		name := fmt.Sprint("everyday-", i)
		var queue struct{ Group int }
		if err := errors.Join(r.Declare(name, nil), r.API(http.MethodGet, "queues/%2F/"+name, nil, &queue)); err != nil {
			return err
		}
		if used[queue.Group] {
			continue
		}
		used[queue.Group] = true
		err := channel.QueueBind(name, "", "amq.fanout", false, nil)
		for _, h := range r.hosts {
			err = errors.Join(err, r.ackAll(h, name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) ackAll(at *host, queue string) error {
	channel, err := r.openChannelAt(at)
	if err != nil {
		return err
	}
	if err := channel.Qos(20, 0, false); err != nil {
		return err
	}
	deliveries, err := channel.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	go func() {
		for d := range deliveries {
			_ = d.Ack(false) // It fails only at the end of the run.
		}
	}()
	return nil
}

func (r *run) publishEvents(publishers []*amqp091.Channel, count int) error {
	for range count {
		due := r.World.Now() + everydayGap
		message := amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: make([]byte, 600)}
		confirm, err := stage.Pick(r.Actor, publishers).PublishWithDeferredConfirm("amq.fanout", "", false, false, message)
		if err != nil {
			return err
		}
		if !confirm.Wait() {
			return errors.New("an event is nacked")
		}
		r.wait(max(due-r.World.Now(), 0))
	}
	return nil
}

// kindOf returns the row of mostForAnEvent that counts a message, or "" for keepalives.
func kindOf(m bus.Message) string {
	switch {
	case m.Class == backbone.Beats:
		return ""
	case m.Class == backbone.Replication:
		_, n := binary.Uvarint(m.Payload) // The group precedes the type.
		switch raftpb.MessageType(m.Payload[n]) {
		case raftpb.MsgApp:
			return "appends"
		case raftpb.MsgAppResp:
			return "answers to appends"
		}
		return "heartbeats and their answers"
	case peermsg.Is(m.Payload[1:]):
		return "proofs"
	}
	if message, err := gateway.ParseMessage(m.Payload[1:]); err == nil {
		switch message.Kind {
		case gateway.MsgSubmit:
			return "submissions"
		case gateway.MsgResults, gateway.MsgDeliver:
			return "results and deliveries"
		}
	}
	return "other messages"
}

// docs/operating/losses.md promises that an ack waits at most 50 ms for its fsync to begin.
func TestAnAckThatNobodyAwaitsIsSoonStored(t *testing.T) {
	const promised, commit = 50 * time.Millisecond, 15 * time.Millisecond // The world delays some messages by 5 ms.
	for at := range 3 {
		p := plan{founders: 3, groups: 1, publishTimeout: 30 * time.Second, syncTime: 300 * time.Microsecond}
		playScene(t, 1, p, func(r *run) {
			r.playPhases(r.prepare, func() error {
				r.World.EndStalls()
				if err := r.ackOneMessage(r.hosts[at]); err != nil {
					return err
				}
				r.wait(promised + commit)
				for _, h := range r.hosts {
					h.losePower()
				}
				if err := r.await("the brokers to return", r.checkHealth); err != nil {
					return err
				}
				return r.expectMessages("classic", 0)
			})
		})
	}
}

func (r *run) ackOneMessage(at *host) error {
	channel, err := r.openChannelAt(at)
	if err != nil {
		return err
	}
	deliveries, err := channel.Consume("classic", "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	if err := channel.Publish("", "classic", false, false, amqp091.Publishing{}); err != nil {
		return err
	}
	d := <-deliveries
	r.wait(time.Second) // No other entry takes the ack along.
	return d.Ack(false)
}
