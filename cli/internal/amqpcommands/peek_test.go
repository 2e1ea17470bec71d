package amqpcommands

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestPeekChangesNothing(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	_, ch := clitest.Connect(t, url)
	for queue, arguments := range map[string]amqp091.Table{
		"auto-delete": nil,
		"limited":     {"x-queue-type": "quorum", "x-delivery-limit": 0},
		"retrying":    {"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000},
	} {
		_, err := ch.QueueDeclare(queue, true, queue == "auto-delete", false, false, arguments)
		testsupport.Must(t, err)
		c.Run(t, "a\nb\n", "publish", queue).Want(t, exit.OK)
		for range 4 {
			c.Run(t, "", "peek", queue).WantMessages(t, "a\nb\n").Want(t, exit.OK, "2 messages shown")
		}
		d, found, err := ch.Get(queue, false)
		if err != nil || !found || d.Redelivered || d.MessageCount != 1 {
			t.Errorf("%s: a get returned %+v and %v, want the first of two messages, never delivered", queue, d, err)
		}
		c.Run(t, "", "peek", queue).WantMessages(t, "a\nb\n").Want(t, exit.OK, "of which consumers hold 1")
	}
}

func TestPeekSelectsMessages(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	var all strings.Builder
	for i := range 2*maxPage + 500 {
		fmt.Fprintf(&all, "order %d\n", i)
	}
	c.Run(t, "", "queue", "declare", "s", "--type", "stream").Want(t, exit.OK)
	c.Run(t, "", "queue", "declare", "q").Want(t, exit.OK)
	for _, queue := range []string{"q", "s"} {
		c.Run(t, "", "peek", queue).Want(t, exit.Empty, "found no message")
		c.Run(t, all.String(), "publish", queue).Want(t, exit.OK)
		c.Run(t, "", "peek", queue).WantMessages(t, all.String()).Want(t, exit.OK, "2,500 messages shown")
		c.Run(t, "", "peek", queue, "-n", "2").WantMessages(t, "order 0\norder 1\n")
		c.Run(t, "", "peek", queue, "--match", "ORDER 2499").WantMessages(t, "order 2499\n")
		c.Run(t, "", "peek", queue, "--match", "invoice").Want(t, exit.Empty, `none of 2,500 messages in queue`)
	}
	c.Run(t, "", "peek", "s", "--offset", "2499", "-o", "offsets").WantMessages(t, "2499\torder 2499\n")
	c.Run(t, "", "peek", "s", "--offset", "1h", "-n", "1").WantMessages(t, "order 0\n")
	c.Run(t, "", "peek", "q", "--offset", "0", "-o", "offsets").Want(t, exit.Usage, "only a stream")
	c.Run(t, "", "peek", "missing").Want(t, exit.NotFound, `no queue "missing"`)

	c.Run(t, "", "publish", "q", "invoice 1", "--delay", "1h").Want(t, exit.OK)
	c.Run(t, "", "peek", "q", "--match", "invoice").Want(t, exit.Empty, "--delayed prints them")
	c.Run(t, "", "peek", "q", "--delayed").WantMessages(t, "invoice 1\n")
}

// A piece of a body may end within a character, and may be text although the whole body is not. Zeros take six times
// their size as JSON.
func TestPeekPrintsWholeBodies(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	_, ch := clitest.Connect(t, url)
	q := c.Queue(t)
	text, zeros := bytes.Repeat([]byte("€"), maxPiece), make([]byte, 3*maxPiece)
	bodies := [][]byte{[]byte("small"), text, zeros, zeros, text[:len(text)-1], {}, append([]byte{0xff}, text...)}
	for _, body := range bodies {
		testsupport.Must(t, ch.Publish("", q, false, false, amqp091.Publishing{Body: body}))
	}
	_, err := ch.QueueDeclarePassive(q, true, false, false, false, nil) // The answer follows the publishes.
	testsupport.Must(t, err)
	got := c.Run(t, "", "peek", q, "-o", "raw").Want(t, exit.OK, "7 messages shown").Stdout
	if want := bytes.Join(bodies, nil); got != string(want) {
		t.Errorf("peek printed %d bytes, want the %d bytes of the bodies, unchanged", len(got), len(want))
	}
}

func TestCommandsTellOfKeptDeadLetters(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	_, ch := clitest.Connect(t, url)
	for queue, arguments := range map[string]amqp091.Table{
		"full": {"x-max-length": 0, "x-overflow": "reject-publish"},
		"q":    {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "full", "x-message-ttl": 0},
	} {
		_, err := ch.QueueDeclare(queue, true, false, false, false, arguments)
		testsupport.Must(t, err)
	}
	c.Run(t, "a\nb\n", "publish", "q").Want(t, exit.OK)
	var shown string
	wait.For(t, "the queue to need attention", func() bool {
		shown = c.Run(t, "", "queue", "show", "q").Stdout
		return strings.Contains(shown, "Needs attention: waits for")
	})
	if want := "dead-letter queue\n  Consume the full dead-letter queue, or raise its limit.\n  The messages stay"; !strings.Contains(shown, want) {
		t.Errorf("queue show prints %q, want only the advice %q", shown, want)
	}
	c.Run(t, "", "peek", "q").Want(t, exit.Empty, "which has 2 kept dead letters")
	c.Run(t, "", "get", "q").Want(t, exit.Empty, "only 2 kept dead letters")
	c.Run(t, "", "queue", "delete", "q").Want(t, exit.OK, "deleted, with 0 messages and 2 kept dead letters")
}

func TestDeleteTellsOfUnackedMessages(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	_, ch := clitest.Connect(t, url)
	c.Run(t, "", "queue", "declare", "q").Want(t, exit.OK)
	c.Run(t, "a\nb\nc\n", "publish", "q").Want(t, exit.OK)
	_, _, err := ch.Get("q", false)
	testsupport.Must(t, err)
	c.Run(t, "", "queue", "delete", "q").Want(t, exit.OK, "deleted, with 2 messages and 1 unacked message")
}
