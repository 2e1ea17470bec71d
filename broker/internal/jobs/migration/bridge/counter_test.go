package bridge

import (
	"errors"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

func TestOnlyAQueueThatHasAnsweredMayHoldUpTheSweep(t *testing.T) {
	done, errDown := make(chan struct{}), errors.New("the queue is down")
	close(done)
	c := counter{end: &pumps.End{Connection: &amqp091.Connection{Config: amqp091.Config{ChannelMax: 128}}}, late: map[string]*call{
		"silent": {start: time.Now().Add(time.Hour)}, "slow": {done: done}, "down": {done: done, err: errDown},
	}}
	for _, step := range []struct {
		queue string
		want  time.Duration
		err   error
	}{{"new", countPatience, nil}, {"silent", 0, errLate}, {"slow", countTimeout, nil}, {"down", 0, errDown}, {"down", countPatience, nil}} {
		if got, err := c.patienceFor(step.queue); err != step.err || (err == nil && got != step.want) {
			t.Errorf("the sweep waits %v for the queue %s (error: %v), want %v (error: %v)", got, step.queue, err, step.want, step.err)
		}
	}
}

func TestOwnConsumersCountAsDeadOnlyWhileANodeIsDead(t *testing.T) {
	for name, c := range map[string]struct {
		counted       []Side // the last count is taken while a node is dead
		since         time.Duration
		wantAtTheLast int
	}{
		"beside a client":             {[]Side{{Consumers: 2}, {Consumers: 2}}, 0, 1},
		"the old broker dropped it":   {[]Side{{Ready: 1}, {Consumers: 1}}, 0, 0},
		"the queue had no leader":     {[]Side{{}, {Consumers: 1}}, 0, 1},
		"a node dies only much later": {[]Side{{Consumers: 1}, {Consumers: 1}}, 2 * time.Hour, 0},
	} {
		q, isDead := &queue{dead: 1, died: time.Now().Add(-c.since)}, false
		config := &Config{MaxPause: time.Hour, HasDeadNode: func() bool { return isDead }}
		before := q.deadConsumers(c.counted[0], config)
		isDead = true
		if got := q.deadConsumers(c.counted[1], config); before != 0 || got != c.wantAtTheLast {
			t.Errorf("%s: %d and then %d consumers count as dead, want 0 and %d", name, before, got, c.wantAtTheLast)
		}
	}
}
