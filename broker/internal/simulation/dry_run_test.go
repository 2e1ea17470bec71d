package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// triedQueues lists the arguments of the queues d0, d1 and so on. The last one is a stream.
var triedQueues = []amqp091.Table{
	{}, {"x-max-priority": int32(3)}, {"x-queue-type": "quorum"}, {"x-max-length": int32(25), "x-overflow": "reject-publish"},
	{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": int32(1000)},
}

// trial makes random changes, each after its dry run.
type trial struct {
	*run
	draw    *rand.Rand
	channel *amqp091.Channel
	causes  map[string]bool // those that have discarded messages
}

// trialChange is a request to the HTTP API.
type trialChange struct {
	method, path string
	body         any
}

func TestADryRunCountsWhatTheChangeThenDiscards(t *testing.T) {
	playLate(t, 3, func(r *run) error {
		conn, channel, err := r.openAt(r.hosts[0])
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		tr := &trial{run: r, draw: rand.New(rand.NewPCG(1, 1)), channel: channel, causes: map[string]bool{}}
		return errors.Join(channel.Confirm(false), tr.play())
	})
}

func (tr *trial) play() error {
	for step := range 54 {
		if err := errors.Join(tr.fill(), tr.compare(tr.drawChange(step))); err != nil {
			return err
		}
	}
	tr.wait(20 * time.Second)
	if err := errors.Join(tr.fill(), tr.compare(trialChange{http.MethodPatch, "queues/%2F/d4/overrides", stage.Object{"max-age": "10s"}})); err != nil {
		return err
	}
	if len(tr.causes) != 4 {
		return fmt.Errorf("the changes have discarded messages by %v, want by a deletion, a purge, a length limit and retention", tr.causes)
	}
	return nil
}

// fill declares the queues, gives each some messages of random sizes and priorities, and leaves one of them unacked.
func (tr *trial) fill() error {
	for i, arguments := range triedQueues {
		name := fmt.Sprint("d", i)
		if _, err := tr.channel.QueueDeclare(name, true, false, false, false, arguments); err != nil {
			return err
		}
		var last *amqp091.DeferredConfirmation
		for range 1 + tr.draw.IntN(8) {
			m := amqp091.Publishing{Body: make([]byte, tr.draw.IntN(400)), Priority: uint8(tr.draw.IntN(8))}
			confirmation, err := tr.channel.PublishWithDeferredConfirm("", name, false, false, m)
			if err != nil {
				return err
			}
			last = confirmation
		}
		last.Wait()
	}
	_, _, err := tr.channel.Get(fmt.Sprint("d", tr.draw.IntN(len(triedQueues)-1)), false)
	return err
}

func (tr *trial) drawChange(step int) trialChange {
	queue, other := tr.draw.IntN(len(triedQueues)-1), tr.draw.IntN(len(triedQueues))
	settings := oneOf(tr.draw,
		stage.Object{"max-length": tr.draw.IntN(30)}, stage.Object{"max-length-bytes": tr.draw.IntN(5000)},
		stage.Object{"max-length": tr.draw.IntN(30), "max-length-bytes": tr.draw.IntN(5000)},
		stage.Object{"max-length": tr.draw.IntN(30), "overflow": oneOf(tr.draw, "drop-head", "reject-publish")},
		stage.Object{"message-ttl": 3_600_000})
	name := oneOf(tr.draw, "p", "q")
	policy := stage.Object{"vhost": "/", "name": name, "pattern": fmt.Sprintf("^d[%d%d]$", queue, other), "priority": tr.draw.IntN(3), "definition": settings}
	policyPath, queuePath := oneOf(tr.draw, "policies", "operator-policies")+"/%2F/"+name, fmt.Sprint("queues/%2F/d", queue)
	changes := []trialChange{
		{http.MethodPut, policyPath, policy},
		{http.MethodPatch, queuePath + "/overrides", settings},
		{http.MethodPut, fmt.Sprint("moves/%2F/", step), stage.Object{"queue": fmt.Sprint("d", queue), "to": fmt.Sprint("d", (queue+1)%4)}},
		{http.MethodPost, "definitions", stage.Object{"policies": []any{policy}}},
		{http.MethodDelete, queuePath + "/contents", nil},
		{http.MethodDelete, policyPath, nil},
		{http.MethodPatch, "queues/%2F/d4/overrides", stage.Object{"max-length-bytes": oneOf[any](tr.draw, nil, tr.draw.IntN(5000))}},
		{http.MethodPatch, queuePath + "/overrides", stage.Object{"max-length": nil, "max-length-bytes": false, "overflow": nil}},
		{http.MethodDelete, queuePath, nil},
	}
	return changes[step%len(changes)]
}

// lengths returns the number of messages in each queue, once the queues have come to rest.
func (tr *trial) lengths() (map[string]int, error) {
	tr.wait(300 * time.Millisecond)
	var queues []apitypes.Queue
	err := tr.APIAt(tr.hosts[0].Broker, http.MethodGet, "queues/%2F?columns=name,messages", nil, &queues)
	lengths := map[string]int{}
	for _, q := range queues {
		lengths[q.Name] = int(q.Messages)
	}
	return lengths, err
}

// compare demands that each queue loses as many messages as the dry run says.
func (tr *trial) compare(c trialChange) error {
	want, err := tr.lengths()
	if err != nil {
		return err
	}
	var found apitypes.DryRun
	at := oneOf(tr.draw, tr.hosts...).Broker
	dryError := tr.APIAt(at, c.method, "dry-run/"+c.path, c.body, &found)
	if err := tr.APIAt(at, c.method, c.path, c.body, nil); (err == nil) != (dryError == nil) {
		return fmt.Errorf("%v got %v, and its dry run got %v: want the same", c, err, dryError)
	}
	for _, loss := range found.Losses {
		if loss.Estimated || loss.Unknown {
			return fmt.Errorf("%v: the dry run has %+v, want exact numbers", c, loss)
		}
		want[loss.Queue] -= int(loss.Discarded)
		if loss.Discarded > 0 {
			tr.causes[loss.Cause] = true
		}
	}
	if found.Move != nil {
		if err := tr.awaitMove(c.path); err != nil {
			return err
		}
	}
	got, err := tr.lengths()
	if move := found.Move; move != nil {
		from, to := c.body.(stage.Object)["queue"].(string), c.body.(stage.Object)["to"].(string)
		if move.Estimated { // It must still lose nothing.
			move.Moved = want[from] - got[from]
		}
		want[from] -= move.Moved
		want[to] += move.Moved
	}
	for name, n := range want {
		if err == nil && got[name] != n {
			err = fmt.Errorf("%v: %s has %d messages, want %d by the dry run %+v (move: %+v)", c, name, got[name], n, found, found.Move)
		}
	}
	return err
}

func (tr *trial) awaitMove(path string) error {
	return tr.await("the move to end", func() error {
		var move apitypes.Move
		if err := tr.APIAt(tr.hosts[0].Broker, http.MethodGet, path, nil, &move); err != nil || move.State == apitypes.MoveFinished {
			return err
		}
		return fmt.Errorf("the move is %+v", move)
	})
}
