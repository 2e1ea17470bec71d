package simulation

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// quorumWay is a way to publish to the queue "classic" or to the stream "events".
type quorumWay struct {
	name string
	port int
	// open returns a function that publishes a message, and waits for its confirm.
	open            func(quorumClient) (publish func() error, _ error)
	throughExchange bool // the route needs an answer from a majority of the brokers
	needsMajority   bool
	hasTexts        bool // the protocol can say why a publish has failed
}

// quorumClient is a new connection to the leader.
type quorumClient struct {
	*run
	t      *testing.T
	at     *host
	socket net.Conn
}

var quorumWays = []quorumWay{
	{name: "AMQP 0-9-1", port: stage.AMQP, open: overAMQP091("", "classic", "")},
	{name: "an idempotent producer", port: stage.AMQP, open: overAMQP091("", "classic", "named")},
	{name: "an idempotent producer's exchange", port: stage.AMQP, open: overAMQP091("amq.topic", "to.classic", "routed"), throughExchange: true},
	{name: "a link's producer", port: stage.AMQP, open: overAMQP091("", "classic", "mirrormq-link/l"), needsMajority: true},
	{name: "AMQP 1.0", port: stage.AMQP, open: overAMQP10, hasTexts: true},
	{name: "MQTT", port: stage.MQTT, open: overMQTT, throughExchange: true, hasTexts: true},
	{name: "STOMP", port: stage.STOMP, open: overSTOMP, hasTexts: true},
	{name: "the stream protocol", port: stage.Stream, open: overStream("")},
	{name: "a stream's named producer", port: stage.Stream, open: overStream("named"), needsMajority: true},
	{name: "HTTP", port: stage.HTTP, open: overHTTP, hasTexts: true},
}

// overAMQP091 numbers its messages as the SDK does, unless the producer is "".
func overAMQP091(exchange, key, producer string) func(quorumClient) (func() error, error) {
	return func(c quorumClient) (func() error, error) {
		_, ch, err := openPatient(c.socket)
		if err != nil {
			return nil, err
		}
		return func() error {
			var m amqp091.Publishing
			if producer != "" {
				m.Headers = amqp091.Table{"x-producer": producer, "x-producer-sequence": int64(ch.GetNextPublishSeqNo())}
			}
			confirm, err := ch.PublishWithDeferredConfirm(exchange, key, true, false, m)
			if err == nil && !confirm.Wait() {
				return errors.New("a nack")
			}
			return err
		}, ch.Confirm(false)
	}
}

func overAMQP10(c quorumClient) (func() error, error) {
	ctx := context.Background()
	connection, err := amqp10.NewConn(ctx, c.socket, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	if err != nil {
		return nil, err
	}
	session, err := connection.NewSession(ctx, nil)
	if err != nil {
		return nil, err
	}
	sender, err := session.NewSender(ctx, "/queues/classic", nil)
	return func() error { return sender.Send(ctx, amqp10.NewMessage([]byte("m")), nil) }, err
}

func overMQTT(c quorumClient) (func() error, error) {
	input := bufio.NewReader(c.socket)
	ask := func(request, want string) error {
		_, _ = c.socket.Write(mqtttest.Parse(request).Encode(5)) // A failed write shows in the answer.
		answer, err := mqtttest.Read(input, 5)
		if err == nil && (answer.Kind() != want || answer.Number("reason") != 0) {
			return errors.New(answer.String())
		}
		return err
	}
	publish := func() error { return ask("PUBLISH id=1 qos=1 topic=to/classic", "PUBACK") }
	return publish, ask("CONNECT clean=1 client=quorum user=guest password=guest", "CONNACK")
}

func overSTOMP(c quorumClient) (func() error, error) {
	input := bufio.NewReader(c.socket)
	ask := func(request, want string) error {
		_, _ = io.WriteString(c.socket, request+"\n\n\x00") // A failed write shows in the answer.
		answer, err := input.ReadString(0)
		if err == nil && !strings.HasPrefix(strings.TrimSpace(answer), want) {
			return errors.New(answer)
		}
		return err
	}
	publish := func() error { return ask("SEND\ndestination:/amq/queue/classic\nreceipt:r", "RECEIPT") }
	return publish, ask("CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest", "CONNECTED")
}

func overStream(producer string) func(quorumClient) (func() error, error) {
	return func(c quorumClient) (func() error, error) {
		client := (&streamtest.Client{T: c.t, Socket: c.socket}).Login("PLAIN", streamtest.Plain("guest", "guest"), 0)
		client.Call(proto.OK, proto.Open, "/")
		client.Call(proto.OK, proto.DeclarePublisher, uint8(1), producer, "events")
		id := uint64(0)
		return func() error {
			id++
			client.Publish(1, id, "m")
			return nil
		}, nil
	}
}

func overHTTP(c quorumClient) (func() error, error) {
	m := stage.Object{"properties": stage.Object{}, "routing_key": "classic", "payload": "m", "payload_encoding": "string"}
	return func() error {
		return c.APIAt(c.at.Broker, http.MethodPost, "exchanges/%2F/amq.default/publish", m, nil)
	}, c.socket.Close()
}

// quorumScene has a publisher for each way, at the leader of the only group.
type quorumScene struct {
	*run
	leader  *host
	mirrors []*host
	ways    []quorumWay
	publish []func() error
}

func playQuorums(t *testing.T, replicas int, ways []quorumWay, scene func(*quorumScene) error) {
	p := plan{founders: replicas, groups: 1, publishTimeout: 8 * time.Second, syncTime: time.Millisecond}
	p.configure = func(c *broker.Config) { c.Copies = replicas }
	playScene(t, 1, p, func(r *run) {
		s := &quorumScene{run: r, ways: ways}
		r.playPhases(r.prepare, func() error { return s.connect(t) }, func() error { return scene(s) })
	})
}

func (s *quorumScene) connect(t *testing.T) error {
	s.World.EndStalls()
	s.wait(3 * time.Second) // The preferred leader takes over.
	var queue struct{ Node string }
	if err := s.API(http.MethodGet, "queues/%2F/classic", nil, &queue); err != nil {
		return err
	}
	s.leader = s.hostNamed(queue.Node)
	s.mirrors = slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return h == s.leader })
	for _, way := range s.ways {
		socket, err := s.DialAt(s.leader.Broker, way.port)
		if err != nil {
			return err
		}
		publish, err := way.open(quorumClient{s.run, t, s.leader, socket.Conn})
		if err != nil {
			return fmt.Errorf("%s: %w", way.name, err)
		}
		s.publish = append(s.publish, publish)
	}
	return nil
}

func (s *quorumScene) selectQuorum(quorum any) error {
	policy := stage.Object{"pattern": "^(classic|events)$", "definition": stage.Object{"ack-quorum": quorum}}
	return s.APIAt(s.leader.Broker, http.MethodPut, "policies/%2F/quorum", policy, nil)
}

// publishAll publishes in all ways at once, and calls "meanwhile". It returns the results, and which of them had come when
// that function called its argument.
func (s *quorumScene) publishAll(meanwhile func(look func())) (results []error, early []bool) {
	results, early = make([]error, len(s.ways)), make([]bool, len(s.ways))
	ended := make(chan int, len(s.ways))
	var publishing sync.WaitGroup
	for i, publish := range s.publish {
		publishing.Go(func() {
			results[i] = publish()
			ended <- i
		})
	}
	meanwhile(func() {
		for len(ended) > 0 {
			early[<-ended] = true
		}
	})
	publishing.Wait()
	return results, early
}

// mirrorHalt is far longer than a confirm takes, and too short for an election.
const mirrorHalt = 200 * time.Millisecond

// halt stops the first n mirrors, or only their disks.
func (s *quorumScene) halt(n int, onlyDisks bool) (resume func()) {
	for _, h := range s.mirrors[:n] {
		_, l := h.now()
		if onlyDisks {
			h.slowness.Store(int64(mirrorHalt + 50*time.Millisecond))
		} else {
			l.process.Pause()
		}
	}
	return func() {
		for _, h := range s.mirrors[:n] {
			_, l := h.now()
			h.slowness.Store(0)
			l.process.Resume()
		}
	}
}

// checkRow checks that the confirms come while n mirrors are halted if, and only if, enough disks are left.
func (s *quorumScene) checkRow(disks, n int, onlyDisks bool) error {
	for range 2 { // The first publishes make the broker ask for its admission, and wake an idle group.
		if results, _ := s.publishAll(func(func()) { s.wait(mirrorHalt) }); errors.Join(results...) != nil {
			return errors.Join(results...)
		}
	}
	resume := s.halt(n, onlyDisks)
	results, early := s.publishAll(func(look func()) {
		s.wait(mirrorHalt)
		look()
		resume()
	})
	left := len(s.hosts) - n
	hasMajority := 2*left > len(s.hosts)
	for i, way := range s.ways {
		waitsForMajority := way.needsMajority || (way.throughExchange && !onlyDisks)
		if want := left >= disks && (hasMajority || !waitsForMajority); early[i] != want {
			results = append(results, fmt.Errorf("%s: with %d mirrors halted (only their disks: %t), confirmed is %t, want %t",
				way.name, n, onlyDisks, early[i], want))
		}
	}
	return errors.Join(results...)
}

// The rows follow the table in docs/operating/clusters.md. A policy changes the quorum while the clients stay.
func TestEachWayToPublishWaitsForItsAckQuorumAndNoMore(t *testing.T) {
	type row struct {
		quorum any
		disks  int
	}
	for replicas, rows := range map[int][]row{3: {{"leader", 1}, {"all", 3}, {"majority", 2}}, 5: {{2, 2}, {"4", 4}}} {
		playQuorums(t, replicas, quorumWays, func(s *quorumScene) error {
			for _, row := range rows {
				err := s.selectQuorum(row.quorum)
				spare := replicas - row.disks
				for _, n := range []int{spare, min(spare+1, replicas-1)} {
					err = errors.Join(err, s.checkRow(row.disks, n, true), s.checkRow(row.disks, n, false))
				}
				if err != nil {
					return fmt.Errorf("the quorum %v of %d: %w", row.quorum, replicas, err)
				}
			}
			return nil
		})
	}
}

func TestAPublishThatFailsForItsQuorumNamesTheMissingBroker(t *testing.T) {
	ways := slices.DeleteFunc(slices.Clone(quorumWays), func(w quorumWay) bool { return !w.hasTexts })
	playQuorums(t, 3, ways, func(s *quorumScene) error {
		if err := s.selectQuorum(4); err == nil || !strings.Contains(err.Error(), "above the cluster's limit of 3") {
			return fmt.Errorf("a policy with the quorum 4 got %v, want a refusal", err)
		}
		if err := s.selectQuorum("all"); err != nil {
			return err
		}
		defer s.halt(1, false)()
		results, _ := s.publishAll(func(func()) {})
		var queue struct {
			Shortage string `json:"ack_quorum_shortage"`
		}
		err := s.APIAt(s.leader.Broker, http.MethodGet, "queues/%2F/classic", nil, &queue)
		texts := map[string]string{"the queue's view": queue.Shortage}
		for i, way := range s.ways {
			texts[way.name] = fmt.Sprint(results[i])
		}
		for name, text := range texts {
			if want := "the ack quorum all waits for " + s.mirrors[0].Name; !strings.Contains(text, want) {
				err = errors.Join(err, fmt.Errorf("%s says %q, want %q", name, text, want))
			}
		}
		return err
	})
}
