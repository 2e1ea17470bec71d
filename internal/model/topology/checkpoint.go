package topology

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"io"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

const (
	checkpointMagic   = "MQTOPO"
	checkpointVersion = 1
	// maxRecord limits the size of a record. The limit is larger than any op that an AMQP frame can
	// produce.
	maxRecord = 16 << 20
)

// checkpointWriter writes a checkpoint's records.
type checkpointWriter struct {
	w       io.Writer
	records uint64
	head    []byte // scratch buffer for a record's header
	op      []byte // scratch buffer to which the next op may be appended; always empty
	err     error  // the first error; never cleared
}

// record writes an encoded op, which starts with its code, as a record.
func (w *checkpointWriter) record(op []byte) { w.recordChecked(op, nil) }

// recordChecked is like record, for an op whose encoding may have failed.
func (w *checkpointWriter) recordChecked(op []byte, err error) {
	if w.err = cmp.Or(w.err, err); w.err != nil {
		return
	}
	w.records++
	// A record is the op with the length of its fields inserted after its code.
	w.head = binary.AppendUvarint(append(w.head[:0], op[0]), uint64(len(op)-1))
	w.op = op[:0] // The next op reuses this op's memory.
	if _, w.err = w.w.Write(w.head); w.err == nil {
		_, w.err = w.w.Write(op[1:])
	}
}

// Checkpoint writes the state for Restore. It preserves the order in which queues were declared,
// because Route returns queues in that order. It does not preserve the order of other objects.
// Equal states produce equal bytes. O(n log n).
func (s *State) Checkpoint(to io.Writer) error { return s.Snapshot()(to) }

// Snapshot returns a function that writes the present state as Checkpoint does. Any goroutine may call that
// function while the state changes. Snapshot encodes most of the state before it returns. But MQTT's sessions and
// retained messages can be far larger than the rest. They are immutable, so Snapshot only takes pointers to them,
// and the returned function encodes them.
func (s *State) Snapshot() func(io.Writer) error {
	var encoded bytes.Buffer
	first := &checkpointWriter{w: &encoded}
	s.checkpointTopology(first)
	snapshots := s.mqtt.snapshots()
	return func(to io.Writer) error {
		if first.err != nil {
			return first.err
		}
		buffered := bufio.NewWriterSize(to, 64<<10)
		w := &checkpointWriter{w: buffered, records: first.records}
		_, w.err = buffered.Write(encoded.Bytes())
		for i := range snapshots {
			snapshots[i].checkpoint(w)
		}
		if w.err != nil {
			return w.err
		}
		if _, err := buffered.Write(binary.AppendUvarint([]byte{byte(opEnd)}, w.records)); err != nil {
			return err
		}
		return buffered.Flush()
	}
}

// checkpointTopology writes the checkpoint's head, and all records except those of MQTT's state.
func (s *State) checkpointTopology(w *checkpointWriter) {
	head := append([]byte(checkpointMagic), checkpointVersion)
	_, w.err = w.w.Write(binary.AppendUvarint(head, s.applied))
	s.checkpointCluster(w)
	names := slices.Sorted(maps.Keys(s.vhosts))
	for _, name := range names {
		h := s.vhosts[name]
		w.record(AppendPutVhost(w.op, h.Vhost))
		for _, p := range h.policies.Sorted() { // Policies come before queues, so that Restore gives each queue its final policy at once.
			w.recordChecked(AppendPutPolicy(w.op, &p))
		}
		for _, x := range slices.Sorted(maps.Keys(h.exchanges)) {
			if !h.exchanges[x].Predeclared {
				w.recordChecked(AppendDeclareExchange(w.op, &h.exchanges[x].Exchange))
			}
		}
	}
	queues := s.registry.All()
	for _, q := range queues {
		w.recordChecked(AppendDeclareQueue(w.op, q))
		q.checkpointHome(w) // the state of the queue's relocation, if any
		if s.registry.IsPinned(q.ID) {
			w.record(AppendPinQueue(w.op, q.ID))
		}
	}
	s.vhosts.checkpointBindings(w, names, queues)
	checkpointUsers(w, &s.users)
	s.limits.checkpoint(w) // Limits come after the queues, because a vhost may have more queues than its limit allows.
	checkpointParameters(w, s.parameters)
	checkpointLinks(w, s.links)
	s.migration.checkpoint(w, s.parameters)
	s.recorder.checkpoint(w)
	// Store the last sequence number of each sender of submissions, so that duplicates are still recognized.
	for _, id := range slices.Sorted(maps.Keys(s.sessions)) {
		b := binary.AppendUvarint(append(w.op, byte(opSession)), uint64(id))
		w.record(binary.AppendUvarint(b, s.sessions[id]))
	}
}

// checkpointCluster writes the cluster-wide records.
func (s *State) checkpointCluster(w *checkpointWriter) {
	if s.formatLevel > 0 { // Checkpoints of version 0.1.0 have no such record.
		w.record(AppendRaiseFormatLevel(w.op, s.formatLevel))
	}
	if s.restarts > 0 {
		// s.restarts counts the restarts of the whole cluster. The op for such a restart sets that count to its
		// argument plus one. It also deletes the non-durable exchanges, but Restore has created none at this point.
		w.record(AppendForgetTransient(w.op, s.restarts-1))
	}
	if s.repairEpoch > 0 { // This counter rises when a leader undoes a half-finished change of a queue.
		w.record(raiseRepairEpoch{s.repairEpoch}.append(w.op))
	}
	if s.members != nil {
		w.record(AppendPutMembers(w.op, s.members))
	}
	for _, broker := range s.Admitted() {
		w.record(AppendAdmit(w.op, broker, s.admissions[broker]))
	}
	if s.definitions != "" { // the hash of the definitions file that was last applied at a start
		w.record(AppendNoteDefinitions(w.op, s.definitions))
	}
	if s.mqtt.topicKeys != (TopicKeys{}) {
		w.record(AppendSetTopicKeys(w.op, s.mqtt.topicKeys))
	}
	if key := s.users.SessionKey(); key != "" { // the key that signs the cookies of web sessions
		w.record(AppendKeepSessionKey(w.op, key))
	}
}

// checkpointUsers writes users, permissions and topic permissions.
func checkpointUsers(w *checkpointWriter, s *users.State) {
	for _, u := range s.All() {
		w.record(AppendPutUser(w.op, *u))
		if epoch := s.SessionEpoch(u.Name); epoch > 0 { // The user's web sessions are valid only with this number.
			w.record(AppendRaiseSessionEpoch(w.op, u.Name, epoch))
		}
	}
	for _, p := range s.Permissions() {
		w.record(AppendPutPermission(w.op, p))
	}
	for _, p := range s.TopicPermissions() {
		w.record(AppendPutTopicPermission(w.op, p))
	}
}

func (t *LimitTable) checkpoint(w *checkpointWriter) {
	for _, of := range t.Limited() {
		limits := t.Of(of)
		for _, name := range slices.Sorted(maps.Keys(limits)) {
			w.record(AppendPutLimit(w.op, of, name, limits[name]))
		}
	}
}

func checkpointParameters(w *checkpointWriter, s *parameters.State) {
	for _, p := range s.All() {
		if p.Owner == "" { // The owner is the user with whose rights the parameter's link runs.
			w.record(AppendPutParameter(w.op, p))
		} else {
			w.record(appendOwnedParameter(w.op, &p, s.Revision(p)))
		}
	}
}

// checkpointBindings writes bindings grouped by destination, with queues in the order of their
// declaration. An exchange lists the queues for each routing key in the same order (leaf.go). So Restore only has to
// append each queue to such a list, which is cheap.
func (vs vhosts) checkpointBindings(w *checkpointWriter, names []string, queues []*Queue) {
	write := func(in []*binding) {
		for _, b := range slices.SortedFunc(slices.Values(in), compareBindings) {
			w.recordChecked(AppendBind(w.op, new(b.view())))
		}
	}
	for _, q := range queues {
		write(*q.in)
	}
	for _, name := range names {
		h := vs[name]
		for _, x := range slices.Sorted(maps.Keys(h.exchanges)) {
			write(h.exchanges[x].in)
		}
	}
}
