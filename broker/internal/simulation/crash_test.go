package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/log"
)

// crash is what three killed brokers have left: their disks, and the messages that they have confirmed.
type crash struct {
	disks     [3]image
	confirmed map[string][]string // by queue
	older     image               // b2's disk before the last messages
}

// lastMessages is the number of messages that are confirmed just before the crash.
const lastMessages = 200

var crashPlan = plan{founders: 3, groups: 3, publishTimeout: 30 * time.Second, syncTime: time.Millisecond}

// recordCrash gives b2 every kind of file, and kills all brokers at the moment of the last confirm.
func recordCrash(t *testing.T, isBehind bool) *crash {
	c := &crash{confirmed: map[string][]string{}, older: image{}}
	playScene(t, 1, crashPlan, func(r *run) {
		b2, b3 := r.hosts[1], r.hosts[2]
		stopThird := func(h *host) {
			if isBehind {
				h.stayDown(time.Hour)
				h.kill()
			}
		}
		fill := func() error { return c.fill(r) }
		r.playPhases(
			do((*host).switchOn, r.hosts...), r.awaitHealth,
			do((*host).wipe, b2), func() error { return r.await("b2 to lack its data", wait.True(func() bool { return r.lacksData(b2) })) },
			do(r.replace, b2), r.awaitHealth, r.setReplicas(1), r.setReplicas(3),
			r.declareCrashQueues, fill, fill, do(stopThird, b3), fill,
			func() error { return c.older.read(b2.mount(), "/data") },
			func() error { return c.publish(r, "waiting", lastMessages, 20) },
			do((*host).kill, r.hosts...), func() error { return c.readDisks(r) },
		)
	})
	if t.Failed() {
		t.FailNow()
	}
	return c
}

func (r *run) setReplicas(n int) func() error {
	return func() error {
		r.insist("settings", stage.Object{"copies": n}, func() bool { return false })
		r.wait(5 * time.Second) // The brokers drop or open their replicas.
		return r.await("the replicas to move", r.checkMoves)
	}
}

func (r *run) declareCrashQueues() error {
	return errors.Join(
		r.Declare("waiting", nil), r.Declare("passing", stage.Object{"x-max-length": 1}),
		r.Declare("stream", stage.Object{"x-queue-type": "stream"}),
	)
}

// fill makes the log rotate, write checkpoints and compact, with waiting messages in old segments. A broker
// that misses it needs a checkpoint.
func (c *crash) fill(r *run) error {
	err := errors.Join(c.publish(r, "waiting", 40, 4000), c.publish(r, "stream", 40, 4000), c.publish(r, "passing", 60, 4000))
	delete(c.confirmed, "passing")
	r.wait(time.Second) // The mirrors catch up.
	return err
}

// withChannel calls use with a channel to the host's broker.
func (r *run) withChannel(h *host, use func(*amqp091.Channel) error) error {
	socket, err := r.DialAt(h.Broker, stage.AMQP)
	if err != nil {
		return err
	}
	defer socket.Close()
	connection, err := openLibrary(socket.Conn)
	if err != nil {
		return err
	}
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	return use(channel)
}

// publish publishes messages of the given size at the first broker that serves, ten at a time.
func (c *crash) publish(r *run, queue string, count, size int) error {
	return r.withChannel(r.hosts[slices.IndexFunc(r.hosts, (*host).serves)], func(channel *amqp091.Channel) error {
		if err := channel.Confirm(false); err != nil {
			return err
		}
		confirms := channel.NotifyPublish(make(chan amqp091.Confirmation, count))
		for range count / 10 {
			for range 10 {
				body := fmt.Sprint(len(c.confirmed[queue]), strings.Repeat(".", size))
				c.confirmed[queue] = append(c.confirmed[queue], body)
				if err := channel.Publish("", queue, false, false, amqp091.Publishing{Body: []byte(body)}); err != nil {
					return err
				}
			}
			for range 10 {
				if !(<-confirms).Ack {
					return fmt.Errorf("a message for %s got no confirm", queue)
				}
			}
		}
		return nil
	})
}

func (h *host) mount() *memdisk.Mount {
	disk, _ := h.now()
	return disk.Mount()
}

func (c *crash) readDisks(r *run) (err error) {
	for i, h := range r.hosts {
		c.disks[i] = image{}
		err = errors.Join(err, c.disks[i].read(h.mount(), "/data"))
	}
	return err
}

func (m image) read(system files.System, dir string) error {
	entries, err := system.ReadDir(dir)
	for _, e := range entries {
		file := path.Join(dir, e.Name())
		if e.IsDir() {
			err = errors.Join(err, m.read(system, file))
			continue
		}
		content, readError := files.ReadFile(system, file)
		m[file], err = content, errors.Join(err, readError)
	}
	return err
}

func (m image) write(system files.System) error {
	for file, content := range m {
		if err := system.MkdirAll(path.Dir(file), 0o700); err != nil {
			return err
		}
		if err := files.WriteAtomically(system, file, content); err != nil {
			return err
		}
	}
	return nil
}

// restart starts brokers on the crash's disks, and demands a healthy cluster with all confirmed messages.
// order has the brokers' numbers, and a + where clients fill the queues. Only the named broker may report a
// loss. restart returns these reports.
func (c crash) restart(t *testing.T, order, suspect string) (losses []error) {
	var mu sync.Mutex
	playScene(t, 1, crashPlan, func(r *run) {
		start := func() error {
			for _, number := range order {
				if number == '+' {
					if err := c.fill(r); err != nil {
						return err
					}
					continue
				}
				h := r.hosts[number-'1']
				if err := c.disks[number-'1'].write(h.mount()); err != nil {
					return err
				}
				r.operate(h, func(loss error) {
					if h.Name != suspect {
						r.History.Fail("", fmt.Sprintf("%s has failed without a cause: %v", h.Name, loss))
					}
					mu.Lock()
					defer mu.Unlock()
					losses = append(losses, loss)
				})
				r.wait(4 * time.Second) // Two brokers have time to elect leaders.
			}
			return nil
		}
		compare := func(h *host) func() error {
			return func() error { return r.await("the messages at "+h.Name, func() error { return c.compare(r, h) }) }
		}
		r.playPhases(start, r.awaitHealth, compare(r.hosts[1]), r.awaitHealth, compare(r.hosts[2]))
	})
	return losses
}

// runOnce starts a broker, and returns the error with which it exits. It replaces a broker that lacks its data.
func (r *run) runOnce(h *host) (exit error) {
	l := &life{mount: h.mount()}
	l.process = r.World.Start(h.Host, func(p *world.Process) {
		defer l.mount.Detach()
		exit = h.serve(p, l)
	})
	h.mu.Lock()
	h.life = l
	h.mu.Unlock()
	for end := r.World.Now() + 4*patience; r.Context().Err() == nil && r.World.Now() < end; {
		r.wait(time.Second)
		if l.process.Ended() {
			return exit
		}
		if !h.serves() && r.lacksData(h) {
			_ = r.APIAt(r.anyHost().Broker, http.MethodPost, "cluster/replace", stage.Object{"broker": h.Name}, nil) // The loop repeats it.
		}
	}
	return errors.New("it keeps running")
}

// operate keeps a broker running. When the broker reports a loss, it follows the remedy at once: it empties
// the disk, and replaces the broker.
func (r *run) operate(h *host, onLoss func(error)) {
	r.background.Go(func() {
		for err := r.runOnce(h); r.Context().Err() == nil; err = r.runOnce(h) {
			r.History.Note("%s exits: %v", h.Name, err)
			switch {
			case errors.Is(err, log.ErrDamaged), errors.Is(err, broker.ErrLostEntries), errors.Is(err, broker.ErrDiverged):
				onLoss(err)
				h.insertDisk()
			case !errors.Is(err, broker.ErrNewcomer):
				r.History.Fail("", fmt.Sprintf("%s has exited with an error that names no remedy: %v", h.Name, err))
				return
			}
		}
	})
}

// compare reads all messages through a broker, without acks. It fails the run if a confirmed one is missing.
func (c crash) compare(r *run, h *host) error {
	return r.withChannel(h, func(channel *amqp091.Channel) error {
		if err := channel.Qos(1000, 0, false); err != nil {
			return err
		}
		for queue, arguments := range map[string]amqp091.Table{"waiting": nil, "stream": {"x-stream-offset": "first"}} {
			deliveries, err := channel.Consume(queue, "", false, false, false, false, arguments)
			if err != nil {
				return err
			}
			for i, want := range c.confirmed[queue] {
				select {
				case d, ok := <-deliveries:
					if !ok {
						return errors.New("the connection has ended")
					}
					if string(d.Body) != want {
						r.History.Fail("", fmt.Sprintf("message %d of %s begins with %.10q", i, queue, d.Body))
					}
				case <-time.After(20 * time.Second):
					r.History.Fail("", fmt.Sprintf("%s has only %d of its %d confirmed messages", queue, i, len(c.confirmed[queue])))
					return errFailed
				}
			}
		}
		return nil
	})
}
