package apicommands

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// This file holds the parts of the command "retry" that deal with the moves that a cluster runs.

const (
	// movePoll is the interval between requests for the state of a move.
	movePoll = 100 * time.Millisecond
	// stopTime is how long the command waits for the last batch of a move that it has stopped.
	stopTime = 5 * time.Second
)

func movePath(m *apitypes.Move) string {
	return "moves/" + url.PathEscape(m.Vhost) + "/" + url.PathEscape(m.Name)
}

func outcomeOf(m *apitypes.Move) retried {
	return retried{m.Moved, m.WithoutQueue, m.Refused, m.Full, m.Interrupted}
}

// retryCommandLine returns the command that applies a flag to the moves of m's queue.
func retryCommandLine(m *apitypes.Move, flag string) string {
	return ui.CommandLine("retry", m.Vhost, []string{m.Queue}, flag)
}

// startMove starts a move, and returns the move even after an error. The command chooses the move's
// name, so that a repeated request starts no second move.
func startMove(c *cli.Context, queue string) (*apitypes.Move, error) {
	m := &apitypes.Move{Vhost: c.String("vhost"), Name: strings.ToLower(rand.Text()[:12]), Queue: queue}
	request := apitypes.MoveRequest{Queue: queue, To: c.String("to"), Match: c.String("match")}
	return m, api.CallPatiently(c, time.Now(), http.MethodPut, movePath(m), &request, m)
}

// awaitMove waits for the end of a move, and prints the result.
func awaitMove(c *cli.Context, m *apitypes.Move) error {
	var moved atomic.Int64
	bar := ui.StartProgress(c.App.ErrWriter, !c.Bool("json"), func(time.Duration, int) string {
		return ui.Plural(moved.Load(), "message") + " moved (Ctrl-C stops the move; closing the terminal doesn't)"
	})
	err := followMove(c, m, &moved)
	bar.Stop()
	switch {
	case err != nil:
		return leaveMove(c, m, err)
	case m.State == apitypes.MoveStopped:
		return outcomeOf(m).failure(fmt.Errorf("user %q stopped the move", m.StoppedBy), runAgain)
	case m.State == apitypes.MoveFailed:
		codes := map[int]int{
			http.StatusBadRequest: exit.Usage, http.StatusUnauthorized: exit.Refused, http.StatusNotFound: exit.NotFound, http.StatusConflict: exit.Refused,
		}
		return outcomeOf(m).failure(exit.Errorf(cmp.Or(codes[m.ErrorStatus], exit.Failure), "", "%s", m.Error), runAgain)
	}
	return outcomeOf(m).report(c)
}

// followMove updates m until the move has ended. It gives up only while the move is held up
// (m.Waiting): once the move has been held up for api.UnreachableTime, or once --timeout has passed.
func followMove(c *cli.Context, m *apitypes.Move, moved *atomic.Int64) error {
	begun, advanced := time.Now(), time.Now()
	for !m.HasEnded() {
		if err := base.Sleep(c.Context, movePoll); err != nil {
			return err
		}
		var now apitypes.Move
		if err := api.CallPatiently(c, begun, http.MethodGet, movePath(m), nil, &now); err != nil {
			return err
		}
		*m = now
		moved.Store(int64(m.Moved))
		if m.Waiting == "" {
			advanced = time.Now()
		} else if time.Since(advanced) > api.UnreachableTime || time.Since(begun) > c.Duration("timeout") {
			return exit.Errorf(exit.Timeout, "", "%s", m.Waiting)
		}
	}
	return nil
}

// leaveMove returns the error of a command that no longer waits for its move. After Ctrl-C, it stops
// the move first. The hint says whether the move goes on.
func leaveMove(c *cli.Context, m *apitypes.Move, cause error) error {
	goesOn := "the move goes on; see it with --list, or stop it with: " + retryCommandLine(m, "--stop")
	switch {
	case c.Context.Err() == nil && exit.IsNotFound(cause): // The move was deleted with its vhost.
		return outcomeOf(m).failure(cause, runAgain)
	case c.Context.Err() == nil:
		return outcomeOf(m).failure(cause, goesOn)
	case exit.Terminated(c.Context):
		return outcomeOf(m).failure(context.Canceled, goesOn)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), 2*stopTime)
	defer cancel()
	err := api.TryEach(ctx, c, func(ctx context.Context, a *api.Client) error { return stopMove(ctx, a, m) })
	if err != nil {
		return outcomeOf(m).failure(context.Canceled, "no broker has confirmed that the move is stopped; check with: "+retryCommandLine(m, "--list"))
	}
	return outcomeOf(m).failure(context.Canceled, "the move is stopped; "+runAgain)
}

// stopMove stops a move. It then updates m until the last batch has ended, for up to stopTime.
func stopMove(ctx context.Context, a *api.Client, m *apitypes.Move) error {
	if err := a.Do(ctx, http.MethodDelete, movePath(m), nil, m); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stopTime)
	defer cancel()
	for !m.HasEnded() && base.Sleep(ctx, movePoll) == nil {
		_ = a.Get(ctx, movePath(m), m) // The move stops anyway; only its last counts may be missing.
	}
	return nil
}

// fetchMoves returns the moves of a queue, or of the whole vhost if queue is "".
func fetchMoves(ctx context.Context, c *cli.Context, a *api.Client, queue string) (moves []apitypes.Move, err error) {
	err = a.Get(ctx, "moves/"+url.PathEscape(c.String("vhost"))+"?queue="+url.QueryEscape(queue), &moves)
	return moves, err
}

func listMoves(c *cli.Context, queue string) error {
	return api.WithTimeout(c, min(c.Duration("timeout"), api.BatchTime), func(ctx context.Context, a *api.Client) error {
		moves, err := fetchMoves(ctx, c, a, queue)
		if err != nil {
			return err
		}
		return printMoves(c, moves, "no moves")
	})
}

func stopMoves(c *cli.Context, queue string) error {
	name := c.String("name")
	return api.WithTimeout(c, min(c.Duration("timeout"), api.BatchTime), func(ctx context.Context, a *api.Client) error {
		moves, err := fetchMoves(ctx, c, a, queue)
		if err != nil {
			return err
		}
		moves = slices.DeleteFunc(moves, func(m apitypes.Move) bool { return (name != "" && m.Name != name) || (name == "" && m.HasEnded()) })
		if name != "" && len(moves) == 0 {
			return exit.Errorf(exit.NotFound, "--list shows the names", "queue %q has no move named %q", queue, name)
		}
		for i := range moves {
			err = errors.Join(err, stopMove(ctx, a, &moves[i]))
		}
		if err != nil {
			return err
		}
		return printMoves(c, moves, "no move is running")
	})
}

// printMoves prints a table of moves, or the given text if there are none.
func printMoves(c *cli.Context, moves []apitypes.Move, none string) error {
	header := []string{"NAME", "QUEUE", "TO", "USER", "STATE", "RESULT"}
	return printList(c, moves, none, header, func(m apitypes.Move) []string {
		result := outcomeOf(&m).String()
		if problem := cmp.Or(m.Error, m.Waiting); problem != "" {
			result += ": " + problem
		}
		return []string{m.Name, m.Queue, cmp.Or(m.To, "(original queues)"), m.Owner, m.State, result}
	})
}
