package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/host/files"
)

// outside returns the hosts that are not among the given ones.
func (d *lostDisks) outside(hosts ...*host) []*host {
	return slices.DeleteFunc(slices.Clone(d.hosts), func(h *host) bool { return slices.Contains(hosts, h) })
}

// hasOnDisk reports whether a host's log has a text.
func (h *host) hasOnDisk(text string) bool {
	disk, _ := h.now()
	mount := disk.Mount()
	defer mount.Detach()
	segments, _ := mount.ReadDir("/data/log/wal") // An empty disk has no such folder.
	for _, segment := range segments {
		if content, _ := files.ReadFile(mount, "/data/log/wal/"+segment.Name()); bytes.Contains(content, []byte(text)) {
			return true
		}
	}
	return false
}

// publishOne publishes to the queue of group 1 on a channel with confirms.
func (d *lostDisks) publishOne(channel *amqp091.Channel, body string) (*amqp091.DeferredConfirmation, error) {
	if err := channel.Confirm(false); err != nil {
		return nil, err
	}
	return channel.PublishWithDeferredConfirm("", d.queues[1], false, false, amqp091.Publishing{Body: []byte(body)})
}

func (d *lostDisks) force(at *host) error {
	return d.await("the recovery", func() error {
		return d.APIAt(at.Broker, http.MethodPost, "cluster/recover", stage.Object{"force": true}, nil)
	})
}

// partition cuts the given hosts off from all others.
func (d *lostDisks) partition(hosts ...*host) {
	for _, h := range hosts {
		for _, other := range d.outside(hosts...) {
			d.World.Cut(h.Host, other.Host)
		}
	}
}

// The other brokers are far away, so the new replicas take seconds to catch up.
func TestARecoveredGroupConfirmsOnlyOnTwoDisks(t *testing.T) {
	const body = "the first message after the recovery"
	playLostDisks(t, 0, func(d *lostDisks) []func() error {
		survivor, others := d.replicas[1][0], d.outside(d.replicas[1]...)
		useAcrossRecovery := func(channel *amqp091.Channel) error {
			for _, h := range others {
				d.World.SetDistance(survivor.Host, h.Host, 200*time.Millisecond)
			}
			confirm, err := d.publishOne(channel, body)
			if err != nil {
				return err
			}
			d.background.Go(func() { d.send(survivor, "recover", stage.Object{"force": true}) })
			d.confirmed[d.queues[1]] = append(d.confirmed[d.queues[1]], body)
			isConfirmed := confirm.Wait()
			if !isConfirmed || !slices.ContainsFunc(others, func(h *host) bool { return h.hasOnDisk(body) }) {
				return fmt.Errorf("the message is confirmed: %t, and no second disk has it; want both", isConfirmed)
			}
			return nil
		}
		return []func() error{
			d.lose((*host).switchOff, d.replicas[1][1:]...), d.publishToHealthy,
			func() error { return d.withChannel(survivor, useAcrossRecovery) }, d.expectMessages,
		}
	})
}

// The operator is right that the old replicas are switched off. They start again beside a broker that has missed all that.
func TestOldReplicasThatStartBehindAPartitionConfirmNothing(t *testing.T) {
	configure := func(c *broker.Config) { c.Groups, c.PauseMinority = 1, new(false) }
	playLostDisksAmong(t, 7, configure, func(d *lostDisks) []func() error {
		survivor, old := d.replicas[1][0], d.replicas[1][1:]
		unaware := d.outside(d.replicas[1]...)[0]
		publishAfterRecovery := func(channel *amqp091.Channel) error {
			d.partition(old[0], old[1], unaware)
			if err := errors.Join(d.lose((*host).switchOff, old...)(), d.force(survivor), do((*host).switchOnAgain, old...)()); err != nil {
				return err
			}
			confirm, err := d.publishOne(channel, "late")
			if err == nil && confirm.Wait() {
				return errors.New("an old replica has confirmed a message after the recovery")
			}
			return err
		}
		return []func() error{func() error { return d.withChannel(unaware, publishAfterRecovery) }}
	})
}

// The operator is wrong that the old replicas are switched off, and follows the manual afterwards.
func TestTheMessagesThatOldReplicasStillConfirmCanBeSaved(t *testing.T) {
	const body = "behind the partition"
	copies := t.TempDir()
	servesAsMinority := func(c *broker.Config) { c.PauseMinority = new(false) }
	playLostDisksAmong(t, 5, servesAsMinority, func(d *lostDisks) []func() error {
		survivor, old := d.replicas[1][0], d.replicas[1][1:]
		publishAfterRecovery := func(channel *amqp091.Channel) error {
			d.partition(old...)
			if err := d.force(survivor); err != nil {
				return err
			}
			confirm, err := d.publishOne(channel, body)
			if err == nil && !confirm.Wait() {
				return errors.New("the old replicas have confirmed nothing, so the command's warning is outdated")
			}
			d.confirmed[d.queues[1]] = append(d.confirmed[d.queues[1]], body)
			return err
		}
		expectAll := func(channel *amqp091.Channel) error {
			_, err := d.read(channel, d.queues[1], nil)
			return err
		}
		return []func() error{
			func() error { return d.withChannel(old[0], publishAfterRecovery) }, do((*host).switchOff, old...),
			func() error { return recoverCopy(old[0], "/data", copies) }, do((*host).switchOnAgain, old[0]), d.awaitServing(old[0]),
			func() error { return d.withChannel(old[0], expectAll) },
		}
	})
}

// doubleLoss moves the queue of group 1 to group 2, while the same two brokers hold most replicas of both.
type doubleLoss struct {
	*lostDisks
	behind *host // the survivor of group 1, which gets its entries late
}

func (d doubleLoss) place(group int, hosts ...*host) func() error {
	var names []string
	for _, h := range hosts[:d.copies] {
		names = append(names, h.Name)
	}
	return func() error {
		err := d.APIAt(d.behind.Broker, http.MethodPost, "cluster/place", stage.Object{"group": group, "brokers": names}, nil)
		return errors.Join(err, d.await("the replicas to move", d.checkMoves))
	}
}

func (d doubleLoss) lead(group int, h *host) func() error {
	return func() error {
		return d.await("the transfer", func() error {
			status, err := d.status(h)
			if err != nil || status.Groups[group].Leader == h.Name {
				return err
			}
			d.send(h, "transfer", stage.Object{"group": group, "to": h.Name})
			return errors.New("another broker leads")
		})
	}
}

// loseDuringMove destroys the disks once the condition holds. Only the messages on the other disks remain due.
func (d doubleLoss) loseDuringMove(isTime func(began time.Duration) bool) func() error {
	return func() error {
		name, lost, spectator := d.queues[1], d.hosts[:2], d.hosts[4]
		for _, h := range lost {
			d.World.SetDistance(h.Host, d.behind.Host, 250*time.Millisecond)
		}
		if d.copies > 2 {
			if err := d.publish(d.run, name, 10, 11); err != nil {
				return err
			}
		}
		d.background.Go(func() { d.send(spectator, "move", stage.Object{"vhost": "/", "queue": name, "group": 2}) })
		for began := d.World.Now(); !isTime(d.World.Now() - began); d.wait(5 * time.Millisecond) {
			if d.World.Now()-began > patience {
				return errors.New("the move has not ended")
			}
		}
		for _, h := range lost {
			d.hide(h)
		}
		err := d.lose((*host).wipe, lost...)()
		d.wait(time.Second)
		d.confirmed[name] = slices.DeleteFunc(d.confirmed[name], func(body string) bool {
			return !slices.ContainsFunc(d.outside(lost...), func(h *host) bool { return h.hasOnDisk(body) })
		})
		if n := len(d.confirmed[name]); n < 10 {
			return fmt.Errorf("the other disks have %d messages, want at least the first ten", n)
		}
		return errors.Join(err, do(d.reveal, lost...)())
	}
}

func (d doubleLoss) hasMoved(time.Duration) bool {
	var found struct{ Group int }
	err := d.APIAt(d.hosts[4].Broker, http.MethodGet, "queues/%2F/"+d.queues[1]+"?disable_stats=true&columns=group", nil, &found)
	return err == nil && found.Group == 2
}

// expectQueueToMove demands all messages after a move to each of the two groups, which a remnant would prevent.
func (d doubleLoss) expectQueueToMove() error {
	for _, group := range []int{2, 1} {
		err := d.await("the queue to move", func() error {
			return d.APIAt(d.behind.Broker, http.MethodPost, "cluster/move", stage.Object{"vhost": "/", "queue": d.queues[1], "group": group}, nil)
		})
		if err != nil {
			return err
		}
	}
	return d.withChannel(d.behind, func(channel *amqp091.Channel) error {
		_, err := d.read(channel, d.queues[1], nil)
		return err
	})
}

// With two replicas, the new group has no survivor.
func TestAQueueOutlivesTheRecoveryOfBothGroupsOfItsMove(t *testing.T) {
	for _, c := range []struct {
		copies int
		after  time.Duration // 0 stands for the end of the move
	}{{2, 0}, {3, 0}, {3, 30}, {3, 400}, {3, 700}, {3, 900}} {
		t.Run(fmt.Sprint(c.copies, " replicas after ", c.after*time.Millisecond), func(t *testing.T) {
			if c.copies != 2 {
				skipInPart(t)
			}
			playLostDisks(t, c.copies, func(l *lostDisks) []func() error {
				b := l.hosts
				d := doubleLoss{l, b[2]}
				isTime := d.hasMoved
				if c.after != 0 {
					isTime = func(took time.Duration) bool { return took >= c.after*time.Millisecond }
				}
				return []func() error{
					d.place(1, b[0], d.behind, b[1]), d.place(2, b[1], b[0], b[3]), d.lead(1, b[0]), d.lead(0, b[4]),
					d.loseDuringMove(isTime), d.followAdvice, d.awaitHealth, d.expectQueueToMove,
				}
			})
		})
	}
}
