package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// playApart plays a scene with three brokers and the durable queue "jobs". The scene gets a broker that
// doesn't lead that queue, and the queue's leader.
func playApart(t *testing.T, configure func(*broker.Config), scene func(r *run, victim, leader *host) error) {
	p := plan{founders: 3, groups: 1, publishTimeout: 30 * time.Second, syncTime: time.Millisecond}
	p.configure = func(c *broker.Config) {
		c.Heartbeat = time.Minute
		configure(c)
	}
	playScene(t, 1, p, func(r *run) {
		r.playPhases(r.prepare, func() error {
			var q struct{ Node string }
			err := r.Declare("jobs", nil)
			r.wait(30 * time.Second) // The leaders reach their preferred brokers.
			if err = cmp.Or(err, r.APIAt(r.hosts[0].Broker, http.MethodGet, "queues/%2F/jobs", nil, &q)); err != nil {
				return err
			}
			leader, victim := r.hostNamed(q.Node), r.hosts[2]
			if leader == victim {
				victim = r.hosts[0]
			}
			return scene(r, victim, leader)
		})
	})
}

func asUsual(*broker.Config)        {}
func keepsClients(c *broker.Config) { c.PauseMinority = new(false) }

// outlasting returns the settings with which a connection outlasts its broker's absence. For a pause, it needs none.
func outlasting(absence string) func(*broker.Config) {
	if absence == "partitioned" {
		return keepsClients
	}
	return asUsual
}

// partitioned cuts a broker off from the others, but not from its clients.
func (r *run) partitioned(victim *host) (heal func()) {
	r.Fault("%s is partitioned", victim.Name)
	eachRoute := func(change func(*world.World, string, string)) {
		for _, h := range r.hosts {
			if h != victim {
				change(r.World, victim.Host, h.Host)
			}
		}
	}
	eachRoute((*world.World).Cut)
	return func() { eachRoute((*world.World).Heal) }
}

// freeze pauses a broker's process.
func (r *run) freeze(victim *host) (thaw func()) {
	r.Fault("%s is paused", victim.Name)
	_, l := victim.now()
	l.process.Pause()
	return l.process.Resume
}

var absences = map[string]func(*run, *host) func(){"paused": (*run).freeze, "partitioned": (*run).partitioned}

// keepAway makes a broker absent for 8 s, and gives it time to return.
func (r *run) keepAway(victim *host, absence func(*run, *host) func()) {
	end := absence(r, victim)
	r.wait(8 * time.Second)
	end()
	r.wait(5 * time.Second)
}

func jobsConsumer() idleClient {
	return idleClient{"a durable queue's consumer", stage.AMQP, idleAMQP(consumeFrom("jobs")), closedAsForced}
}

func clientsOfAllProtocols() []idleClient {
	return append(inMemoryClients(), jobsConsumer(), idleClient{"a client of the stream protocol", stage.Stream, idleStream, "ended after 0 bytes"})
}

// Regression: these clients got a cancel or nothing, stayed connected, and never got another message.
func TestAConnectionEndsWithItsLostQueue(t *testing.T) {
	for name, absence := range absences {
		t.Run(name, func(t *testing.T) {
			playApart(t, outlasting(name), func(r *run, victim, other *host) error {
				losers, err := r.listenAt(victim, inMemoryClients()...)
				worker, workerError := r.listenAt(victim, jobsConsumer())
				elsewhere, elsewhereError := r.listenAt(other, inMemoryClients()...)
				if err = errors.Join(err, workerError, elsewhereError); err != nil {
					return err
				}
				r.keepAway(victim, absence)
				return errors.Join(checkSentAway(losers), checkUndisturbed(worker), checkUndisturbed(elsewhere))
			})
		})
	}
}

func TestOtherEndsOfAQueueLeaveItsConnectionOpen(t *testing.T) {
	playApart(t, asUsual, func(r *run, h, other *host) error {
		connection, ch, err := r.openAt(h)
		if err != nil {
			return err
		}
		cancelled := ch.NotifyCancel(make(chan string, 3))
		declare := func(name string, autoDelete, exclusive bool, arguments amqp091.Table) error {
			_, err := ch.QueueDeclare(name, false, autoDelete, exclusive, false, arguments)
			return err
		}
		consume := func(name string) error {
			_, err := ch.Consume(name, name, true, false, false, false, nil)
			return err
		}
		err = errors.Join(
			declare("expires", false, true, amqp091.Table{"x-expires": int32(100)}),
			declare("unused", true, true, nil), consume("unused"), ch.Cancel("unused", false),
			declare("own", false, true, nil), consume("own"),
			declare("shared", true, false, nil), consume("shared"), consume("jobs"),
			r.APIAt(other.Broker, http.MethodDelete, "queues/%2F/shared", nil, nil),
			r.APIAt(other.Broker, http.MethodDelete, "queues/%2F/jobs", nil, nil))
		_, deleteError := ch.QueueDelete("own", false, false, false)
		r.wait(5 * time.Second)
		if err = errors.Join(err, deleteError); err == nil && (connection.IsClosed() || len(cancelled) != 3) {
			err = fmt.Errorf("the connection is closed: %v, after %d cancels; want it open after 3", connection.IsClosed(), len(cancelled))
		}
		return err
	})
}

func (r *run) openAt(h *host) (*amqp091.Connection, *amqp091.Channel, error) {
	socket, err := r.DialAt(h.Broker, stage.AMQP)
	if err != nil {
		return nil, nil, err
	}
	return openPatient(socket.Conn)
}

func TestALongerGraceKeepsAQueueAndItsMessages(t *testing.T) {
	for name, absence := range absences {
		t.Run(name, func(t *testing.T) {
			longer := func(c *broker.Config) {
				outlasting(name)(c)
				c.MemoryQueueGrace = 20 * time.Second
			}
			playApart(t, longer, func(r *run, victim, other *host) error { return r.publishDuring(absence, victim, other) })
		})
	}
}

func (r *run) publishDuring(absence func(*run, *host) func(), victim, other *host) error {
	_, subscriber, err := r.openAt(victim)
	_, publisher, publisherError := r.openAt(other)
	if err = errors.Join(err, publisherError); err != nil {
		return err
	}
	_, err = subscriber.QueueDeclare("own", false, false, true, false, nil)
	err = errors.Join(err, subscriber.QueueBind("own", "", "amq.fanout", false, nil))
	end := absence(r, victim)
	const messages = 40
	for range messages {
		err = errors.Join(err, publisher.Publish("amq.fanout", "", false, false, amqp091.Publishing{}))
		r.wait(150 * time.Millisecond)
	}
	end()
	r.wait(30 * time.Second)
	q, countError := subscriber.QueueDeclarePassive("own", false, false, true, false, nil)
	if err = errors.Join(err, countError); err == nil && q.Messages != messages {
		err = fmt.Errorf("the exclusive queue has %d messages, want %d", q.Messages, messages)
	}
	return err
}

func TestTheUnackedGraceDecidesWhenAMessageGoesToOthers(t *testing.T) {
	for name, absence := range absences {
		for grace, isRequeued := range map[time.Duration]bool{0: true, 3 * time.Second: true, 20 * time.Second: false} {
			t.Run(fmt.Sprint(name, "/", grace), func(t *testing.T) {
				configure := func(c *broker.Config) {
					outlasting(name)(c)
					c.UnackedGrace = grace
				}
				playApart(t, configure, func(r *run, victim, leader *host) error {
					return r.holdDuring(absence, victim, leader, isRequeued)
				})
			})
		}
	}
}

func (r *run) holdDuring(absence func(*run, *host) func(), victim, leader *host, wantRequeued bool) error {
	_, holder, err := r.openAt(victim)
	_, other, otherError := r.openAt(leader)
	if err = errors.Join(err, otherError); err != nil {
		return err
	}
	publish := func() error { return other.Publish("", "jobs", false, false, amqp091.Publishing{}) }
	deliveries, err := holder.Consume("jobs", "", false, false, false, false, nil)
	if err = errors.Join(err, holder.Qos(1, 0, true), publish()); err != nil {
		return err
	}
	held := <-deliveries
	end := absence(r, victim)
	r.wait(6 * time.Second)
	_, isRequeued, err := other.Get("jobs", true)
	end()
	if err == nil && isRequeued != wantRequeued {
		err = fmt.Errorf("after 6 s the message is requeued: %v, want %v", isRequeued, wantRequeued)
	}
	r.wait(30 * time.Second)
	if err = errors.Join(err, held.Ack(false), publish()); err != nil {
		return err
	}
	if next := <-deliveries; next.Acknowledger == nil || next.Redelivered {
		return fmt.Errorf("after its broker's return, the consumer has got %+v, want the next message", next)
	}
	return nil
}

var clientPorts = []int{stage.AMQP, stage.STOMP, stage.WebSTOMP, stage.MQTT, stage.WebMQTT, stage.Stream}

// checkPorts demands that all ports for messages are open, or that all are closed.
func (r *run) checkPorts(h *host, wantOpen bool) (errs error) {
	for _, port := range clientPorts {
		socket, err := r.World.Outside().Dial(r.Context(), h.Address(port))
		if err == nil {
			socket.Close()
		}
		if (err == nil) != wantOpen {
			errs = errors.Join(errs, fmt.Errorf("port %d of %s is open: %v, want %v", port, h.Name, err == nil, wantOpen))
		}
	}
	return errs
}

// checkPaused demands that the HTTP API answers, and says whether the broker keeps its clients away.
func (r *run) checkPaused(h *host, want bool) error {
	status, err := r.status(h)
	if err != nil {
		return err
	}
	health := fmt.Sprint(r.APIAt(h.Broker, http.MethodGet, "health/checks/is-in-service", nil, nil))
	if status.Paused != want || strings.Contains(health, "refuses clients") != want {
		return fmt.Errorf("%s is paused: %v, and its health check says %s; want paused: %v", h.Name, status.Paused, health, want)
	}
	return nil
}

// Regression: a partitioned broker kept its consumers in silence, and accepted new clients.
func TestAPartitionedBrokerSendsItsClientsAway(t *testing.T) {
	playApart(t, asUsual, func(r *run, victim, other *host) error {
		for _, h := range []*host{victim, other, victim} {
			if err := r.sendAwayAndReturn(h); err != nil {
				return err
			}
		}
		return nil
	})
}

func (r *run) sendAwayAndReturn(h *host) error {
	clients, err := r.listenAt(h, clientsOfAllProtocols()...)
	if err != nil {
		return err
	}
	heal := r.partitioned(h)
	r.wait(6 * time.Second) // A busy broker needs 2 s more to miss the others, and the manual promises 8 s.
	err = errors.Join(checkSentAway(clients), r.checkPorts(h, false), r.checkPaused(h, true))
	for _, other := range r.hosts {
		if other != h {
			err = errors.Join(err, r.checkPorts(other, true), r.checkPaused(other, false))
		}
	}
	heal()
	r.wait(5 * time.Second)
	return errors.Join(err, r.checkPorts(h, true), r.checkPaused(h, false))
}

func TestAStreamReaderGetsNoCancelBeforeItIsSentAway(t *testing.T) {
	playApart(t, asUsual, func(r *run, victim, _ *host) error {
		if err := r.Declare("log", stage.Object{"x-queue-type": "stream"}); err != nil {
			return err
		}
		read := func(ch *amqp091.Channel) error {
			err := errors.Join(consumeNew(true)(ch), ch.Qos(1, 0, false))
			_, consumeError := ch.Consume("log", "", false, false, false, false, nil)
			return errors.Join(err, consumeError)
		}
		clients, err := r.listenAt(victim, idleClient{"a reader with an exclusive queue", stage.AMQP, idleAMQP(read), closedAsForced})
		r.partitioned(victim)
		r.wait(8 * time.Second)
		return errors.Join(err, checkSentAway(clients))
	})
}

func TestAFlagMakesAPartitionedBrokerKeepItsClients(t *testing.T) {
	playApart(t, keepsClients, func(r *run, victim, _ *host) error {
		clients, err := r.listenAt(victim, jobsConsumer())
		r.partitioned(victim)
		r.wait(30 * time.Second)
		return errors.Join(err, checkUndisturbed(clients), r.checkPorts(victim, true), r.checkPaused(victim, false))
	})
}

// The other broker can't have a majority either, so the clients have no better place.
func TestTheLastBrokerOfTwoKeepsItsClients(t *testing.T) {
	p := plan{founders: 2, groups: 1, publishTimeout: 30 * time.Second, syncTime: time.Millisecond}
	playScene(t, 1, p, func(r *run) {
		r.playPhases(do((*host).switchOn, r.hosts...), r.awaitHealth, func() error {
			clients, err := r.listenAt(r.hosts[0], inMemoryClients()...)
			r.hosts[1].stayDown(10 * time.Second)
			r.hosts[1].kill()
			r.wait(20 * time.Second)
			return errors.Join(err, checkUndisturbed(clients))
		})
	})
}

func TestElectionsAndShortOutagesSendNoClientAway(t *testing.T) {
	playApart(t, asUsual, func(r *run, h, _ *host) error {
		clients, err := r.listenAt(h, clientsOfAllProtocols()...)
		for _, other := range r.hosts {
			if other != h {
				r.keepAway(other, (*run).freeze)
				other.stayDown(10 * time.Second)
				other.kill()
				r.wait(20 * time.Second)
			}
		}
		heal := r.partitioned(h)
		r.wait(1500 * time.Millisecond)
		heal()
		r.wait(10 * time.Second)
		worker, workerError := r.listenAt(h, jobsConsumer())
		err = errors.Join(err, workerError, checkUndisturbed(clients))
		r.keepAway(h, (*run).freeze)
		return errors.Join(err, checkUndisturbed(worker))
	})
}

func TestAPauseAndADrainDoNotUndoEachOther(t *testing.T) {
	playApart(t, asUsual, func(r *run, h, _ *host) error {
		set := func(state apitypes.Clients) error {
			return r.APIAt(h.Broker, http.MethodPut, "broker/settings", apitypes.Settings{Clients: state}, nil)
		}
		heal := r.partitioned(h)
		r.wait(8 * time.Second)
		err := errors.Join(set(apitypes.ClientsServed), r.checkPorts(h, false), set(apitypes.ClientsStopped))
		heal()
		r.wait(5 * time.Second)
		return errors.Join(err, r.checkPorts(h, false), set(apitypes.ClientsServed), r.checkPorts(h, true), r.checkPaused(h, false))
	})
}
