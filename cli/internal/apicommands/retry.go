package apicommands

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// RetryCommand returns the command "retry".
func RetryCommand() *cli.Command {
	return &cli.Command{
		Name: "retry", Usage: "move dead letters back to their queues, or to another queue", ArgsUsage: "QUEUE",
		Description: `Moves each message to the queue named in its newest x-death entry, with the exchange
and routing key that it had there. A message stays in QUEUE if there is no such
queue, or if a consumer currently holds it. With --to, all messages move to one
queue.

A full target gets no more messages, whatever its overflow mode. They stay in QUEUE,
and the command exits with 5.

The cluster runs the move, and the command waits for the result. Ctrl-C stops the
move. If the terminal is closed or a broker is lost, the move goes on. Each message
arrives exactly once.

The user needs permission to read from QUEUE and to write to the default exchange.
Without --to, the user must also be allowed to publish to each message's exchange
with its routing key. Any user who may read from QUEUE can list and stop its moves.

Examples:
   mirrormq retry orders.dead
   mirrormq retry orders.dead --match 'payment timeout'
   mirrormq retry orders.dead --to orders.check --detach
   mirrormq retry --list
   mirrormq retry orders.dead --stop`,
		Flags: api.SlowFlags(changeTime,
			&cli.StringFlag{Name: "vhost", Value: "/", Usage: "the queue's `VHOST`"},
			&cli.StringFlag{Name: "match", Usage: "only messages with this `TEXT` in their body, headers, routing key or exchange, ignoring case"},
			&cli.StringFlag{Name: "to", Usage: "move the messages to this `QUEUE` of the same vhost"},
			consent.YesFlag(),
			&cli.BoolFlag{Name: "detach", Usage: "start the move, and don't wait for its result"},
			&cli.BoolFlag{Name: "list", Usage: "list the running and recent moves of QUEUE, or of the whole vhost"},
			&cli.BoolFlag{Name: "stop", Usage: "stop the running moves of QUEUE"},
			&cli.StringFlag{Name: "name", Usage: "with --stop: stop only the move with this `NAME`"},
		),
		Action: retry,
	}
}

// retried counts the outcomes of a retry.
type retried struct {
	Moved        int                  `json:"moved"`
	WithoutQueue int                  `json:"without_queue"`
	Refused      int                  `json:"refused"`
	Full         []apitypes.FullQueue `json:"full,omitempty"`
	// Interrupted is set if the counts may be too low.
	Interrupted bool `json:"interrupted,omitempty"`
}

func retry(c *cli.Context) error {
	if err := checkRetryFlags(c); err != nil {
		return err
	}
	if c.Bool("list") && c.NArg() == 0 {
		return listMoves(c, "")
	}
	args, err := cmdline.Positional(c, "a queue")
	switch {
	case err != nil:
		return err
	case c.Bool("list"):
		return listMoves(c, args[0])
	case c.Bool("stop"):
		return stopMoves(c, args[0])
	}
	if err := checkTargetsAreSafe(c, c.String("to")); err != nil {
		return retried{}.failure(err, runAgain)
	}
	if err := confirmMove(c, args[0]); err != nil {
		return err
	}
	move, err := startMove(c, args[0])
	switch {
	case err != nil && c.Context.Err() != nil: // The cluster may have received the request.
		return leaveMove(c, move, err)
	case err != nil:
		return retried{}.failure(err, runAgain)
	case c.Bool("detach"):
		return ui.Report(c, move, "the move %s has started; see it with: %s", move.Name, retryCommandLine(move, "--list"))
	}
	return awaitMove(c, move)
}

// confirmMove asks at a terminal if a target may drop some messages as duplicates, or by its TTL. A move discards no others.
func confirmMove(c *cli.Context, queue string) error {
	if !consent.WouldAsk(c) {
		return nil
	}
	body, err := json.Marshal(apitypes.MoveRequest{Queue: queue, To: c.String("to"), Match: c.String("match")})
	if err != nil {
		return err
	}
	return consent.Before(c, http.MethodPut, "moves/"+url.PathEscape(c.String("vhost"))+"/new", body)
}

// checkRetryFlags refuses flags that contradict each other.
func checkRetryFlags(c *cli.Context) error {
	for _, mode := range []string{"list", "stop"} {
		for _, other := range []string{"stop", "detach", "to", "match"} {
			if c.Bool(mode) && other != mode && c.IsSet(other) {
				return exit.Usagef("--%s can't be combined with --%s", mode, other)
			}
		}
	}
	for _, flag := range []string{"to", "match"} { // An unset variable of a script must not select everything.
		if c.IsSet(flag) && c.String(flag) == "" {
			return exit.Usagef("--%s is empty: give it a value, or leave it out", flag)
		}
	}
	if c.IsSet("name") && (!c.Bool("stop") || c.String("name") == "") {
		return exit.Usagef("--name needs --stop and the name of a move")
	}
	return nil
}

const runAgain = "run it again to move the remaining messages; none is duplicated"

// failure returns the error of a retry that ended early.
func (r retried) failure(err error, hint string) error {
	f := exit.Classify(err)
	isStream := apitypes.KindOf(err) == amqp.KindIsStream
	lacksRights := f.Code == exit.Refused && f.Hint != ""                                                 // A refusal that may pass by itself has no hint.
	if hint == runAgain && (f.Code == exit.Usage || f.Code == exit.NotFound || isStream || lacksRights) { // The same line would fail again.
		hint = f.Hint
	}
	return exit.Errorf(f.Code, hint, "%s: %w", retried{Moved: r.Moved, Interrupted: r.Interrupted}, f.Err)
}

// report prints the result of a retry that reached its last message.
func (r retried) report(c *cli.Context) error {
	if err := ui.Report(c, r, "%s", r); err != nil || r.Refused == 0 {
		return err
	}
	const hint = "consume from the full queue or raise its limit, and run the command again; unacked and delayed messages count too"
	return exit.Errorf(exit.Undelivered, hint, "%s not moved", numbered(r.Refused, "message was", "messages were"))
}

// String describes how many messages were moved, and why others were not.
func (r retried) String() string {
	parts := []string{numbered(r.Moved, "message was moved", "messages were moved")}
	if r.WithoutQueue > 0 {
		parts = append(parts, numbered(r.WithoutQueue, "has no queue to go to and stays", "have no queue to go to and stay"))
	}
	if r.Refused > 0 {
		parts = append(parts, numbered(r.Refused, "was refused and stays", "were refused and stay"))
	}
	for _, full := range r.Full {
		parts = append(parts, fmt.Sprintf("queue %q has no room (%s)", full.Queue, full.Limit))
	}
	if r.Interrupted {
		parts = append(parts, "the move was interrupted on the way, so it may have moved more")
	}
	return strings.Join(parts, "; ")
}

func numbered(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
