package testcluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

const (
	// The sender of AMQP 1.0 fills this queue and this stream.
	sectionsQueue, sectionsStream = "sections-queue", "sections-stream"
	// roundsStream gets one message in each round.
	roundsStream = "rounds"
	fleetSize    = 4
)

// protocolLoad holds the clients of MQTT, AMQP 1.0 and the stream protocol during an upgrade. A fleet of
// devices and a sender of AMQP 1.0 run all the time. The other clients act in rounds, between the faults.
type protocolLoad struct {
	*run
	fleet          *mqtttest.Fleet
	stopPublishing func()
	// accepted lists the ids of the accepted messages, by queue. The sender owns it until stopPublishing returns.
	accepted map[string][]uint64
	rounds   uint64
}

// startProtocols starts the clients that run all the time.
func (r *run) startProtocols() *protocolLoad {
	r.t.Helper()
	p := &protocolLoad{run: r, fleet: mqtttest.NewFleet(fleetSize, r.seed), accepted: make(map[string][]uint64)}
	brokers := r.cluster.Brokers
	r.awaitMQTT()
	for name, kind := range map[string]string{
		sectionsQueue: "quorum", sectionsStream: "stream", roundsStream: "stream", annotatedQueue: "classic", cutStream: "stream",
	} {
		r.must(r.withChannel(brokers[0], func(ch *amqp091.Channel) error {
			_, err := ch.QueueDeclare(name, true, false, false, false, amqp091.Table{"x-queue-type": kind, "x-stream-max-segment-size-bytes": 4096})
			return err
		}))
	}
	r.must(r.withChannel(brokers[0], func(ch *amqp091.Channel) error { return r.publishConfirmed(ch, annotatedQueue, nil) }))
	r.connect(brokers[0], "client=away session-expiry=3600").Subscribe("rounds:2").Disconnect()

	var devices, publishers sync.WaitGroup
	publishing, cancel := context.WithCancel(r.ctx)
	p.stopPublishing = func() {
		cancel()
		publishers.Wait()
	}
	r.t.Cleanup(devices.Wait) // r.ctx has ended by then.
	r.t.Cleanup(p.stopPublishing)
	devices.Go(func() {
		p.fleet.Serve(r.ctx, time.Minute, func(random *rand.Rand) (net.Conn, error) {
			return net.DialTimeout("tcp", brokers[random.IntN(len(brokers))].MQTT, time.Second)
		})
	})
	r.await(p.fleet.Subscribed)
	publishers.Go(func() { p.fleet.Publish(publishing, 40) })
	publishers.Go(func() {
		for turn := 0; base.Sleep(publishing, 200*time.Millisecond) == nil; turn++ {
			_ = p.sendSections(brokers[turn%len(brokers)], uint64(turn)) // The broker may be down.
		}
	})
	return p
}

// withSession runs f in a session of AMQP 1.0.
func (r *run) withSession(b *Broker, f func(context.Context, *azure.Session) error) error {
	ctx, cancel := context.WithTimeout(r.ctx, wait.Patience)
	defer cancel()
	conn, err := azure.Dial(ctx, "amqp://"+b.AMQP, &azure.ConnOptions{SASLType: azure.SASLTypePlain(b.user, b.password)})
	if err != nil {
		return err
	}
	defer conn.Close()
	session, err := conn.NewSession(ctx, nil)
	if err != nil {
		return err
	}
	return f(ctx, session)
}

// sendSections sends one message to the queue and to the stream. AMQP 0-9-1 can't express its sections.
func (p *protocolLoad) sendSections(b *Broker, id uint64) error {
	return p.withSession(b, func(ctx context.Context, session *azure.Session) error {
		for _, name := range []string{sectionsQueue, sectionsStream} {
			sender, err := session.NewSender(ctx, "/queues/"+name, nil)
			if err != nil {
				return err
			}
			m := &azure.Message{Header: &azure.MessageHeader{Durable: true}, Value: id, Footer: azure.Annotations{"x-opt-id": id}}
			receipt, err := sender.SendWithReceipt(ctx, m, nil)
			if err != nil {
				return err
			}
			state, err := receipt.Wait(ctx)
			if _, accepted := state.(*azure.StateAccepted); !accepted {
				return fmt.Errorf("got the outcome %v and the error %v, want accepted", state, err)
			}
			p.accepted[name] = append(p.accepted[name], id)
		}
		return nil
	})
}

// playRounds plays a round through each broker, and checks it through the next one. It also waits until the
// fleet's messages flow.
func (p *protocolLoad) playRounds() {
	p.t.Helper()
	began, all := time.Now(), p.cluster.Brokers
	p.awaitMQTT()
	for i, b := range all {
		p.rounds++
		p.streamRound(b, all[(i+1)%len(all)])
		p.deviceRound(b, all[(i+1)%len(all)])
		p.recordsRound(b, all[(i+1)%len(all)])
	}
	p.await(func() error { return p.fleet.Flows(began) })
}

// streamRound lets a named producer repeat its last message and add one. A consumer continues at its stored
// offset, and stores the new one.
func (p *protocolLoad) streamRound(writing, reading *Broker) {
	p.t.Helper()
	const id = uint8(1)
	w, r := streamtest.Open(p.t, writing.Stream, writing.user, writing.password), streamtest.Open(p.t, reading.Stream, reading.user, reading.password)
	defer w.Socket.Close()
	defer r.Socket.Close()
	expect := func(c *streamtest.Client, key proto.Key, name string, want uint64) {
		p.t.Helper()
		if got := c.Call(proto.OK, key, name, roundsStream); !slices.Equal(got, proto.Append(nil, want)) {
			p.fail(fmt.Errorf(systemtest.BrokenPromise+"the stream remembers %x for the %s, want %d", got, name, want))
		}
	}
	offset := p.rounds - 1
	w.Call(proto.OK, proto.DeclarePublisher, id, "producer", roundsStream)
	if offset > 0 {
		expect(w, proto.QuerySequence, "producer", p.rounds-1)
		expect(r, proto.QueryOffset, "consumer", offset-1)
		w.Publish(id, p.rounds-1, "repeated")
	}
	w.Publish(id, p.rounds, fmt.Sprint("round", p.rounds))
	w.Call(proto.OK, proto.DeletePublisher, id)
	r.Subscribe(id, roundsStream, streamtest.At(0), "")
	for before := range p.rounds {
		r.ExpectChunk(id, fmt.Sprintf("%d:round%d", before, before+1))
	}
	r.Send(proto.StoreOffset, "consumer", roundsStream, offset)
	expect(r, proto.QueryOffset, "consumer", offset)
}

// deviceRound replaces the retained message of the previous round. A persistent session gets the new message too.
func (p *protocolLoad) deviceRound(writing, reading *Broker) {
	p.t.Helper()
	expectRetained := func(b *Broker, round uint64) {
		p.t.Helper()
		c := p.connect(b, "clean=1").Subscribe("rounds:0")
		c.Expect(fmt.Sprint("PUBLISH retain=1 payload=", round))
		c.Disconnect()
	}
	if p.rounds > 1 {
		expectRetained(writing, p.rounds-1)
	}
	publisher := p.connect(writing, "clean=1")
	publisher.Publish(fmt.Sprint("topic=rounds retain=1 qos=2 payload=", p.rounds))
	publisher.Disconnect()
	expectRetained(reading, p.rounds)
	away := p.connect(reading, "client=away session-expiry=3600", "present=1")
	p.receiveOnce(away, fmt.Sprint(p.rounds))
	away.Disconnect()
}

// receiveOnce completes the exchange of one message of QoS 2. A broker that is killed right after a PUBCOMP
// may not have saved it, so the PUBREL of an earlier round can come again.
func (p *protocolLoad) receiveOnce(c *mqtttest.Client, payload string) {
	p.t.Helper()
	for id := ""; ; {
		packet := c.Expect("")
		switch {
		case slices.Contains(packet, "PUBREL"):
			c.Send("PUBCOMP id=" + packet.Get("id"))
			if packet.Get("id") == id {
				return
			}
		case id == "" && packet.Get("payload") == payload && packet.Number("qos") == 2:
			id = packet.Get("id")
			c.Send("PUBREC id=" + id)
		default:
			p.t.Fatalf("got %v, want one PUBLISH of QoS 2 with the payload %s, and its PUBREL", packet, payload)
		}
	}
}

// busyQueues returns one queue of each protocol that gets messages all the time.
func (p *protocolLoad) busyQueues() []string {
	return []string{p.load.config.Queue, sectionsQueue, "mqtt-subscription-0qos1"}
}

// moveQueue asks a broker to move a queue to the other group. It waits while an earlier move is unfinished.
func (r *run) moveQueue(b *Broker, name string) {
	r.t.Helper()
	var before queueView
	r.await(func() (err error) {
		before, err = b.queue(r.ctx, name)
		return err
	})
	move := apitypes.Relocation{Vhost: "/", Queue: name, Group: before.Group%2 + 1}
	wait.Within(r.t, 3*time.Minute, "the move of "+name, func() error { return b.post(r.ctx, "/api/cluster/move", move) })
	r.cluster.Timeline.Note("%s has moved %s to group %d", b.Name, name, move.Group)
	for _, other := range r.cluster.Brokers {
		r.until(other.Name+" knows the new group of "+name, func() bool {
			q, err := other.queue(r.ctx, name)
			return err == nil && q.Group == move.Group
		})
	}
}

// finish stops the publishers, and fails the test if a message is lost or duplicated.
func (p *protocolLoad) finish() {
	p.t.Helper()
	p.stopPublishing()
	p.await(p.fleet.Finished)
	for i := range fleetSize {
		p.awaitEmpty(i)
	}
	p.await(p.fleet.Finished)
	summary, problems := p.fleet.Judge()
	p.t.Log(summary)
	if len(problems) > 0 {
		p.fail(errors.New(systemtest.BrokenPromise + strings.Join(problems, "\n")))
	}
	if len(p.accepted[sectionsStream]) == 0 {
		p.fail(errors.New("no message of AMQP 1.0 was accepted, so the run proves nothing"))
	}
	const last = 1 << 40 // Every other message is in front of this one.
	p.must(p.sendSections(p.cluster.Brokers[0], last))
	for name, accepted := range p.accepted {
		p.t.Logf("%s accepted %d messages of AMQP 1.0", name, len(accepted))
		p.must(p.withSession(p.cluster.Brokers[len(p.cluster.Brokers)/2], func(ctx context.Context, session *azure.Session) error {
			return receiveSections(ctx, session, name, accepted)
		}))
	}
}

// receiveSections reads until all accepted messages have come. No message may come twice.
func receiveSections(ctx context.Context, session *azure.Session, name string, accepted []uint64) error {
	options := &azure.ReceiverOptions{Credit: 100}
	if name == sectionsStream {
		options.Filters = []azure.LinkFilter{azure.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "first")}
	}
	receiver, err := session.NewReceiver(ctx, "/queues/"+name, options)
	if err != nil {
		return err
	}
	seen := make(map[uint64]bool)
	for missing := slices.Clone(accepted); len(missing) > 0; {
		m, err := receiver.Receive(ctx, nil)
		if err != nil {
			return fmt.Errorf(systemtest.BrokenPromise+"%s lacks the accepted messages %v: %w", name, missing, err)
		}
		id, isID := m.Value.(uint64)
		if !isID || seen[id] || m.Footer["x-opt-id"] != id {
			return fmt.Errorf(systemtest.BrokenPromise+"%s delivered the value %v with the footer %v, want a new id in both", name, m.Value, m.Footer)
		}
		seen[id] = true
		missing = slices.DeleteFunc(missing, func(other uint64) bool { return other == id })
		if err := receiver.AcceptMessage(ctx, m); err != nil {
			return err
		}
	}
	return nil
}
