package survivor

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/queue"
)

// jumpStreams makes the streams among some queues leave out the offsets that the lost brokers may have given out. It
// spares the streams of traces, whose readers keep no offsets elsewhere. It returns the changes for the files.
func jumpStreams(known *topology.State, state *queue.Machine, queues ...entry.QueueID) []chunks.Change {
	if known.FormatLevel() < topology.RevisedLevel {
		return nil
	}
	return queue.JumpStreams(state, slices.DeleteFunc(queues, func(id entry.QueueID) bool {
		info, _ := state.Queue(id)
		return traces.IsStream(info.Settings.Name)
	}))
}
