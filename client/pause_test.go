package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// The configured pauses are too long for the test to end.
func TestAChosenPauseReplacesTheConfiguredOneAndCountsAsAnAttempt(t *testing.T) {
	onBothKinds(t, func(t *testing.T, connect func() *client.Client) {
		c := connect()
		deadLettered(t, c)
		const pause = 20 * time.Millisecond
		for _, config := range []client.ConsumerConfig{
			{RetryPauses: []time.Duration{time.Hour, time.Hour}},
			{Retry: client.Retry{Attempts: 3, Min: time.Hour}, OnFailure: client.ThenDeadLetter},
		} {
			publish(t, c, "work", "1")
			var attempts []int
			begun := time.Now()
			stop := consume(t, c, "work", config, func(_ context.Context, d *client.Delivery) error {
				attempts = append(attempts, d.Attempt)
				return fmt.Errorf("billing: %w", client.RetryIn(pause, errors.New("busy")))
			})
			dead := next(t, c, "dead")
			testsupport.Must(t, stop())
			if took := time.Since(begun); fmt.Sprint(attempts) != "[1 2 3]" || took < 2*pause || dead.Attempt != 1 {
				t.Errorf("%+v: the attempts %v took %v, and the dead letter's is %d, want [1 2 3], two pauses and 1", config, attempts, took, dead.Attempt)
			}
		}
	})
}

func TestLaterMessagesPassAChosenPauseUnlessTheyHaveItsKey(t *testing.T) {
	t.Parallel()
	c := dial(t, mirrormqtest.Start(t).URL(), logged(t))
	declare(t, c, client.Queue{Name: "q", Arguments: client.Headers{"x-group-header": "key"}})
	p := producer(t, c, client.ProducerConfig{})
	for _, body := range []string{"a1", "a2", "b1"} {
		testsupport.Must(t, p.Publish(deadline(t), client.Message{RoutingKey: "q", Body: []byte(body), Headers: client.Headers{"key": body[:1]}}))
	}
	handled := make(chan string, 3)
	stop := consume(t, c, "q", client.ConsumerConfig{}, func(_ context.Context, d *client.Delivery) error {
		handled <- string(d.Body)
		if string(d.Body) == "a1" {
			return client.RetryIn(time.Hour, nil)
		}
		return nil
	})
	if got := await(t, handled, "a message") + await(t, handled, "another message"); got != "a1b1" {
		t.Errorf("the handler got %s, want a1b1", got)
	}
	testsupport.Must(t, stop())
	if len(handled) > 0 {
		t.Errorf("the handler also got %s, want it to wait", <-handled)
	}
}
