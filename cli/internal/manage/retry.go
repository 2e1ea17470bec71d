package manage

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

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// RetryCommand returns the command "retry".
func RetryCommand() *cli.Command {
	return &cli.Command{
		Name: "retry", Usage: "move dead letters back to their original queues, or to another queue", ArgsUsage: "QUEUE",
		Description: `Moves each message to the queue named in its newest x-death entry, with the exchange
and routing key that it had there. A message stays in QUEUE if there is no such
queue, or if a consumer currently holds it. With --to, all messages move to one
queue.

If the command is interrupted or a broker is lost, run it again within a day: each
message still arrives exactly once. The user needs permission to read from QUEUE and
to write to the default exchange. Without --to, the user must also be allowed to
publish to each message's exchange with its routing key.

Examples:
   mirrormq retry orders.dead
   mirrormq retry orders.dead --match 'payment timeout'
   mirrormq retry orders.dead --to orders.check`,
		Flags: api.WithDefaultTimeout(api.Flags(
			&cli.StringFlag{Name: "vhost", Value: "/", Usage: "the queue's `VHOST`"},
			&cli.StringFlag{Name: "match", Usage: "only messages with this `TEXT` in their body, headers, routing key or exchange, ignoring case"},
			&cli.StringFlag{Name: "to", Usage: "move the messages to this `QUEUE` of the same vhost"},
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

// retried counts the outcomes of a retry.
type retried struct {
	Moved        int `json:"moved"`
	WithoutQueue int `json:"without_queue"`
	Refused      int `json:"refused"`
}

func retry(c *cli.Context) error {
	args, err := cmdline.Positional(c, "a queue")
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
	bar := ui.StartProgress(c.App.ErrWriter, !c.Bool("json"), func(time.Duration, int) string { return fmt.Sprintf("%d messages moved", moved.Load()) })
	err = eachPart(c, path, func(part *httpapi.Moved) {
		done.Moved, done.WithoutQueue, done.Refused = done.Moved+part.Moved, done.WithoutQueue+part.WithoutQueue, done.Refused+part.Refused
		moved.Store(int64(done.Moved))
	})
	bar.Stop()
	if err != nil {
		f := exit.Classify(err)
		return exit.Errorf(f.Code, "run it again to move the remaining messages; none is duplicated", "%s: %w", numbered(done.Moved, "message was moved", "messages were moved"), f.Err)
	}
	if err := ui.Report(c, done, "%s", done); err != nil || done.Refused == 0 {
		return err
	}
	return exit.Silently(exit.Undelivered)
}

// String describes how many messages were moved, and why others were not.
func (r retried) String() string {
	parts := []string{numbered(r.Moved, "message was moved", "messages were moved")}
	if r.WithoutQueue > 0 {
		parts = append(parts, numbered(r.WithoutQueue, "has no queue to go to and stays", "have no queue to go to and stay"))
	}
	if r.Refused > 0 {
		parts = append(parts, numbered(r.Refused, "was refused by a full queue", "were refused by a full queue"))
	}
	return strings.Join(parts, "; ")
}

func numbered(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// eachPart asks the broker to move the messages, one batch at a time. If a queue has no leader or
// no broker responds, it retries for up to unreachableTime.
func eachPart(c *cli.Context, path string, done func(*httpapi.Moved)) error {
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	request := retryRequest{To: c.String("to"), Match: c.String("match")}
	for answered := time.Now(); ; {
		var part httpapi.Moved
		err := api.WithTimeout(c, moveTime, func(ctx context.Context, a *api.Client) error {
			return a.Do(ctx, http.MethodPost, path, &request, &part)
		})
		var f *exit.Error
		switch {
		case err == nil:
			answered = time.Now()
			done(&part)
			if part.Next == nil {
				return nil
			}
			request.After, request.Until = *part.Next, part.Until
			continue
		case ctx.Err() != nil, !errors.As(err, &f), f.Code != exit.Connect && f.Code != exit.Timeout, time.Since(answered) > unreachableTime:
			return err
		}
		if base.Sleep(ctx, changePoll) != nil {
			return err
		}
	}
}

// moveTime is the timeout of one batch. It is long enough for a queue to have no leader for several
// seconds.
const moveTime = 40 * time.Second
