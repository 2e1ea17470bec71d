package survivor

import (
	"context"
	"errors"
	"log/slog"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// The functions in this file rebuild a group's state from its log, without raft and without other brokers. A
// recovery, a promotion and a salvage all begin that way.

// replayRange applies a group's entries above one index, and up to another.
func replayRange(l *log.Log, g entry.GroupID, after, upto uint64, apply replicate.Apply) error {
	if upto <= after {
		return nil
	}
	return l.ReadRange(g, after+1, upto, func(e log.Entry) error {
		if e.Kind != 0 { // Skip membership changes: the members are about to be replaced.
			return apply(e.Term, e.Index, nil)
		}
		return apply(e.Term, e.Index, e.Payload)
	})
}

func applyToTopology(state *topology.State) replicate.Apply {
	return func(term, index uint64, payload []byte) error {
		state.SetTerm(term)
		return state.Apply(index, payload, new(topology.Effects))
	}
}

func applyToQueues(state *queue.Machine, streams *streamfiles.Copy) replicate.Apply {
	return func(_, index uint64, payload []byte) error {
		var fx queue.Effects
		err := state.Apply(index, payload, &fx)
		streams.Apply(fx.Streams, index)
		return err
	}
}

// streamsConfig returns the configuration for a group's stream files. It has no other replica to repair them from.
func streamsConfig(data datadir.Directory, g entry.GroupID) streamfiles.Config {
	return streamfiles.Config{
		Files: data.Files, Data: data.Path, Group: g, Logger: slog.New(slog.DiscardHandler), OnFailure: func(error) {},
		Fetch: func(context.Context, entry.GroupID, chunks.Query, uint64) (chunks.Run, error) {
			return chunks.Run{}, errors.New("there is no other replica")
		},
	}
}

// openStreams opens the streams' files, so that a replay can append the entries' messages to them. Those messages
// must be in the files before a new checkpoint replaces the entries.
func openStreams(config streamfiles.Config, state *queue.Machine) (*streamfiles.Copy, error) {
	forgetSegments(state, streamfiles.Dropped(config, state.Streams().Segments(), state.Applied()))
	return streamfiles.OpenAlone(config, state.Streams().Segments(), state.Applied())
}

// forgetSegments removes the given number of oldest segments from each stream's state. A segment is one file of a
// stream. A broker that catches up from a leader's checkpoint first deletes the segments that have expired at the
// leader. Its own, older state still lists them. If they stayed listed, no other broker could copy the group from
// this one.
func forgetSegments(state *queue.Machine, dropped map[entry.QueueID]int) {
	for q, n := range dropped {
		state.Streams().ForgetSegments(q, n)
	}
}
