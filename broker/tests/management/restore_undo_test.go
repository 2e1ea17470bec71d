package management

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// A restore stalls, a client publishes to one of its queues, and then the restore fails.
func TestAFailedRestoreKeepsAQueueThatAClientHasPublishedTo(t *testing.T) {
	t.Parallel()
	from, to := bt.StartFormedCluster(t, 1).Brokers["b1"], bt.StartFormedCluster(t, 1).Brokers["b1"]
	source := bt.NewClient(t, from)
	source.Declare("used", nil)
	source.Declare("unused", nil)
	for range 10 {
		source.PublishConfirmed("unused", amqp091.Publishing{Body: bytes.Repeat([]byte("x"), 100_000)})
	}
	saved := bt.BackupOf(t, from, "")

	rest, stalled := io.Pipe()
	defer stalled.Close()
	upload := io.MultiReader(bytes.NewReader(saved[:len(saved)-1]), rest)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+to.HTTPAddr().String()+"/api/restore", upload)
	bt.Must(t, err)
	request.SetBasicAuth("guest", "guest")
	request.Close = true
	answer := make(chan string, 1)
	go func() {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			answer <- err.Error()
			return
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		answer <- string(text)
	}()
	queues := func() string { return bt.Request(t, to, bt.Guest, "GET", "queues?columns=name", "", 200) }
	wait.For(t, "the restore to create the queue", func() bool { return strings.Contains(queues(), `"used"`) })
	client := bt.NewClient(t, to)
	client.PublishConfirmed("used", amqp091.Publishing{Body: []byte("confirmed")})
	stalled.Close()

	testsupport.ExpectText(t, "the restore", <-answer, "still exist")
	if left := queues(); left != `[{"name":"used"}]` {
		t.Fatalf(bt.BrokenPromise+"the queues are %s, want only the one with the client's message", left)
	}
	client.ExpectQueue("used", "confirmed")
}
