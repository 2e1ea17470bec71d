package command

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func retryCommand() *cli.Command {
	return &cli.Command{
		Name: "retry", Usage: "bring dead letters back to the queues where they have died, or to another one", ArgsUsage: "QUEUE",
		Description: `Each message goes back to the queue of its newest x-death entry, with the exchange and the
routing key that it had there. One without such a queue stays, and so do those that
consumers of QUEUE have just now. With --to all go to one queue.

Each message is there once, also if the command is interrupted or a broker is lost, and
then run again within a day. The user needs permission to read from QUEUE and to write to
the default exchange; without --to also to publish to each message's exchange with its key.

Examples:
   mirrormq retry orders.dead
   mirrormq retry orders.dead --match 'payment timeout'
   mirrormq retry orders.dead --to orders.check`,
		Flags: patient(apiFlags(
			&cli.StringFlag{Name: "vhost", Value: "/", Usage: "the queue's `VHOST`"},
			&cli.StringFlag{Name: "match", Usage: "only messages with this `TEXT` in their body, headers, routing key or exchange, in upper or lower case"},
			&cli.StringFlag{Name: "to", Usage: "bring them to this `QUEUE` of the same vhost"},
		), changeTime),
		Action: retry,
	}
}

// retryRequest is the body of a request to move messages.
type retryRequest struct {
	To    string `json:"to,omitempty"`
	Match string `json:"match,omitempty"`
	After string `json:"after,omitempty"`
	Until string `json:"until,omitempty"`
}

// retried is what a retry has done.
type retried struct {
	Moved    int `json:"moved"`
	Homeless int `json:"without_queue"`
	Refused  int `json:"refused"`
}

func retry(c *cli.Context) error {
	args, err := positional(c, "a queue")
	if err != nil {
		return err
	}
	path := "queues/" + url.PathEscape(c.String("vhost")) + "/" + url.PathEscape(args[0]) + "/messages/"
	if c.String("to") == "" {
		path += "retry"
	} else {
		path += "move"
	}
	var done retried
	var moved atomic.Int64
	bar := startProgress(c.App.ErrWriter, !c.Bool("json"), func(time.Duration, int) string { return fmt.Sprintf("%d messages have gone", moved.Load()) })
	err = eachPart(c, path, func(part *httpapi.Moved) {
		done.Moved, done.Homeless, done.Refused = done.Moved+part.Moved, done.Homeless+part.Homeless, done.Refused+part.Refused
		moved.Store(int64(done.Moved))
	})
	bar.stop()
	if err != nil {
		f := classify(err)
		return fail(f.code, "run it again for the others: what has gone is not doubled", "%s: %w", numbered(done.Moved, "message has gone", "messages have gone"), f.err)
	}
	if err := report(c, done, "%s", done); err != nil || done.Refused == 0 {
		return err
	}
	return &failure{exitUndelivered, errSilent, ""}
}

// String says what has happened, and what has not.
func (r retried) String() string {
	parts := []string{numbered(r.Moved, "message has gone", "messages have gone")}
	if r.Homeless > 0 {
		parts = append(parts, numbered(r.Homeless, "has no queue to go to and stays", "have no queue to go to and stay"))
	}
	if r.Refused > 0 {
		parts = append(parts, numbered(r.Refused, "has met a full queue", "have met a full queue"))
	}
	return strings.Join(parts, "; ")
}

func numbered(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// eachPart has the broker move part after part. While a queue has no leader, or no broker answers, it is asked again for
// unreachableTime.
func eachPart(c *cli.Context, path string, done func(*httpapi.Moved)) error {
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	request := retryRequest{To: c.String("to"), Match: c.String("match")}
	for answered := time.Now(); ; {
		var part httpapi.Moved
		err := withAPIFor(c, moveTime, func(ctx context.Context, a *api) error { return a.do(ctx, http.MethodPost, path, &request, &part) })
		var f *failure
		switch {
		case err == nil:
			answered = time.Now()
			done(&part)
			if part.Next == nil {
				return nil
			}
			request.After, request.Until = *part.Next, part.Until
			continue
		case ctx.Err() != nil, !errors.As(err, &f), f.code != exitConnect && f.code != exitTimeout, time.Since(answered) > unreachableTime:
			return err
		}
		select {
		case <-time.After(changePoll):
		case <-ctx.Done():
			return err
		}
	}
}

// moveTime is how long a part may take: a queue may have no leader for some seconds.
const moveTime = 40 * time.Second
