package queue

import (
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// StreamNames returns a stream's stored offsets and then its producers, each in the order of their names.
// It costs O(names × log names). REQUIRES: the queue is a stream.
func (m *Machine) StreamNames(id entry.QueueID) []chunks.Named { return m.find(id).stream.names() }

func (s *streamState) names() (all []chunks.Named) {
	for i, names := range [...]namedNumbers{s.offsets, s.producers} {
		for name, n := range base.InKeyOrder(names) {
			all = append(all, chunks.Named{Producer: i == 1, Name: name, Value: n.value})
		}
	}
	return all
}
