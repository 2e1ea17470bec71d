package apicommands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// LeaderCommand returns the command "leader".
func LeaderCommand() *cli.Command {
	return &cli.Command{
		Name:      "leader",
		Usage:     "print which broker leads a queue",
		ArgsUsage: "QUEUE",
		Description: `Leadership moves to another broker when the leader fails or stops. It moves back
once the original leader has caught up.

Examples:
   mirrormq leader orders
   kill -9 $(mirrormq leader orders --pid)     (see another broker take over)`,
		Flags: api.Flags(
			&cli.StringFlag{Name: "vhost", Value: "/", Usage: "the queue's `VHOST`"},
			&cli.BoolFlag{Name: "pid", Usage: "print the leader's process id instead of its name; --url must list all brokers"},
		),
		Action: nameAction("a queue", leader),
	}
}

// leaderPoll is the retry interval while a queue has no leader.
const leaderPoll = 100 * time.Millisecond

func leader(ctx context.Context, c *cli.Context, a *api.Client, queue string) error {
	var unknown error
	for {
		answer, err := leaderNow(ctx, c, a, queue)
		switch {
		case err == nil:
			return printLeader(c, answer)
		case errors.Is(err, errLeaderUnknown):
			unknown = err
		case unknown == nil || ctx.Err() == nil:
			return err
		}
		if base.Sleep(ctx, leaderPoll) != nil {
			return unknown
		}
	}
}

func printLeader(c *cli.Context, answer *leaderResult) error {
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, answer)
	}
	_, err := fmt.Fprintln(c.App.Writer, cmp.Or(answer.PID, answer.Node))
	return err
}

// errLeaderUnknown is returned when a queue has no leader yet, or its leader is not listed in
// --url.
var errLeaderUnknown = errors.New("its leader can't be reached")

func leaderNow(ctx context.Context, c *cli.Context, a *api.Client, queue string) (*leaderResult, error) {
	var q apitypes.Queue
	err := a.Get(ctx, api.QueuePath(c.String("vhost"), queue), &q)
	switch {
	case exit.IsNotFound(err):
		return nil, exit.Errorf(exit.NotFound, cmp.Or(ui.BlanksAround(queue, c.String("vhost")), "see mirrormq queues"), "there is no queue %q in vhost %q", queue, c.String("vhost"))
	case err != nil:
		return nil, err
	case q.Node == "" || q.State != "running":
		return nil, exit.Guessf(exit.Timeout, "see mirrormq status", "queue %q: %w", queue, errLeaderUnknown)
	}
	answer := &leaderResult{Name: queue, Vhost: c.String("vhost"), Node: q.Node}
	if !c.Bool("pid") {
		return answer, nil
	}
	if answer.PID = pidOf(ctx, c, q.Node); answer.PID == "" {
		return nil, exit.Errorf(exit.NotFound, "list all brokers: --url HOST:PORT,HOST:PORT",
			"queue %q is led by %s, which is not listed in %s: %w", queue, q.Node, brokerurl.InUse(c).Source, errLeaderUnknown)
	}
	return answer, nil
}

// pidOf returns the process id of the named broker, or "" if no broker in the command's list
// has that name. pidOf considers only listed brokers, because any other broker may run on another
// machine, and its process id would then be useless to the caller.
func pidOf(ctx context.Context, c *cli.Context, name string) string {
	urls, _ := brokerurl.URLs(ctx, c) // After an error, there is nobody to ask.
	for _, at := range urls {
		a, err := api.New(at)
		if err != nil {
			continue
		}
		var nodes []apitypes.Node
		_ = a.Get(ctx, "nodes?own=true", &nodes) // Ignore errors: a broker that is down can't be the leader.
		a.Close()
		for _, n := range nodes {
			if n.Name == name && n.PID != "" && n.PID != "0" { // A broker reports the process id 0 for other brokers.
				return n.PID
			}
		}
	}
	return ""
}

// leaderResult identifies a queue's leader.
type leaderResult struct {
	Name  string `json:"name"`
	Vhost string `json:"vhost"`
	Node  string `json:"node"`
	PID   string `json:"os_pid,omitempty"` // set only with --pid
}
