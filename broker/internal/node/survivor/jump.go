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
	return queue.JumpStreams(state, exceptTraces(state, queues))
}

// jumpPast is like jumpStreams for all of a group's streams, after the given number of recoveries. Each recovery may have
// made a stream jump, and the replica may have missed those jumps, or the whole stream. So it makes up for them.
func jumpPast(state *queue.Machine, recoveries uint64) (changes []chunks.Change) {
	for behind := exceptTraces(state, state.Queues()); len(behind) > 0; {
		changes = append(changes, queue.JumpStreams(state, behind)...)
		behind = slices.DeleteFunc(behind, func(id entry.QueueID) bool {
			info, isStream := state.Streams().Info(id, "")
			return !isStream || info.Next >= recoveries*chunks.JumpSize
		})
	}
	return changes
}

func exceptTraces(state *queue.Machine, queues []entry.QueueID) []entry.QueueID {
	return slices.DeleteFunc(queues, func(id entry.QueueID) bool {
		info, _ := state.Queue(id)
		return traces.IsStream(info.Settings.Name)
	})
}
