package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// disaster loses the active site under load, and promotes a standby.
//
// The messages of "ping", "pong" and "pang" circle among three groups as dead letters, so some are always between
// two groups. Those of "first", "second" and "third" circle through workers, which publish each on one connection,
// await the confirm, and ack it on another. Those of "work" are acked after a while, and those of "moving" and the
// stream "history" stay.
type disaster struct {
	*sites
	ledger   siteLedger
	isOver   atomic.Bool
	takeover apitypes.Takeover
	// storesAcks is true if no fault has kept the active site from storing an ack within a second.
	storesAcks bool
	// lacksNothing lists the queues of which the serving site must have every confirmed message.
	lacksNothing []string
}

var (
	circle = []string{"ping", "pong", "pang"}
	chain  = []string{"first", "second", "third"}
	// disasterQueues lists all queues.
	disasterQueues = slices.Concat([]string{"work", "moving", "history"}, circle, chain)
)

func playDisaster(t *testing.T, seed uint64, standbys int, scene func(*disaster) []func() error) {
	playDisasterOf(t, seed, sitesPlan(standbys+1), standbys, scene)
}

func playDisasterOf(t *testing.T, seed uint64, p plan, standbys int, scene func(*disaster) []func() error) {
	playScene(t, seed, p, func(r *run) {
		d := &disaster{sites: newSites(r, standbys, 40*time.Millisecond)}
		r.playPhases(append([]func() error{r.prepare, d.declare, d.startClients, d.startStandbys}, scene(d)...)...)
	})
}

func TestAPromotedStandbyHasAllUpToItsTime(t *testing.T) {
	for name, trouble := range map[string]func(*disaster) error{
		"load": (*disaster).justWork, "move": (*disaster).moveQueue, "join": (*disaster).joinAndGrow,
		"election": (*disaster).loseLeader, "power": (*disaster).losePower, "catch-up": (*disaster).catchUpInPart,
		"slow-line": (*disaster).catchUpSlowly, "drain": (*disaster).drainUnseen,
	} {
		t.Run(name, func(t *testing.T) {
			eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
				playDisaster(t, seed, 1, func(d *disaster) []func() error {
					return []func() error{func() error { return trouble(d) }, d.loseSite, d.promote, d.judge}
				})
			})
		})
	}
}

func TestThreeStandbysBecomeAClusterAndStopTheOldSite(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playDisaster(t, seed, 3, func(d *disaster) []func() error {
			return []func() error{d.checkRefusal, d.cutOffSite, d.checkUnasked, d.promote, d.awaitReplicas, d.meetOldSite, d.losePromoted, d.judge}
		})
	})
}

func TestAPromotedStandbyStopsABrokerOfWhichItHasNeverHeard(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playDisaster(t, seed, 1, func(d *disaster) []func() error {
			return []func() error{d.joinUnseen, d.promote, d.meetOldSite, d.judge}
		})
	})
}

func TestTwoStandbysAreNotPromotedAtOnce(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playDisaster(t, seed, 2, func(d *disaster) []func() error {
			return []func() error{d.loseSite, d.promoteRivals, d.promote, d.judge}
		})
	})
}

func TestAStandbysMessageKeepsItsFlagInOtherQueues(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playDisaster(t, seed, 1, func(d *disaster) []func() error {
			return []func() error{d.drainUnseen, d.loseSite, d.promote, d.passOn, d.judge}
		})
	})
}

func TestTheActiveSiteNeverWaitsForItsStandby(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playDisaster(t, seed, 1, func(d *disaster) []func() error {
			return []func() error{d.troubleStandby, d.loseSite, d.promote, d.judge}
		})
	})
}

func (d *disaster) declare() (err error) {
	for i, name := range circle {
		err = errors.Join(err, d.Declare(name, stage.Object{
			"x-queue-leader-locator": "balanced", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": circle[(i+1)%len(circle)],
		}))
	}
	for _, name := range chain {
		err = errors.Join(err, d.Declare(name, stage.Object{"x-queue-leader-locator": "balanced"}))
	}
	return errors.Join(err, d.Declare("work", stage.Object{"x-ack-quorum": "all"}), d.Declare("moving", stage.Object{}),
		d.Declare("history", stage.Object{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 100 << 10}))
}

func (d *disaster) withChannel(h *host, use func(*amqp091.Channel) error) error {
	socket, err := d.DialAt(h.Broker, stage.AMQP)
	if err != nil {
		return err
	}
	defer socket.Close()
	channel, err := lateBind{older: "none"}.openPublisher(socket)
	if err != nil {
		return err
	}
	return use(channel)
}

// keep runs a client at the active site, again and again.
func (d *disaster) keep(client func(*amqp091.Channel) error) {
	founders := d.active
	d.background.Go(func() {
		for !d.isOver.Load() && d.Context().Err() == nil {
			_ = d.withChannel(stage.Pick(d.Actor, founders), client) // The ledger judges.
			d.wait(100 * time.Millisecond)
		}
	})
}

func (d *disaster) startClients() error {
	founders := d.active
	for _, name := range []string{"ping", "work", "moving", "history"} {
		d.keep(func(channel *amqp091.Channel) error { return d.publish(channel, name) })
	}
	for _, name := range append([]string{"work"}, circle...) {
		d.keep(func(channel *amqp091.Channel) error { return d.consume(channel, name) })
	}
	for i, name := range chain {
		d.keep(func(taking *amqp091.Channel) error {
			return d.withChannel(stage.Pick(d.Actor, founders), func(giving *amqp091.Channel) error {
				return d.handOn(taking, giving, name, chain[(i+1)%len(chain)])
			})
		})
	}
	err := d.fill(chain[0], 6)
	d.Rest(0, 2*time.Second)
	return err
}

// handOn acks each message of a queue once its copy in the next one is confirmed.
func (d *disaster) handOn(taking, giving *amqp091.Channel, from, to string) error {
	deliveries, err := taking.Consume(from, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for m := range deliveries {
		d.Rest(0, 80*time.Millisecond)
		confirm, err := giving.PublishWithDeferredConfirm("", to, false, false, amqp091.Publishing{MessageId: m.MessageId, Body: m.Body})
		if err != nil || !confirm.Wait() || d.isOver.Load() {
			return err
		}
		_ = m.Ack(false) // After an error, the deliveries end.
	}
	return nil
}

func (d *disaster) publish(channel *amqp091.Channel, queue string) (err error) {
	for err == nil && !d.isOver.Load() {
		err = d.publishOne(channel, queue)
		d.Rest(0, 120*time.Millisecond)
	}
	return err
}

func (d *disaster) publishOne(channel *amqp091.Channel, queue string) error {
	number := d.ledger.add(queue)
	message := amqp091.Publishing{MessageId: fmt.Sprint(number), Body: mixedBody(number)}
	confirm, err := channel.PublishWithDeferredConfirm("", queue, false, false, message)
	if err == nil && confirm.Wait() {
		d.ledger.confirm(number)
	}
	return err
}

func (d *disaster) consume(channel *amqp091.Channel, queue string) error {
	err := channel.Qos(5, 0, false)
	deliveries, consuming := channel.Consume(queue, "", false, false, false, false, nil)
	if err := errors.Join(err, consuming); err != nil {
		return err
	}
	for m := range deliveries {
		d.Rest(0, 80*time.Millisecond)
		if d.isOver.Load() { // The judge must find the messages at rest.
			return nil
		}
		if queue != "work" {
			_ = m.Reject(false) // After an error, the deliveries end.
			continue
		}
		d.Rest(0, 90*time.Millisecond)
		d.ledger.deliver(numberOf(m), true)
		_ = m.Ack(false)
	}
	return nil
}

func (d *disaster) justWork() error {
	d.storesAcks = true
	d.wait(2 * time.Second)
	return d.justWait()
}

func (d *disaster) justWait() error {
	d.Rest(0, 2*time.Second)
	return nil
}

func (d *disaster) order(action string, request stage.Object) error {
	return d.APIAt(d.active[0].Broker, http.MethodPost, "cluster/"+action, request, nil)
}

func (d *disaster) moveQueue() error {
	err := d.order("settings", stage.Object{"groups": 4})
	d.background.Go(func() { d.insist("move", stage.Object{"vhost": "/", "queue": "moving", "group": 4}, d.isOver.Load) })
	d.Rest(0, 3*time.Second)
	return err
}

func (d *disaster) joinAndGrow() error {
	joiner := d.hosts[len(d.hosts)-1]
	d.active = append(d.active, joiner)
	joiner.switchOn()
	d.Rest(0, 4*time.Second)
	return nil
}

// joinUnseen cuts the site off, and then adds a broker to it.
func (d *disaster) joinUnseen() error {
	joiner := d.hosts[len(d.hosts)-1]
	d.active = append(d.active, joiner)
	err := d.cutOffSite()
	joiner.switchOn()
	return errors.Join(err, d.await("the new broker", func() error { return d.readiness(joiner) }))
}

func (d *disaster) loseLeader() error {
	stage.Pick(d.Actor, d.active).losePower()
	return d.justWait()
}

// losePower cuts the standby's power at some step of its disk.
func (d *disaster) losePower() error {
	disk, _ := d.standby[0].now()
	disk.After(1+d.IntN(60), d.standby[0].losePower)
	return d.justWait()
}

// drainUnseen delivers messages after the cut, from a queue that had no consumer before.
func (d *disaster) drainUnseen() error {
	d.wait(6 * time.Second)
	d.eachLine(d.World.Cut)
	d.keep(func(channel *amqp091.Channel) error {
		deliveries, err := channel.Consume("moving", "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for m := range deliveries {
			d.ledger.deliver(numberOf(m), false)
		}
		return nil
	})
	d.wait(time.Second)
	return nil
}

// catchUpInPart lets some groups catch up, while the checkpoint of one leader never arrives. So no newer cut follows.
// The new checkpoints lack most messages of the old cut, so that the log could compact those.
func (d *disaster) catchUpInPart() error {
	err := errors.Join(d.fill("ping", 600), d.fill("pong", 600), d.fill("pang", 600))
	d.wait(3 * time.Second)
	err = errors.Join(err, d.awaitStandbys())
	d.eachLine(d.World.Cut)
	d.wait(12 * time.Second)
	for _, name := range circle {
		err = errors.Join(err, d.Prepare(http.MethodDelete, "queues/%2F/"+name+"/contents", nil))
	}
	if err != nil {
		return err
	}
	d.eachLine(d.World.Heal)
	unlucky := d.active[2] // Its transfers take the longest.
	d.background.Go(func() {
		for !d.isOver.Load() && d.Context().Err() == nil {
			d.bus.Break(unlucky.Host, d.standby[0].Host, backbone.Transfer)
			d.wait(100 * time.Millisecond)
		}
	})
	d.Rest(12*time.Second, 14*time.Second)
	if d.Chance(2) {
		return d.losePower()
	}
	return nil
}

// catchUpSlowly ends at any step of a catch-up that a cut line has interrupted.
func (d *disaster) catchUpSlowly() error {
	err := d.order("standby-limit", stage.Object{"rate": 128 << 10})
	for _, outage := range []time.Duration{10 * time.Second, 3 * time.Second} {
		d.eachLine(d.World.Cut)
		d.wait(outage)
		d.eachLine(d.World.Heal)
		d.Rest(time.Second, 5*time.Second)
	}
	return err
}

// troubleStandby demands quick confirms and changes of the topology during each trouble.
func (d *disaster) troubleStandby() error {
	const shortestRoundTrip = 40 * time.Millisecond // between the sites
	d.World.EndStalls()
	d.wait(time.Second) // The stalled messages arrive.
	h := d.standby[0]
	disk, _ := h.now()
	troubles := []struct {
		name        string
		begin, mend func()
	}{
		{"a cut line", func() { d.eachLine(d.World.Cut) }, func() { d.eachLine(d.World.Heal) }},
		{"a slow disk", func() { h.slowness.Store(int64(2 * time.Second)) }, func() { h.slowness.Store(0) }},
		{"a full disk", func() { disk.SetFree(diskFreeLimit / 2) }, func() { disk.SetFree(plenty) }},
		{"a lost disk", h.loseDisk, func() {}},
	}
	for i, trouble := range troubles {
		d.ledger.takeLongest()
		trouble.begin()
		began := time.Now()
		err := d.Declare(fmt.Sprint("new-", i), stage.Object{})
		took := time.Since(began)
		d.wait(4 * time.Second)
		trouble.mend()
		if err := errors.Join(err, d.awaitStandbys()); err != nil {
			return fmt.Errorf("with %s: %w", trouble.name, err)
		}
		if took = max(took, d.ledger.takeLongest()); took >= shortestRoundTrip {
			return fmt.Errorf("BROKEN PROMISE: a client has waited %v for a standby with %s", took, trouble.name)
		}
	}
	return nil
}

func (d *disaster) checkRefusal() error {
	d.wait(3 * time.Second)
	if d.askToPromote() == nil {
		return errors.New("BROKEN PROMISE: a standby was promoted although another broker may serve")
	}
	return nil
}

// checkUnasked demands a refusal while another standby is down, because that one may be promoted already.
func (d *disaster) checkUnasked() error {
	d.standby[1].stayDown(6 * time.Second)
	d.standby[1].kill()
	return d.checkRefusal()
}

// promoteRivals lets the questions of two standbys cross on their way, so each must refuse the other.
func (d *disaster) promoteRivals() error {
	a, b := d.standby[0], d.standby[1]
	d.World.SetDistance(a.Host, b.Host, 100*time.Millisecond)
	d.World.SetDistance(b.Host, a.Host, 100*time.Millisecond)
	for _, h := range d.standby {
		err := d.await("a dry run", func() error {
			return d.APIAt(h.Broker, http.MethodPost, "cluster/promote", apitypes.PromoteRequest{DryRun: true}, nil)
		})
		if err != nil {
			return err
		}
	}
	refusals := make([]error, len(d.standby))
	var operators sync.WaitGroup
	for i, h := range d.standby {
		operators.Go(func() { refusals[i] = d.APIAt(h.Broker, http.MethodPost, "cluster/promote", stage.Object{}, nil) })
	}
	operators.Wait()
	if slices.Contains(refusals, nil) {
		return fmt.Errorf("BROKEN PROMISE: a standby was promoted beside a rival: %v", refusals)
	}
	return nil
}

func (d *disaster) loseSite() error {
	d.isOver.Store(true)
	for _, h := range d.active {
		h.removed.Store(true)
		h.losePower()
	}
	return nil
}

func (d *disaster) cutOffSite() error {
	d.eachLine(d.World.Cut)
	d.isOver.Store(true)
	return nil
}

func (d *disaster) askToPromote() error {
	return d.APIAt(d.standby[0].Broker, http.MethodPost, "cluster/promote", stage.Object{}, &d.takeover)
}

// promote often cuts the power while the standby rewrites its data.
func (d *disaster) promote() error {
	h := d.standby[0]
	disk, _ := h.now()
	disk.After(1, nil)
	if err := d.await("the promotion", func() error { return d.promoteAs(h, apitypes.PromoteRequest{}) }); err != nil {
		return err
	}
	disk.After(1+d.IntN(300), h.losePower)
	d.wait(time.Second)
	disk.After(1, nil)
	return d.await("the promoted broker", func() error { return d.APIAt(h.Broker, http.MethodPost, "cluster/start-links", stage.Object{}, nil) })
}

// passOn moves the messages of "moving" to a queue from which they return as dead letters.
func (d *disaster) passOn() error {
	promoted := d.standby[0].Broker
	arguments := stage.Object{"x-message-ttl": 2000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "moving"}
	if err := d.APIAt(promoted, http.MethodPut, "queues/%2F/detour", stage.Object{"durable": true, "arguments": arguments}, nil); err != nil {
		return err
	}
	return d.await("the move", func() error {
		var result apitypes.Moved
		err := d.APIAt(promoted, http.MethodPost, "queues/%2F/moving/messages/move", apitypes.MoveRequest{To: "detour"}, &result)
		if err == nil && result.Moved == 0 {
			return errors.New("no message has moved")
		}
		return err
	})
}

func (d *disaster) awaitReplicas() error {
	return d.await("three replicas at the promoted site", func() error {
		v, err := d.status(d.standby[0])
		lacksReplicas := func(g apitypes.ClusterGroup) bool { return len(g.Members) != 3 }
		if err != nil || v.RebalancesLeft > 0 || slices.ContainsFunc(v.Groups, lacksReplicas) {
			return fmt.Errorf("the groups are %+v (error: %v)", v.Groups, err)
		}
		return nil
	})
}

// meetOldSite demands that its brokers stop, and stay stopped without the line.
func (d *disaster) meetOldSite() error {
	checkStopped := func() error {
		if i := slices.IndexFunc(d.active, func(h *host) bool { return !h.removed.Load() }); i >= 0 {
			return fmt.Errorf("BROKEN PROMISE: %s carries on beside the promoted site", d.active[i].Name)
		}
		return nil
	}
	d.eachLine(d.World.Heal)
	d.wait(5 * time.Second)
	if err := checkStopped(); err != nil {
		return err
	}
	d.eachLine(d.World.Cut)
	d.active[0].removed.Store(false)
	d.active[0].start()
	d.wait(time.Second)
	return checkStopped()
}

func (d *disaster) losePromoted() error {
	d.standby[0].removed.Store(true)
	d.standby[0].kill()
	d.standby = d.standby[1:]
	return nil
}

// judge reads all messages of the promoted site, without acking any.
func (d *disaster) judge() error { return d.judgeAt(d.standby[0]) }

func untilSilent(deliveries <-chan amqp091.Delivery) (all []amqp091.Delivery) {
	for {
		select {
		case m, isOpen := <-deliveries:
			if !isOpen {
				return all
			}
			all = append(all, m)
		case <-time.After(time.Second):
			return all
		}
	}
}
