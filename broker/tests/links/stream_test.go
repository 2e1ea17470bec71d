package links

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var asStream = amqp091.Table{"x-queue-type": "stream"}

// A shovel with a limit replaces its consumer before the end, and must then go on behind its last message.
func TestAShovelCopiesAPartOfAStream(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.Declare("log", asStream)
	r.Declare("out", nil)
	r.PublishConfirmed("log", bt.Texts("a b c d e f g h i j")...)
	r.put(`"src-queue":"log","src-consumer-args":{"x-stream-offset":1},"src-prefetch-count":3,"src-delete-after":8,"dest-queue":"out"`)
	wait.For(t, "the shovel's end", func() bool {
		code, _ := bt.Try(t, r.broker, bt.Guest, "GET", "parameters/shovel/%2F/s", "")
		return code == 404
	})
	r.ExpectQueue("out", "b c d e f g h i")
	r.ExpectReady("log", 10)
}

func TestMessagesMoveIntoAStreamButNotOutOfIt(t *testing.T) {
	t.Parallel()
	r := newShovelRig(t)
	r.Declare("log", asStream)
	r.PublishConfirmed("in", bt.Texts("a b")...)
	if moved := bt.MoveAll(t, r.broker, "in", "log"); moved != 2 {
		t.Errorf("%d messages moved, want 2", moved)
	}
	r.ExpectReady("log", 2)
	bt.ExpectAnswer(t, r.broker, bt.Guest, "PUT", "moves/%2F/m", `{"queue":"log","to":"in"}`, 409, "is a stream")
}
