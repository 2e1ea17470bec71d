package topology

import (
	"bytes"
	"encoding/binary"
	"math"
)

// Rehearsal applies ops to a copy of a state. So a dry run follows the same rules as the change itself.
type Rehearsal struct {
	checkpoint bytes.Buffer
	err        error
}

// NewRehearsal encodes the state, except MQTT's sessions and retained messages. Only this step needs the state's lock.
func NewRehearsal(s *State) *Rehearsal {
	r := new(Rehearsal)
	w := &checkpointWriter{w: &r.checkpoint}
	s.checkpointTopology(w)
	r.checkpoint.Write(binary.AppendUvarint([]byte{byte(opEnd)}, w.records))
	r.err = w.err
	return r
}

// Play builds the copy, shows it to the function "before", and applies the ops to it. It returns the changed copy, and
// the effects of the ops. Call it once. It takes as much time and memory as a Restore.
func (r *Rehearsal) Play(ops []byte, before func(*State)) (*State, *Effects, error) {
	if r.err != nil {
		return nil, nil, r.err
	}
	s, err := Restore(&r.checkpoint)
	if err != nil {
		return nil, nil, err
	}
	before(s)
	fx := new(Effects)
	batch := AppendSubmission(AppendBatch(nil, s.now), 0, math.MaxUint64, ops) // No session has used this number.
	return s, fx, s.Apply(s.applied+1, batch, fx)
}
