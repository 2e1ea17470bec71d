package limits

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// TestMessagesBeyondMemory sets a size limit of 128 MiB on a broker with 512 MiB of memory. The
// broker lowers the limit to fit its memory, and so refuses messages of 128 MiB. The broker must
// survive when many clients publish messages of the largest accepted size.
func TestMessagesBeyondMemory(t *testing.T) {
	systemtest.Suite(t)
	binary := systemtest.Binary(t)
	b := start(t, binary, 512<<20, "--max-message-size", "128MiB")
	if b.cage.dir == "" {
		testsupport.Impossible(t, "without a control group the broker doesn't know its limit")
	}
	check := append(b.cage.enter(0), binary, "serve", "--check", "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "-", "--max-message-size", "128MiB")
	said, err := exec.Command(check[0], check[1:]...).CombinedOutput()
	if want := "up to 32.0 MiB only: --max-message-size 128 MiB needs 2.0 GiB of memory"; err != nil || !strings.Contains(string(said), want) {
		t.Errorf("serve --check printed %s (error: %v), want %q", said, err, want)
	}
	if err := declareQueues(b, "large", 1, 1, false); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	body := make([]byte, 128<<20)
	if err := publishBody(ctx, b, "large0", body); err == nil || !strings.Contains(err.Error(), "larger than configured max size 33554432") {
		t.Fatalf("publishing a message of 128 MiB returned %v, want a refusal because of its size", err)
	}
	if err := inParallel(size(32, 3), func(int) error { return publishBody(ctx, b, "large0", body[:32<<20]) }); err != nil {
		t.Errorf("publishing messages of 32 MiB returned %v, want them confirmed", err)
	}
}

// publishBody publishes one message over a new connection, and waits for its confirm.
func publishBody(ctx context.Context, b *broker, queue string, body []byte) error {
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	defer connection.Close()
	closed := channel.NotifyClose(make(chan *amqp091.Error, 1))
	err = publishOne(ctx, channel, "", queue, body)
	if channel.IsClosed() {
		if why := <-closed; why != nil {
			return why
		}
	}
	return err
}
