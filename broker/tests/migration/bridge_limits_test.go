package migration

import (
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// limitedQueues holds queues with room for three messages of one byte.
var limitedQueues = map[string]amqp091.Table{
	"drops":       {"x-max-length": 3},
	"bytes":       {"x-max-length-bytes": 3},
	"rejects":     {"x-max-length": 3, "x-overflow": "reject-publish"},
	"rejects-dlx": {"x-max-length": 3, "x-overflow": "reject-publish-dlx"},
}

func TestADrainWaitsForRoomInEachDirection(t *testing.T) {
	t.Parallel()
	for _, isBack := range []bool{false, true} {
		t.Run(fmt.Sprint("back=", isBack), func(t *testing.T) {
			t.Parallel()
			s := startSides(t)
			s.source.Ordered = []string{"bytes"}
			from, to := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
			if isBack {
				from, to = to, from
			}
			for queue, arguments := range limitedQueues {
				from.Declare(queue, arguments)
				to.Declare(queue, arguments)
				to.PublishConfirmed(queue, bt.Texts("a b")...)
				from.PublishConfirmed(queue, bt.Texts("c d e")...)
			}
			s.start()
			if isBack {
				s.request("back")
			}
			s.request("drain?force=true")
			for queue := range limitedQueues {
				q := s.awaitBridge(queue, "the bridge of "+queue+" waits for room", func(q apitypes.MigrationQueue) bool { return q.Full })
				if !strings.Contains(q.Problem, "max-length") {
					t.Errorf("the problem of %s is %q, want the limit's name", queue, q.Problem)
				}
			}
			got := map[string]string{}
			wait.Until(t, "all messages arrive", func() (err error) {
				for queue := range limitedQueues {
					for d, found, _ := to.Get(queue, true); found; d, found, _ = to.Get(queue, true) {
						got[queue] += string(d.Body)
					}
					if len(got[queue]) != 5 {
						err = fmt.Errorf("the queues gave %v, want 5 messages each", got)
					}
				}
				return err
			})
			if got["bytes"] != "abcde" {
				t.Errorf("the ordered queue gave %q, want abcde", got["bytes"])
			}
		})
	}
}

// The consumer's demand lets the bridge pass more messages at once than the queue here has room for.
func TestABridgeOnDemandPushesNoMessageOut(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.Declare("q", nil)
	old.PublishRange("q", 0, 200)
	s.start()
	bt.Request(t, s.here, bt.Guest, "PUT", "policies/%2F/short", `{"pattern":"^q$","definition":{"max-length":2}}`, 201)
	bt.Must(t, here.Qos(1, 0, false))
	deliveries := consumeWithAcks(here, "q", "slow", false)
	for want := range 200 {
		d := bt.Next(t, deliveries)
		if string(d.Body) != fmt.Sprint(want) {
			t.Fatalf(bt.BrokenPromise+"got message %s, want %d", d.Body, want)
		}
		bt.Must(t, d.Ack(false))
	}
}
