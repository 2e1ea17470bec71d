package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// relay keeps a few messages circling among queues, each in another group than the next. So some are always between
// two groups: in a transaction, or as a dead letter.
type relay struct {
	*run
	ledger relayLedger
	looks  int      // how often the queues were searched
	late   []string // the messages that only a second look has found
}

const relayMessages, workersPerLeg = 32, 6

// leg is a queue of the relay, and the way in which its messages reach the next one.
type leg struct {
	queue     string
	arguments stage.Object
	worker    func(y *relay, socket *stage.Socket, from, to string) error // nil if the messages pass by themselves
}

func diesInto(queue string) stage.Object {
	return stage.Object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
}

func relayLegs() []leg {
	expiring := diesInto("taken")
	expiring["x-message-ttl"] = 50
	return []leg{
		{"rejected", diesInto("expiring"), (*relay).reject},
		{"expiring", expiring, nil},
		{"taken", stage.Object{}, (*relay).transact},
		{"weak", stage.Object{"x-ack-quorum": "leader"}, (*relay).transact},
		{"subscribed", stage.Object{"x-ack-quorum": "leader"}, (*relay).transactInSTOMP},
	}
}

func newRelay(r *run) *relay { return &relay{run: r, ledger: relayLedger{now: r.World.Now}} }

// Regression: a commit sent its acks and its publishes to their groups at once, and a failure kept only the acks.
func TestNoPowerFailureSplitsATransaction(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		p := plan{founders: 3, groups: 3, publishTimeout: 30 * time.Second, syncTime: 8 * time.Millisecond, distance: 10 * time.Millisecond}
		playScene(t, seed, p, func(r *run) {
			y := newRelay(r)
			phases := []func() error{r.prepare, y.declare, y.fill}
			for group := range p.groups {
				phases = append(phases, y.workDuring(func() error { return r.cutPowerBehind(1 + group) }), r.awaitHealth, y.judge)
			}
			r.playPhases(phases...)
		})
	})
}

// cutPowerBehind lets one group fall behind the others, and then cuts the power of all brokers.
func (r *run) cutPowerBehind(group int) error {
	status, err := r.status(r.hosts[0])
	if err != nil {
		return err
	}
	b := r.blowAt(cmp.Or(r.hostNamed(status.Groups[group].Leader), r.hosts[0]))
	b.length = time.Second
	power := r.blowAt(b.victim)
	r.faulting.Go(b.pause)
	r.Rest(50*time.Millisecond, 250*time.Millisecond)
	power.cutAllPower()
	r.faulting.Wait()
	return nil
}

func TestAPromotedStandbySplitsNoTransaction(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playScene(t, seed, sitesPlan(1), func(r *run) {
			y, d := newRelay(r), &disaster{sites: newSites(r, 1, 40*time.Millisecond)}
			promote := func() error {
				d.standby[0].standsBy.Store(false)
				return d.promote()
			}
			r.playPhases(r.prepare, y.declare, y.fill, d.startStandbys, d.slowOneLink, y.workDuring(d.loseSite), promote, y.judge)
		})
	})
}

// slowOneLink separates the two active brokers that don't name the cuts. So a cut can overtake a transaction's part.
func (s *sites) slowOneLink() error {
	status, err := s.status(s.active[0])
	if err != nil {
		return err
	}
	ends := slices.DeleteFunc(slices.Clone(s.active), func(h *host) bool { return h.Name == status.Groups[0].Leader })
	s.World.SetDistance(ends[0].Host, ends[1].Host, 120*time.Millisecond)
	s.World.SetDistance(ends[1].Host, ends[0].Host, 120*time.Millisecond)
	return nil
}

// The brokers starve until the messages are found. The log names those that a single look has missed. Only the
// suite plays this scene.
func TestAPlannedSwitchOfStarvedBrokersLosesNothing(t *testing.T) {
	eachSiteSeed(t, 0, func(t *testing.T, seed uint64) {
		standbys := 3 - 2*int(seed%3/2)
		p := sitesPlan(standbys)
		p.syncTime, p.distance = 20*time.Millisecond, 10*time.Millisecond
		var y *relay
		playScene(t, seed, p, func(r *run) {
			y = newRelay(r)
			s := newSites(r, standbys, 10*time.Millisecond)
			starved := r.starveDuring(y.workDuring(s.switchSites), y.judge)
			r.playPhases(r.prepare, y.declare, y.fill, s.startStandbys, starved, r.setClocks, s.awaitStandbys, r.awaitHealth, starved)
		})
		t.Logf("%d steps and %d searches; the first looks have missed %d messages: %q", y.ledger.countSteps(), y.looks, len(y.late), y.late)
	})
}

func TestNoTransactionIsSplitWhileItsQueuesMove(t *testing.T) {
	testsupport.Long(t)
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		p := plan{founders: 3, groups: 3, publishTimeout: stage.ShortTimeout, syncTime: 8 * time.Millisecond, distance: 10 * time.Millisecond}
		playScene(t, seed, p, func(r *run) {
			y := newRelay(r)
			finish := func() error { return r.await("all moves to finish", r.checkMoves) }
			r.playPhases(r.prepare, y.declare, y.fill, y.workDuring(y.moveUnderFaults), r.awaitHealth, finish, y.judge)
		})
	})
}

func (y *relay) moveUnderFaults() error {
	for range 4 {
		request := stage.Object{"vhost": "/", "queue": stage.Pick(y.Actor, relayLegs()).queue, "group": 1 + y.IntN(y.plan.groups)}
		y.faulting.Go(func() { y.ask("move", request) })
		y.Rest(0, 400*time.Millisecond)
		b := y.blowAt(y.anyHost())
		b.length = y.Between(0, 3*time.Second)
		stage.Pick(y.Actor, []func(){b.kill, b.cutPower, b.cutAllPower, b.isolate, b.pause})()
		if err := y.awaitHealth(); err != nil {
			return err
		}
		y.Rest(0, time.Second)
	}
	y.faulting.Wait()
	return nil
}

// starveDuring returns a phase that plays others, while brokers stand still and disks are slow.
func (r *run) starveDuring(phases ...func() error) func() error {
	return func() error {
		starving, end := context.WithCancel(r.Context())
		var faults sync.WaitGroup
		defer faults.Wait()
		defer end()
		for _, fault := range []func(*blow){(*blow).pause, (*blow).pause, (*blow).slowDisk} {
			faults.Go(func() {
				for starving.Err() == nil {
					b := r.blowAt(r.anyHost())
					b.length = r.Between(0, stage.Pick(r.Actor, []time.Duration{200 * time.Millisecond, time.Second, 3 * time.Second}))
					fault(b)
					r.Rest(0, 2*time.Second)
				}
			})
		}
		for _, phase := range phases {
			if err := phase(); err != nil {
				return err
			}
		}
		return nil
	}
}

// setClocks corrects the wall clocks, which have stood during the pauses. A standby's lag would include their difference.
func (r *run) setClocks() error {
	began := time.Now().Add(-r.World.Now())
	for _, h := range r.hosts {
		_, l := h.now()
		l.process.Post(func() { h.wallClock.Store(int64(time.Until(began.Add(r.World.Now())))) })
	}
	return nil
}

func (y *relay) declare() (err error) {
	for i, l := range relayLegs() {
		err = errors.Join(err, y.declareIn(1+i%y.plan.groups, l.queue, l.arguments))
	}
	return err
}

// declareIn declares a queue, and moves it to the given group.
func (r *run) declareIn(group int, queue string, arguments stage.Object) error {
	if err := r.Declare(queue, arguments); err != nil {
		return err
	}
	return r.await("a queue to reach its group", func() error {
		var found struct{ Group int }
		if err := r.APIAt(r.Brokers[0], http.MethodGet, "queues/%2F/"+queue, nil, &found); err != nil {
			return err
		}
		if found.Group == group {
			return r.checkMoves()
		}
		err := r.Prepare(http.MethodPost, "cluster/move", stage.Object{"vhost": "/", "queue": queue, "group": group})
		return errors.Join(err, fmt.Errorf("%s is in group %d, want %d", queue, found.Group, group))
	})
}

// withSocket closes the socket when the context ends, or the function returns.
func (r *run) withSocket(ctx context.Context, at *host, port int, use func(*stage.Socket) error) error {
	socket, err := r.DialAt(at.Broker, port)
	if err != nil {
		return err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, socket.Conn.Abort)()
	return use(socket)
}

func (y *relay) fill() error {
	return y.withSocket(y.Context(), y.hosts[0], stage.AMQP, func(socket *stage.Socket) error {
		channel, err := openChannel(socket)
		if err != nil {
			return err
		}
		err = channel.Tx()
		for number := range relayMessages {
			y.ledger.step(number, "it is published")
			err = errors.Join(err, channel.Publish("", "taken", false, false, amqp091.Publishing{Body: []byte(strconv.Itoa(number))}))
		}
		return errors.Join(err, channel.TxCommit())
	})
}

// workDuring returns a phase in which workers pass the messages on. The trouble begins once the messages circle, and
// the workers vanish when it ends.
func (y *relay) workDuring(trouble func() error) func() error {
	return func() error {
		working, end := context.WithCancel(y.Context())
		var workers sync.WaitGroup
		defer workers.Wait()
		defer end()
		legs, brokers := relayLegs(), y.members()
		for i, l := range legs {
			for n := 0; n < workersPerLeg && l.worker != nil; n++ {
				workers.Go(func() { y.work(working, brokers[n%len(brokers)], l, legs[(i+1)%len(legs)].queue) })
			}
		}
		enough := y.ledger.countSteps() + 3*relayMessages
		err := y.await("the messages to circle", func() error {
			if y.ledger.countSteps() < enough {
				return errors.New("they stand")
			}
			return nil
		})
		if err != nil {
			return err
		}
		y.Rest(0, 500*time.Millisecond)
		return trouble()
	}
}

// work begins at the given broker, and reconnects to any until the context ends.
func (y *relay) work(ctx context.Context, at *host, l leg, to string) {
	port := stage.AMQP
	if l.queue == "subscribed" {
		port = stage.STOMP
	}
	for ctx.Err() == nil {
		_ = y.withSocket(ctx, at, port, func(socket *stage.Socket) error { return l.worker(y, socket, l.queue, to) }) // The ledger judges.
		y.Rest(0, 200*time.Millisecond)
		at = y.anyHost()
	}
}

// judge takes all messages, and acks none. One look at each queue is not enough: a queue hands out neither a dead
// message that waits for its target, nor one that a vanished consumer still holds. So it looks until none is missing.
func (y *relay) judge() error {
	var verdict error
	err := y.await("a connection that lasts", func() error {
		return y.withSocket(y.Context(), y.servingHost(), stage.AMQP, func(socket *stage.Socket) error {
			copies, err := y.search(socket)
			verdict = y.ledger.judge(&copies)
			return err
		})
	})
	if err != nil {
		return err
	}
	return verdict
}

// search counts the copies of each message.
func (y *relay) search(socket *stage.Socket) (copies [relayMessages]int, err error) {
	channel, err := openChannel(socket)
	if err != nil {
		return copies, err
	}
	var late []string
	began := y.World.Now()
	for look := 0; slices.Contains(copies[:], 0) && y.World.Now() < began+patience; look++ {
		for _, l := range relayLegs() {
			err := takeAll(channel, l.queue, func(m amqp091.Delivery) {
				number := y.receive(string(m.Body), m.Redelivered)
				if copies[number]++; copies[number] == 1 && look > 0 {
					after := (y.World.Now() - began).Round(time.Millisecond)
					late = append(late, fmt.Sprintf("%d came in %s after %v; %s", number, l.queue, after, y.ledger.lastStep(number)))
				}
			})
			if err != nil {
				return copies, err
			}
		}
		y.wait(500 * time.Millisecond)
	}
	y.looks, y.late = y.looks+1, append(y.late, late...)
	return copies, nil
}

func takeAll(channel *amqp091.Channel, queue string, take func(amqp091.Delivery)) error {
	for {
		m, found, err := channel.Get(queue, false)
		if !found {
			return err
		}
		take(m)
	}
}
