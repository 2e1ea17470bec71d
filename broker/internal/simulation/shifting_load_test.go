package simulation

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/bus"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	// A simulated broker spends messageTime on each message that it sends to another or receives, if the scene counts
	// them. Four busy routes then strain the leader of their group, and two don't.
	messageTime    = 50 * time.Microsecond
	hostProcessors = 0.018
	busyGap        = 80 * time.Millisecond
	quietGap       = 4 * time.Second
	// shortRest lets a queue move again while a scene watches it.
	shortRest = 15 * time.Second
	// steadyTime is enough for a strained broker to survey the cluster twice.
	steadyTime = 40 * time.Second
)

// processor is the value for broker.Machine.CPU.
type processor struct{ messages atomic.Int64 }

func (p *processor) Used() time.Duration { return time.Duration(p.messages.Load()) * messageTime }
func (p *processor) Processors() float64 { return hostProcessors }

// shiftingLoad has eight routes, of which one reaches two queues. Its clients avoid b1, which suffers the faults.
type shiftingLoad struct {
	*run
	routes    []*ledger.Route
	firstBusy atomic.Int32 // four routes are busy, from this one on
	ending    atomic.Bool
	working   atomic.Int32

	groups map[string]uint32 // of the queues, at the last look
	left   map[string]bool   // has "queue group" for each group that a queue has left
}

const noneBusy = 99

func TestQueuesFollowTheirLoadAndSettle(t *testing.T) {
	skipInPart(t)
	p := plan{founders: 3, groups: 3, publishTimeout: time.Minute, syncTime: time.Millisecond, placesByLoad: true}
	p.configure = func(c *broker.Config) { c.Machine.Scale.QueueRest = shortRest }
	playScene(t, 1, p, func(r *run) {
		l := &shiftingLoad{run: r, left: map[string]bool{}}
		r.playPhases(r.prepare, l.start, l.beLight, l.rise, l.fall, l.shift, l.finish)
	})
}

func (l *shiftingLoad) start() error {
	l.firstBusy.Store(noneBusy)
	l.bus.Tap(func(m bus.Message) {
		for _, h := range l.hosts {
			if h.Name == m.From || h.Name == m.To {
				h.processor.messages.Add(1)
			}
		}
	})
	for i, names := range [][]string{{"a"}, {"twin-1", "twin-2"}, {"b"}, {"c"}, {"d"}, {"e"}, {"f"}, {"g"}} {
		route, at := &ledger.Route{Key: fmt.Sprint("shifting.", i)}, l.hosts[1+i%2]
		for _, name := range names {
			q := &ledger.Queue{Name: name, IsNamedAlike: true}
			route.Queues = append(route.Queues, q)
			if err := errors.Join(l.Declare(name, nil), l.consume(at, q)); err != nil {
				return err
			}
		}
		l.routes = append(l.routes, route)
		if err := errors.Join(l.AddRoute(route, names...), l.publish(at, route, int32(i))); err != nil {
			return err
		}
	}
	_, err := l.look()
	return err
}

func (l *shiftingLoad) consume(at *host, q *ledger.Queue) error {
	_, channel, err := l.openAt(at)
	if err != nil {
		return err
	}
	consumer := l.Ledger.Consumer("the consumer of "+q.Name, q, at.Name)
	deliveries, err := channel.Consume(q.Name, "", false, false, false, false, nil)
	l.background.Go(func() {
		for d := range deliveries {
			consumer.Got(d.Body, d.Redelivered).Acked()
			_ = d.Ack(false) // After an error the deliveries end.
		}
	})
	return err
}

func (l *shiftingLoad) publish(at *host, route *ledger.Route, number int32) error {
	_, channel, err := l.openAt(at)
	if err != nil {
		return err
	}
	publisher := l.Ledger.Publisher("the publisher of " + route.Key)
	if err := channel.Confirm(false); err != nil {
		return err
	}
	l.working.Add(1)
	l.background.Go(func() {
		defer l.working.Add(-1)
		for !l.ending.Load() && l.Context().Err() == nil {
			m := publisher.Send(route, 100)
			confirm, err := channel.PublishWithDeferredConfirm("amq.topic", route.Key, false, false, amqp091.Publishing{Body: m.Body()})
			if err != nil || !confirm.Wait() {
				l.Failf("%v has no confirm: %v", m, err)
				return
			}
			m.Promised()
			gap := quietGap
			if first := l.firstBusy.Load(); first <= number && number < first+4 {
				gap = busyGap
			}
			l.Rest(gap/2, gap*3/2)
		}
	})
	return nil
}

// look returns the queues that have moved since the last look. It fails if one is back in a former group.
func (l *shiftingLoad) look() (moved []string, err error) {
	var queues []apitypes.Queue
	if err := l.APIAt(l.hosts[1].Broker, http.MethodGet, "queues/%2F", nil, &queues); err != nil {
		return nil, err
	}
	before := l.groups
	l.groups = make(map[string]uint32)
	for i := range queues {
		q := &queues[i]
		l.groups[q.Name] = q.Group
		if was, isKnown := before[q.Name]; isKnown && was != q.Group {
			moved = append(moved, q.Name)
			l.left[fmt.Sprint(q.Name, " ", was)] = true
		}
		if l.left[fmt.Sprint(q.Name, " ", q.Group)] {
			l.Failf("%s is back in group %d", q.Name, q.Group)
		}
	}
	return moved, nil
}

// expectNoMove watches the queues for a while.
func (l *shiftingLoad) expectNoMove(while string, d time.Duration) error {
	for end := l.World.Now() + d; l.World.Now() < end; l.wait(2 * time.Second) {
		if moved, err := l.look(); err != nil || len(moved) > 0 {
			return fmt.Errorf("the queues %v have moved %s, want none to move (error: %v)", moved, while, err)
		}
	}
	return nil
}

// settle waits until two of the given queues are apart, and demands that the cluster then comes to rest.
func (l *shiftingLoad) settle(busy ...string) error {
	err := l.await("the busy queues to part", func() error {
		_, err := l.look()
		for _, name := range busy {
			if l.groups[name] != l.groups[busy[0]] {
				return errors.Join(err, l.checkMoves())
			}
		}
		return fmt.Errorf("the groups are %v", l.groups)
	})
	if err != nil {
		return err
	}
	l.wait(shortRest) // A second plan may finish what a fault has interrupted.
	if _, err := l.look(); err != nil {
		return err
	}
	l.History.Note("the queues have settled in the groups %v", l.groups)
	if l.groups["twin-1"] != l.groups["twin-2"] {
		return fmt.Errorf("the groups are %v, want the queues with the same messages together", l.groups)
	}
	return l.expectNoMove("under a steady load", steadyTime)
}

func (l *shiftingLoad) beLight() error {
	apart := maps.Clone(l.groups)
	maps.DeleteFunc(apart, func(name string, g uint32) bool { return g == l.groups["a"] || name == "events" }) // That is a stream.
	if len(apart) > 0 {
		return fmt.Errorf("the queues %v are apart from the others, want all together", apart)
	}
	return l.expectNoMove("under a light load", steadyTime/2)
}

// rise kills the strained broker about when it surveys the cluster.
func (l *shiftingLoad) rise() error {
	l.firstBusy.Store(0)
	l.Rest(10*time.Second, 17*time.Second)
	l.Fault("b1 is killed")
	l.hosts[0].kill()
	if err := l.settle("a", "twin-1", "b", "c"); err != nil {
		return err
	}
	status, err := l.status(l.hosts[2])
	if err == nil && (len(status.QueuesMoved) == 0 || !strings.Contains(status.QueuesMoved[0].Details, "of its processors")) {
		return fmt.Errorf("the status shows the moves %+v, want them with their reason", status.QueuesMoved)
	}
	return err
}

func (l *shiftingLoad) fall() error {
	l.firstBusy.Store(noneBusy)
	return l.expectNoMove("after the load has fallen", steadyTime/2)
}

// shift makes other queues busy, at first beside a sick broker.
func (l *shiftingLoad) shift() error {
	for _, name := range []string{"d", "e", "f", "g"} {
		if l.groups[name] != l.groups["classic"] {
			return fmt.Errorf("the groups are %v, want the quiet queues where they began", l.groups)
		}
	}
	l.Fault("the disk of b1 is slow")
	l.hosts[0].slowness.Store(int64(200 * time.Millisecond))
	l.firstBusy.Store(4)
	err := l.expectNoMove("beside a sick broker", steadyTime)
	l.hosts[0].slowness.Store(0)
	if err != nil {
		return err
	}
	return l.settle("d", "e", "f", "g")
}

func (l *shiftingLoad) finish() error {
	l.ending.Store(true)
	err := l.await("the load to end", func() error {
		for _, route := range l.routes {
			for _, q := range route.Queues {
				if clients, owed := l.working.Load(), l.Ledger.Owed(q); clients > 0 || owed > 0 {
					return fmt.Errorf("%d clients wait, and %d confirmed messages of %s have not arrived", clients, owed, q.Name)
				}
			}
		}
		return nil
	})
	if err == nil {
		l.Ledger.Judge()
	}
	return err
}
