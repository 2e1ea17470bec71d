// Package shovels runs real shovels, federation links and moves in the simulated cluster. A troupe is one kind of
// simulated clients, and an actor is one such client. The ledger records their messages, and finds those that are
// lost, repeated or out of order. This troupe uses only the HTTP API.
//
// The troupe sets up lines. A line's links connect a source, to which all troupes publish, and a destination, from
// which all troupes consume. So the ledger judges the links like any other way from a publisher to a queue.
//
// A run has a few kinds of lines (kinds.go). Each line has a keeper, which watches and disturbs it through the HTTP
// API (keeper.go). Faults happen in the run's phase Stormy. In the later phase Calm the brokers are healthy, and in
// the phase Ending the publishers stop.
package shovels

import (
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// linesPerRun is small, because each line takes a share of the messages from the other routes.
const linesPerRun = 3

// role begins the names of all keepers.
const role = "link-"

const (
	changedBroker stage.Event = "a link changes its broker"
	restarted     stage.Event = "an operator restarts a link"
	redefined     stage.Event = "an operator changes a shovel"
	deletedItself stage.Event = "a shovel deletes itself after its count"
	moveRepeated  stage.Event = "a move of messages repeats a batch"
	moveStopped   stage.Event = "an operator stops a move of messages"
)

// Troupe defines the links, and plays their operators.
var Troupe = stage.Troupe{
	Name:    "shovels",
	Events:  append(obstacleEvents(), changedBroker, restarted, redefined, deletedItself, moveRepeated, moveStopped),
	Prepare: prepare,
	Cast:    cast,
}

func obstacleEvents() (events []stage.Event) {
	for _, k := range kinds {
		for _, o := range k.obstacles {
			events = append(events, o.event)
		}
	}
	return events
}

// prepare sets up linesPerRun lines of different, random kinds.
func prepare(a *stage.Actor) error {
	left := slices.Clone(kinds)
	for range linesPerRun {
		i := a.IntN(len(left))
		l := line{a, left[i]}
		left = slices.Delete(left, i, i+1)
		a.History.Note("the run has the line %s", l.name)
		if err := l.lay(); err != nil {
			return fmt.Errorf("the line %s: %w", l.name, err)
		}
	}
	return nil
}

// cast starts a keeper for each line that prepare has set up.
func cast(a *stage.Actor) {
	for _, k := range kinds {
		i := slices.IndexFunc(a.Routes, func(r *ledger.Route) bool { return r.Key == k.key() })
		if i < 0 {
			continue
		}
		a.Play(role+k.name, func(a *stage.Actor) {
			keeper := &keeper{line: line{a, k}, route: a.Routes[i], record: a.Routes[i].Queues[0].Link}
			keeper.play()
		})
	}
}
