package bench

import (
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/report"
)

// failingCluster is a memoryBroker behind the URLs "a" and "b". After a second, "a" answers no more publishes. Half a
// second later its connections fail with the reason, unless that is nil.
type failingCluster struct {
	memoryBroker
	reason   error
	isSilent atomic.Bool
	failures sync.Map // its keys are the channels of the connections to "a"
	deleted  []string // the URLs at which the queues were deleted
}

type failingPublisher struct {
	driver.Publisher
	cluster *failingCluster
	failed  chan error
}

type failingConsumer struct {
	*memoryConsumer
	cluster *failingCluster
	failed  chan error
}

type failingAdmin struct {
	cluster *failingCluster
	url     string
}

func (c *failingCluster) isGone(url string) bool {
	return url == "a" && c.isSilent.Load() && driver.IsLost(c.reason)
}

func (c *failingCluster) watch() chan error {
	failed := make(chan error, 1)
	c.failures.Store(failed, nil)
	return failed
}

func (c *failingCluster) OpenAdmin(url string) (driver.Admin, error) {
	if c.isGone(url) {
		return nil, c.reason
	}
	return failingAdmin{c, url}, nil
}

func (c *failingCluster) OpenPublisher(url string, to driver.Route, confirmed func(uint64, bool, bool)) (driver.Publisher, error) {
	if c.isGone(url) {
		return nil, c.reason
	}
	out, err := c.memoryBroker.OpenPublisher(url, to, confirmed)
	if url == "a" {
		out = failingPublisher{out, c, c.watch()}
	}
	return out, err
}

func (c *failingCluster) OpenConsumer(url string, from driver.Route, prefetch int, deliver func(driver.Delivery)) (driver.Consumer, error) {
	if c.isGone(url) {
		return nil, c.reason
	}
	in, err := c.memoryBroker.OpenConsumer(url, from, prefetch, deliver)
	if url == "a" {
		in = failingConsumer{in.(*memoryConsumer), c, c.watch()}
	}
	return in, err
}

func (p failingPublisher) Failed() <-chan error { return p.failed }

func (p failingPublisher) Publish(persistent bool, body []byte) error {
	if p.cluster.isSilent.Load() {
		return nil
	}
	return p.Publisher.Publish(persistent, body)
}

func (c failingConsumer) Failed() <-chan error { return c.failed }

func (c failingConsumer) Close() error {
	b := &c.cluster.memoryBroker
	b.mu.Lock()
	b.consumers = slices.DeleteFunc(b.consumers, func(other *memoryConsumer) bool { return other == c.memoryConsumer })
	b.mu.Unlock()
	return c.memoryConsumer.Close()
}

func (a failingAdmin) Declare(driver.Topology) error { return nil }
func (a failingAdmin) Close() error                  { return nil }

func (a failingAdmin) Delete(driver.Topology) error {
	a.cluster.deleted = append(a.cluster.deleted, a.url)
	return nil
}

// play runs one publisher at "a", and a consumer at each URL, for three seconds of virtual time.
func (c *failingCluster) play(t *testing.T) (result report.Report, err error) {
	synctest.Test(t, func(t *testing.T) {
		s := throughput()
		s.Driver, s.Publishers, s.Rate, s.WarmUp, s.Duration = c, 1, 100, 0, 3*time.Second
		var r *run
		if r, err = newRun(s); err != nil {
			return
		}
		r.alarmTail, r.publishAt = 0, "a"
		time.AfterFunc(time.Second, func() { c.isSilent.Store(true) })
		time.AfterFunc(1500*time.Millisecond, func() {
			for failed := range c.failures.Range {
				if c.reason != nil {
					failed.(chan error) <- c.reason
				}
			}
		})
		target := Target{URLs: []string{"b", "a"}, spares: []string{"b", "a"}, setup: report.Setup{Addresses: []string{"b", "a"}}}
		err = r.withQueues(t.Context(), target, func() (err error) {
			result, err = r.play(t.Context(), target)
			return err
		})
	})
	return result, err
}

func TestARunSurvivesALostBrokerAndShowsThePause(t *testing.T) {
	c := &failingCluster{reason: io.EOF}
	result, err := c.play(t)
	if err != nil || len(result.Problems) > 0 || result.Reconnects != 2 || result.Unconfirmed < 49 || result.Unconfirmed > 51 {
		t.Errorf("got %+v and %v, want 2 new connections, the 50 messages of the pause unconfirmed, and no problem", result, err)
	}
	if result.Pause < 500*time.Millisecond || result.Pause > 520*time.Millisecond || result.Confirmed < 248 {
		t.Errorf("got a pause of %s and %d confirms, want 500ms and all other messages", result.Pause, result.Confirmed)
	}
	if !slices.Equal(c.deleted, []string{"b"}) {
		t.Errorf("the queues were deleted at %q, want the surviving broker", c.deleted)
	}
}

func TestALostBrokerExcusesNoConfirmedMessage(t *testing.T) {
	c := &failingCluster{reason: io.EOF}
	c.misbehave = func(n int, body []byte) [][]byte {
		if n == 90 || n == 200 {
			return nil
		}
		return [][]byte{body}
	}
	if result, err := c.play(t); err != nil || result.Lost != 2 || !errors.Is(fault(result), errVerification) {
		t.Errorf("got %+v and %v, want 2 lost messages that fail the verification", result, err)
	}
}

func TestARunEndsWithFiguresIfTheConfirmsNeverResume(t *testing.T) {
	result, err := (&failingCluster{}).play(t)
	if err != nil || result.Pause < 2*time.Second || result.Lost > 0 || !strings.Contains(strings.Join(result.Problems, ""), "no confirm came for 30s") {
		t.Errorf("got %+v and %v, want a pause of 2s, no loss, and the missing confirms as the problem", result, err)
	}
}

func TestARefusalEndsTheRunAndLeavesNoQueue(t *testing.T) {
	c := &failingCluster{reason: &amqp091.Error{Code: amqp091.AccessRefused, Server: true}}
	if _, err := c.play(t); !errors.Is(err, c.reason) || len(c.deleted) != 1 {
		t.Errorf("got %v after %d deletions, want the refusal after one", err, len(c.deleted))
	}
}
