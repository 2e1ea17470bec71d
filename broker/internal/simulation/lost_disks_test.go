package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// lostDisks is a cluster of five brokers, some of which lose their disks. Each group has a queue and a stream.
type lostDisks struct {
	*run
	crash
	copies   int
	queues   map[uint32]string // by group
	streams  map[uint32]string
	replicas map[uint32][]*host // as they were before the loss
	lost     []*host
}

// playLostDisks plays steps with a cluster that has messages. With copies 0, it has the default number of replicas.
func playLostDisks(t *testing.T, copies int, steps func(*lostDisks) []func() error) {
	playLostDisksAmong(t, 5, func(c *broker.Config) { c.Copies = copies }, steps)
}

func playLostDisksAmong(t *testing.T, brokers int, configure func(*broker.Config), steps func(*lostDisks) []func() error) {
	p := plan{founders: brokers, publishTimeout: 30 * time.Second, syncTime: time.Millisecond, configure: configure}
	playScene(t, 1, p, func(r *run) {
		d := &lostDisks{run: r, crash: crash{confirmed: map[string][]string{}}}
		d.queues, d.streams, d.replicas = map[uint32]string{}, map[uint32]string{}, map[uint32][]*host{}
		r.playPhases(do((*host).switchOn, r.hosts...), r.awaitHealth, d.declare, d.publishToAll, func() error {
			for _, step := range steps(d) {
				if err := step(); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

func (d *lostDisks) declare() error {
	status, err := d.status(d.hosts[0])
	if err != nil {
		return err
	}
	d.copies = status.Replicas
	for _, g := range status.Groups {
		if g.ID > 0 {
			d.replicas[g.ID] = slices.DeleteFunc(slices.Clone(d.hosts), func(h *host) bool { return !slices.Contains(g.Members, h.Name) })
		}
	}
	if err := d.declareInEachGroup("quorum", d.queues); err != nil {
		return err
	}
	return d.declareInEachGroup("stream", d.streams)
}

func (d *lostDisks) declareInEachGroup(kind string, names map[uint32]string) error {
	for i := range len(d.replicas) {
		name := fmt.Sprint(kind, i)
		var found struct{ Group uint32 }
		if err := errors.Join(d.Declare(name, stage.Object{"x-queue-type": kind}), d.APIAt(d.Brokers[0], http.MethodGet, "queues/%2F/"+name, nil, &found)); err != nil {
			return err
		}
		names[found.Group] = name
	}
	if len(names) != len(d.replicas) {
		return fmt.Errorf("the groups have the queues %v, want one in each", names)
	}
	return nil
}

// publishTo publishes to the queue and the stream of each group that matches, and lets the mirrors catch up.
func (d *lostDisks) publishTo(matches func(group uint32) bool) (err error) {
	for g := uint32(1); int(g) <= len(d.replicas); g++ {
		if matches(g) {
			err = errors.Join(err, d.publish(d.run, d.queues[g], 10, 10), d.publish(d.run, d.streams[g], 10, 10))
		}
	}
	d.wait(time.Second)
	return err
}

func (d *lostDisks) publishToAll() error { return d.publishTo(func(uint32) bool { return true }) }

// survivors counts the replicas of a group that are not on a lost disk.
func (d *lostDisks) survivors(g uint32) int {
	return len(slices.DeleteFunc(slices.Clone(d.replicas[g]), func(h *host) bool { return slices.Contains(d.lost, h) }))
}

// publishToHealthy demands confirms from the groups that have kept their majority.
func (d *lostDisks) publishToHealthy() error {
	d.wait(4 * time.Second) // The lost brokers' silence is noticed.
	return d.publishTo(func(g uint32) bool { return 2*d.survivors(g) > d.copies })
}

// lose takes brokers away in the given way.
func (d *lostDisks) lose(how func(*host), hosts ...*host) func() error {
	return func() error {
		d.lost = append(d.lost, hosts...)
		return do(how, hosts...)()
	}
}

// switchOff keeps a host's disk. Only switchOn starts the host again.
func (h *host) switchOff() {
	h.removed.Store(true)
	h.losePower()
}

func (h *host) switchOnAgain() {
	h.r.wait(time.Second) // The host's former supervisor has ended by then.
	h.removed.Store(false)
	h.switchOn()
}

// asked returns the host at which the operator works.
func (d *lostDisks) asked() *host {
	return d.hosts[slices.IndexFunc(d.hosts, func(h *host) bool { return h.serves() && !slices.Contains(d.lost, h) })]
}

// followAdvice runs the commands that the status names, until it names none and each group has all its replicas.
func (d *lostDisks) followAdvice() error {
	return d.await("the advice to repair the cluster", func() error {
		var status struct {
			apitypes.Cluster
			Advice struct{ Command string } `json:"lost"`
		}
		at := d.asked()
		if err := d.APIAt(at.Broker, http.MethodGet, "cluster?mirrors=true", nil, &status); err != nil {
			return err
		}
		if command := status.Advice.Command; command != "" {
			d.send(at, "recover", stage.Object{"force": strings.HasSuffix(command, "--force")})
			return errors.New("the status advises " + command)
		}
		for _, b := range status.Brokers {
			if b.DataLost {
				return fmt.Errorf("%s lacks its data: %v", b.Name, d.APIAt(at.Broker, http.MethodPost, "cluster/replace", stage.Object{"broker": b.Name}, nil))
			}
		}
		return d.checkReplicas(&status.Cluster)
	})
}

// checkReplicas demands that each group has a leader, and that each of its running brokers has all entries.
func (d *lostDisks) checkReplicas(status *apitypes.Cluster) error {
	for _, g := range status.Groups[1:] {
		voters := 1
		for _, m := range g.Mirrors {
			isDown := slices.ContainsFunc(d.lost, func(h *host) bool { return h.Name == m.Name && h.removed.Load() })
			isTolerated := isDown && 2*d.survivors(g.ID) > d.copies // Such a group waits for "remove", or for the broker.
			if isTolerated || (m.Heard && !m.Learner && m.Lag == 0) {
				voters++
			}
		}
		if g.Leader == "" || voters != d.copies || g.Rebalance != nil {
			return fmt.Errorf("group %d is %+v, want a leader and %d complete replicas", g.ID, g, d.copies)
		}
	}
	return nil
}

// checkReports demands that no broker names a queue's leader that its group doesn't have, or lists a promotion twice.
// A leader may change between two requests, so the reports get a second to agree.
func (d *lostDisks) checkReports() error {
	if d.compareReports() == nil { // The requests themselves take longer while a group has no majority.
		return nil
	}
	d.wait(time.Second)
	return d.compareReports()
}

func (d *lostDisks) compareReports() error {
	for _, h := range d.outside(d.lost...) {
		var status apitypes.Cluster
		var queues []apitypes.Queue
		if err := errors.Join(d.APIAt(h.Broker, http.MethodGet, "cluster?mirrors=true", nil, &status), d.APIAt(h.Broker, http.MethodGet, "queues", nil, &queues)); err != nil {
			return err
		}
		for _, q := range queues {
			isLost := slices.ContainsFunc(d.lost, func(h *host) bool { return h.Name == q.Leader })
			if isLost && !slices.ContainsFunc(status.Groups, func(g apitypes.ClusterGroup) bool { return g.ID == q.Group && g.Leader == q.Leader }) {
				return fmt.Errorf("%s names the lost %s as the leader of %s", h.Name, q.Leader, q.Name)
			}
		}
		seen := map[[2]uint64]bool{}
		for _, p := range status.Promotions {
			key := [2]uint64{uint64(p.Group), p.Term}
			if seen[key] {
				return fmt.Errorf("%s lists a promotion twice: %+v", h.Name, status.Promotions)
			}
			seen[key] = true
		}
	}
	return nil
}

// expectMessages demands that each queue and stream delivers the confirmed messages, in order, and no others.
func (d *lostDisks) expectMessages() error {
	return d.withChannel(d.asked(), func(channel *amqp091.Channel) error {
		if err := channel.Qos(1000, 0, false); err != nil {
			return err
		}
		for g := range d.replicas {
			if _, err := d.read(channel, d.queues[g], nil); err != nil {
				return err
			}
			if _, err := d.read(channel, d.streams[g], amqp091.Table{"x-stream-offset": "first"}); err != nil {
				return err
			}
		}
		return nil
	})
}

func (d *lostDisks) read(channel *amqp091.Channel, queue string, arguments amqp091.Table) (got []amqp091.Delivery, err error) {
	deliveries, err := channel.Consume(queue, "", false, false, false, false, arguments)
	if err != nil {
		return nil, err
	}
	for i, want := range d.confirmed[queue] {
		select {
		case m := <-deliveries:
			if string(m.Body) != want {
				return nil, fmt.Errorf("message %d of %s is %q, want %q", i, queue, m.Body, want)
			}
			got = append(got, m)
		case <-time.After(patience):
			return nil, fmt.Errorf("%s lacks its message %d of %d", queue, i, len(d.confirmed[queue]))
		}
	}
	return got, nil
}

// forget takes the last messages of a group off the list of those that must be delivered.
func (d *lostDisks) forget(g uint32, n int) func() error {
	return func() error {
		for _, name := range []string{d.queues[g], d.streams[g]} {
			d.confirmed[name] = d.confirmed[name][:len(d.confirmed[name])-n]
		}
		return nil
	}
}

// expectNewOffsets demands that no message after the first ones has an offset that the lost brokers had given out.
func (d *lostDisks) expectNewOffsets(g uint32, kept int, givenOut int64) func() error {
	return func() error {
		return d.withChannel(d.asked(), func(channel *amqp091.Channel) error {
			if err := channel.Qos(1000, 0, false); err != nil {
				return err
			}
			got, err := d.read(channel, d.streams[g], amqp091.Table{"x-stream-offset": "first"})
			if err != nil {
				return err
			}
			if offset := got[kept].Headers["x-stream-offset"].(int64); offset < givenOut {
				return fmt.Errorf("the first new message has the offset %d, want at least %d", offset, givenOut)
			}
			return nil
		})
	}
}

// expectRefusal demands that a command is refused, with the given text.
func (d *lostDisks) expectRefusal(action string, request stage.Object, text string) func() error {
	return func() error {
		return d.await(action+" to be refused with "+text, func() error {
			err := d.APIAt(d.asked().Broker, http.MethodPost, "cluster/"+action, request, nil)
			if err == nil {
				d.History.Fail("", fmt.Sprintf("%s %v has succeeded, want a refusal", action, request))
			} else if strings.Contains(err.Error(), text) {
				return nil
			}
			return err
		})
	}
}

func TestAMinorityOfLostDisksCostsNoMessage(t *testing.T) {
	for first := range 5 {
		for second := first; second < 5; second++ {
			for name, how := range map[string]func(*host){"emptied": (*host).wipe, "gone": (*host).switchOff} {
				t.Run(fmt.Sprintf("b%d b%d %s", first+1, second+1, name), func(t *testing.T) {
					if first != 0 || second > 1 {
						skipInPart(t)
					}
					playLostDisks(t, 0, func(d *lostDisks) []func() error {
						victims := slices.Compact([]*host{d.hosts[first], d.hosts[second]})
						return []func() error{
							d.lose(how, victims...), d.publishToHealthy, d.checkReports, d.followAdvice, d.publishToAll, d.checkReports, d.expectMessages,
						}
					})
				})
			}
		}
	}
}

func TestEachRefusalNamesTheCommandThatHelps(t *testing.T) {
	playLostDisks(t, 0, func(d *lostDisks) []func() error {
		emptied, down := d.replicas[1][0], d.replicas[1][1]
		replace := stage.Object{"broker": emptied.Name}
		return []func() error{
			d.expectRefusal("recover", stage.Object{}, "no group has lost its majority"),
			d.lose((*host).switchOff, down), d.lose((*host).wipe, emptied), d.publishToHealthy,
			d.expectRefusal("replace", replace, "start "+down.Name),
			d.expectRefusal("recover", stage.Object{}, "mirrormq recover --force"),
			d.expectRefusal("recover", stage.Object{"force": true, "brokers": []string{emptied.Name}}, "would also give up "+down.Name),
			do((*host).insertDisk, down), do((*host).switchOnAgain, down),
			d.expectRefusal("replace", replace, `: run mirrormq recover"`),
			d.followAdvice, d.awaitHealth, d.expectMessages,
		}
	})
}

// The survivor has missed messages, which a consumer still holds. Their acks must not remove the new messages.
func TestALaggingSurvivorGivesNoIDOrOffsetOutAgain(t *testing.T) {
	playLostDisks(t, 0, func(d *lostDisks) []func() error {
		survivor, lost := d.replicas[1][0], d.replicas[1][1:]
		bystander := d.hosts[slices.IndexFunc(d.hosts, func(h *host) bool { return !slices.Contains(d.replicas[1], h) })]
		onlyFirst := func() error { return d.publishTo(func(g uint32) bool { return g == 1 }) }
		holdAcrossRecovery := func(channel *amqp091.Channel) error {
			held, err := d.read(channel, d.queues[1], nil)
			if err == nil {
				err = channel.Cancel(held[0].ConsumerTag, false)
			}
			if err != nil {
				return err
			}
			err = errors.Join(d.lose((*host).wipe, lost...)(), do((*host).switchOnAgain, survivor)(), d.forget(1, 10)(), d.followAdvice(), onlyFirst())
			for _, m := range held[10:] {
				err = errors.Join(err, m.Ack(false))
			}
			return errors.Join(err, channel.Close())
		}
		return []func() error{
			do((*host).switchOff, survivor), onlyFirst,
			func() error { return d.withChannel(bystander, holdAcrossRecovery) },
			d.expectMessages, d.expectNewOffsets(1, 10, 20),
		}
	})
}

func TestTheMostCompleteSurvivorGoesOn(t *testing.T) {
	for behind := range 2 {
		playLostDisks(t, 4, func(d *lostDisks) []func() error {
			lagging := d.replicas[1][behind]
			return []func() error{
				do((*host).switchOff, lagging), d.publishToAll,
				d.lose((*host).wipe, d.replicas[1][2:]...), do((*host).switchOnAgain, lagging), d.awaitServing(lagging),
				d.followAdvice, d.publishToAll, d.expectMessages,
			}
		})
	}
}

func TestAGroupWithoutASurvivorGoesOnEmpty(t *testing.T) {
	for _, copies := range []int{1, 2} {
		playLostDisks(t, copies, func(d *lostDisks) (steps []func() error) {
			loseAllReplicas := func() error {
				status, err := d.status(d.asked())
				if err != nil {
					return err
				}
				var victims []*host
				for _, g := range status.Groups[1:] {
					d.replicas[g.ID] = slices.DeleteFunc(slices.Clone(d.hosts), func(h *host) bool { return !slices.Contains(g.Members, h.Name) })
				}
				victims, d.lost = d.replicas[1], nil
				err = d.lose((*host).wipe, victims...)()
				for g := range d.replicas {
					if d.survivors(g) == 0 {
						d.confirmed[d.queues[g]], d.confirmed[d.streams[g]] = nil, nil
					}
				}
				return err
			}
			// The second recovery must also pass the offsets that have followed the first one's jump.
			for _, givenOut := range []int64{10, chunks.JumpSize + 10} {
				steps = append(steps, loseAllReplicas, d.publishToHealthy, d.followAdvice, d.awaitHealth,
					func() error { return d.await("the replicas to move", d.checkMoves) },
					d.publishToAll, d.expectMessages, d.expectNewOffsets(1, 0, givenOut))
			}
			return steps
		})
	}
}

// The old replicas are a majority of their group, and have messages that the survivor lacks.
func TestOldReplicasThatReturnTogetherStop(t *testing.T) {
	playLostDisks(t, 0, func(d *lostDisks) []func() error {
		survivor, lost := d.replicas[1][0], d.replicas[1][1:]
		expectStop := func() error {
			exits := make([]error, len(lost))
			var returning sync.WaitGroup
			for i, h := range lost {
				returning.Go(func() { exits[i] = d.runOnce(h) })
			}
			returning.Wait()
			if !errors.Is(exits[0], broker.ErrLost) || !errors.Is(exits[1], broker.ErrLost) {
				return fmt.Errorf("the old brokers have ended with %v, want that their group was recovered without them", exits)
			}
			return nil
		}
		return []func() error{
			do((*host).switchOff, survivor), func() error { return d.publishTo(func(g uint32) bool { return g == 1 }) },
			d.lose((*host).switchOff, lost...), do((*host).switchOnAgain, survivor), d.awaitServing(survivor), d.forget(1, 10),
			d.followAdvice, d.publishToAll, expectStop, expectStop, d.publishToAll, d.expectMessages,
			do((*host).insertDisk, lost...), do((*host).switchOnAgain, lost...), d.awaitHealth, d.expectMessages,
		}
	})
}

// The old replicas lose all their connections, as in a pause. Afterwards they reach only each other, so no broker can
// tell them of the recovery.
func TestOldReplicasThatReconnectConfirmNothing(t *testing.T) {
	playLostDisks(t, 0, func(d *lostDisks) []func() error {
		old := d.replicas[1][:2]
		publishAcrossRecovery := func(channel *amqp091.Channel) error {
			if err := channel.Confirm(false); err != nil {
				return err
			}
			confirms := channel.NotifyPublish(make(chan amqp091.Confirmation, 1))
			for _, h := range old {
				h.isReplaced.Store(true)
				d.lost = append(d.lost, h)
				d.hide(h)
			}
			err := d.await("the recovery", func() error {
				return d.APIAt(d.asked().Broker, http.MethodPost, "cluster/recover", stage.Object{"force": true}, nil)
			})
			d.wait(time.Second) // Both have noticed the loss by then.
			d.World.Heal(old[0].Host, old[1].Host)
			if err := errors.Join(err, channel.Publish("", d.queues[1], false, false, amqp091.Publishing{})); err != nil {
				return err
			}
			if (<-confirms).Ack {
				return errors.New("an old replica has confirmed a message after the recovery")
			}
			return nil
		}
		return []func() error{
			func() error { return d.withChannel(old[0], publishAcrossRecovery) }, do(d.reveal, old...),
			func() error {
				return d.await("the old brokers to stop", func() error {
					if !old[0].removed.Load() || !old[1].removed.Load() {
						return errors.New("one runs")
					}
					return nil
				})
			},
			d.followAdvice, d.publishToAll, d.expectMessages,
		}
	})
}

// Three operators ask at once, and the survivor loses its power a little later each time.
func TestARecoverySurvivesRivalsAndAPowerFailure(t *testing.T) {
	for _, delay := range []time.Duration{8, 12, 16, 20, 24, 28, 40} {
		t.Run(fmt.Sprint(delay*time.Millisecond), func(t *testing.T) {
			if delay != 16 {
				skipInPart(t)
			}
			playLostDisks(t, 0, func(d *lostDisks) []func() error {
				survivor := d.replicas[1][0]
				interrupt := func() error {
					var operators sync.WaitGroup
					for _, h := range d.hosts {
						if !slices.Contains(d.lost, h) {
							operators.Go(func() { d.send(h, "recover", stage.Object{}) })
						}
					}
					d.wait(delay * time.Millisecond)
					survivor.losePower()
					operators.Wait()
					return nil
				}
				return []func() error{
					d.lose((*host).wipe, d.replicas[1][1:]...), d.publishToHealthy, interrupt, d.awaitServing(survivor),
					d.followAdvice, d.publishToAll, d.expectMessages,
				}
			})
		})
	}
}

// The disks are lost a little later each time, while one queue leaves the group and another one comes.
func TestARecoveryKeepsTheQueuesThatWereMoving(t *testing.T) {
	for _, delay := range []time.Duration{10, 20, 30, 40, 50, 60, 80} {
		t.Run(fmt.Sprint(delay*time.Millisecond), func(t *testing.T) {
			if delay != 30 {
				skipInPart(t)
			}
			playLostDisks(t, 0, func(d *lostDisks) []func() error {
				d.lost = d.replicas[1][:2]
				healthy := uint32(2)
				for d.survivors(healthy) < 2 {
					healthy++
				}
				loseDuringMoves := func() error {
					var operators sync.WaitGroup
					for from, to := range map[uint32]uint32{1: healthy, healthy: 1} {
						operators.Go(func() { d.send(d.asked(), "move", stage.Object{"vhost": "/", "queue": d.queues[from], "group": to}) })
					}
					d.wait(delay * time.Millisecond)
					defer operators.Wait()
					return do((*host).wipe, d.lost...)()
				}
				awaitMoves := func() error { return d.await("the moves to end", d.checkMoves) }
				return []func() error{loseDuringMoves, d.followAdvice, d.awaitHealth, awaitMoves, d.publishToAll, d.expectMessages}
			})
		})
	}
}
