package broker_test

import (
	"net/http"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// during runs a request while a move waits at its step. The request may wait for the move to go on.
func (m *stoppedMove) during(t *testing.T, request func() (int, string)) (answer string) {
	t.Helper()
	var status int
	var running sync.WaitGroup
	running.Go(func() { status, answer = request() })
	awaitBriefly(&running)
	m.finish(t)
	running.Wait()
	if status != http.StatusOK {
		t.Fatalf("got %d %s, want status 200", status, answer)
	}
	return answer
}

func TestABackupDuringAMoveHasEachMessageOnce(t *testing.T) {
	t.Parallel()
	_, b := startWithGroups(t, 2)
	stops, client := stopMovesOf(b), bt.NewClient(t, b)
	restored, reader := bt.StartWithClient(t)
	client.Declare("q", nil)
	client.PublishConfirmed("q", bt.Texts("unacked ready")...)
	client.PublishConfirmed("q", amqp091.Publishing{Body: []byte("delayed"), Headers: amqp091.Table{"x-delay": 3600000}})
	_, _, err := client.Get("q", false)
	bt.Must(t, err)
	for _, step := range moveSteps {
		for _, query := range []string{"", "?vhost=%2F&queue=q"} {
			saved := stops.stopAt(t, b, "q", 3-bt.GroupOf(t, b, "q"), step).during(t, func() (int, string) {
				return bt.Try(t, b, bt.Guest, http.MethodGet, "backup"+query, "")
			})
			t.Logf("restoring the backup%s of the step %s", query, step.name)
			bt.RestoreTo(t, restored, "", []byte(saved), http.StatusOK)
			bt.Request(t, restored, bt.Guest, http.MethodPost, "queues/%2f/q/delayed/release", `{"all":true}`, http.StatusOK)
			reader.ExpectQueue("q", "unacked ready delayed")
		}
	}
}

func TestARestoreDuringAMoveStoresEachMessageOnce(t *testing.T) {
	t.Parallel()
	_, b := startWithGroups(t, 2)
	stops, client := stopMovesOf(b), bt.NewClient(t, b)
	client.Declare("q", nil)
	client.PublishConfirmed("q", bt.Texts("a b c")...)
	saved := bt.BackupOf(t, b, "?vhost=%2F&queue=q")
	client.ExpectQueue("q", "a b c")
	for _, step := range moveSteps {
		t.Logf("restoring at the step %s", step.name)
		stops.stopAt(t, b, "q", 3-bt.GroupOf(t, b, "q"), step).during(t, func() (int, string) {
			return bt.Try(t, b, bt.Guest, http.MethodPost, "restore", string(saved))
		})
		client.ExpectQueue("q", "a b c")
	}
}
