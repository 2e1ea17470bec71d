package topology

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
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
	w.head, w.op = binary.AppendUvarint(append(w.head[:0], op[0]), uint64(len(op)-1)), op[:0]
	if _, w.err = w.w.Write(w.head); w.err == nil {
		_, w.err = w.w.Write(op[1:])
	}
}

// Checkpoint writes the state for Restore. It preserves the order in which queues were declared,
// because Route returns queues in that order. It does not preserve the order of other objects.
// Equal states produce equal bytes. O(n log n).
func (s *State) Checkpoint(to io.Writer) error { return s.Snapshot()(to) }

// Snapshot returns a function that writes the present state as Checkpoint does. Any goroutine may call it
// while the state changes. Snapshot encodes all but MQTT's state at once. That can be far larger than the
// rest, so it only takes pointers to them.
func (s *State) Snapshot() func(io.Writer) error {
	var encoded bytes.Buffer
	first := &checkpointWriter{w: &encoded}
	s.checkpointTopology(first)
	var snapshots []mqttSnapshot
	for _, name := range slices.Sorted(maps.Keys(s.vhosts)) {
		snapshots = append(snapshots, s.vhosts[name].snapshotMQTT())
	}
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
		for _, p := range h.policies.sorted() { // Policies come before queues, so that Restore gives each queue its final policy at once.
			w.recordChecked(AppendPutPolicy(w.op, &p))
		}
		for _, x := range slices.Sorted(maps.Keys(h.exchanges)) {
			if !h.exchanges[x].Predeclared {
				w.recordChecked(AppendDeclareExchange(w.op, &h.exchanges[x].Exchange))
			}
		}
	}
	queues := s.AllQueues()
	for _, q := range queues {
		w.recordChecked(AppendDeclareQueue(w.op, q))
		q.checkpointHome(w)
	}
	s.checkpointBindings(w, names, queues)
	s.checkpointUsers(w)
	s.checkpointLinks(w)
	s.checkpointMigration(w)
	s.checkpointJournal(w)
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
		w.record(AppendForgetTransient(w.op, s.restarts-1))
	}
	if s.repairEpoch > 0 {
		w.record(raiseRepairEpoch{s.repairEpoch}.append(w.op))
	}
	if s.members != nil {
		w.record(AppendPutMembers(w.op, s.members))
	}
	for _, broker := range s.Admitted() {
		w.record(AppendAdmit(w.op, broker, s.admissions[broker]))
	}
	if s.definitions != "" {
		w.record(AppendNoteDefinitions(w.op, s.definitions))
	}
	if s.topicKeys != (TopicKeys{}) {
		w.record(AppendSetTopicKeys(w.op, s.topicKeys))
	}
	if s.sessionKey != "" {
		w.record(AppendKeepSessionKey(w.op, s.sessionKey))
	}
}

// checkpointUsers writes users, permissions, topic permissions, limits and parameters.
func (s *State) checkpointUsers(w *checkpointWriter) {
	for _, u := range s.Users() {
		w.record(AppendPutUser(w.op, *u))
		if epoch := s.SessionEpoch(u.Name); epoch > 0 {
			w.record(AppendRaiseSessionEpoch(w.op, u.Name, epoch))
		}
	}
	for _, p := range s.Permissions() {
		w.record(AppendPutPermission(w.op, p))
	}
	for _, p := range s.TopicPermissions() {
		w.record(AppendPutTopicPermission(w.op, p))
	}
	for _, of := range s.Limited() { // Limits come after the queues, because a vhost may have more queues than its limit allows.
		limits := s.LimitsOf(of)
		for _, name := range slices.Sorted(maps.Keys(limits)) {
			w.record(AppendPutLimit(w.op, of, name, limits[name]))
		}
	}
	for _, p := range s.Parameters() {
		if p.Owner == "" {
			w.record(AppendPutParameter(w.op, p))
		} else {
			w.record(appendOwnedParameter(w.op, &p, s.Revision(p)))
		}
	}
}

// checkpointBindings writes bindings grouped by destination, with queues in the order of their
// declaration. A leaf of a routing index (see leaf.go) lists its queues in the same order. So
// Restore only has to append each queue to the leaf's list, which is cheap.
func (s *State) checkpointBindings(w *checkpointWriter, vhosts []string, queues []*Queue) {
	write := func(in []*binding) {
		for _, b := range slices.SortedFunc(slices.Values(in), compareBindings) {
			w.recordChecked(AppendBind(w.op, new(b.view())))
		}
	}
	for _, q := range queues {
		write(*q.in)
	}
	for _, name := range vhosts {
		h := s.vhosts[name]
		for _, x := range slices.Sorted(maps.Keys(h.exchanges)) {
			write(h.exchanges[x].in)
		}
	}
}

// Restore reads a checkpoint. It returns the reader's error, or an error that wraps ErrMalformed.
func Restore(from io.Reader) (*State, error) {
	r := bufio.NewReaderSize(from, 64<<10)
	head := make([]byte, len(checkpointMagic)+1)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, cutShort(err)
	}
	if string(head) != checkpointMagic+string(rune(checkpointVersion)) {
		return nil, fmt.Errorf("%w: checkpoint begins with %q", ErrMalformed, head)
	}
	applied, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, badNumber(err)
	}
	s := empty()
	fx := new(Effects)
	var record bytes.Buffer
	for n := uint64(0); ; n++ {
		kind, err := r.ReadByte()
		if err != nil {
			return nil, cutShort(err)
		}
		size, err := binary.ReadUvarint(r)
		if err != nil {
			return nil, badNumber(err)
		}
		if opCode(kind) == opEnd {
			if size != n {
				return nil, fmt.Errorf("%w: checkpoint of %d records ends after %d", ErrMalformed, size, n)
			}
			break
		}
		if size > maxRecord {
			return nil, fmt.Errorf("%w: checkpoint record %d of %d bytes", ErrMalformed, n, size)
		}
		// Grow the buffer as bytes arrive, so that a corrupt length can't cause a large allocation.
		record.Reset()
		if _, err := io.CopyN(&record, r, int64(size)); err != nil {
			return nil, cutShort(err)
		}
		if err := s.restoreRecord(opCode(kind), record.Bytes(), fx); err != nil {
			return nil, fmt.Errorf("checkpoint record %d: %w", n, err)
		}
		fx.Reset()
	}
	if _, err := r.ReadByte(); err != io.EOF {
		return nil, fmt.Errorf("%w: bytes after the checkpoint's end", ErrMalformed)
	}
	s.applied = applied // Set this last. Otherwise putUser would use the applied index as each user's session epoch.
	s.followPolicies(fx)
	return s, nil
}

// cutShort turns an early EOF into ErrMalformed, and returns other errors unchanged.
func cutShort(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: checkpoint cut short", ErrMalformed)
	}
	return err
}

// badNumber handles an error from reading a uvarint. It returns I/O errors unchanged, and wraps
// other errors in ErrMalformed.
func badNumber(err error) error {
	var failed *fs.PathError
	if err = cutShort(err); errors.Is(err, ErrMalformed) || errors.As(err, &failed) {
		return err
	}
	return fmt.Errorf("%w: %v", ErrMalformed, err)
}

func (s *State) restoreRecord(kind opCode, b []byte, fx *Effects) error {
	r := varint.NewReader(b)
	switch kind {
	case opSession:
		id, sequence := entry.SessionID(r.Uvarint()), r.Uvarint()
		s.sessions[id] = sequence
		return r.Done(ErrMalformed)
	case opRelocateQueue, opArrival, opRelocation:
		return s.restoreHome(kind, &r, fx)
	case opJournal, opSetAdmission:
	case opPutVhost, opDeclareExchange, opDeclareQueue, opBind, opPutUser, opPutPermission, opRaiseFormatLevel, opRequireFormatLevel, opForgetTransient, opRaiseRepairEpoch, opPutMembers, opPutPolicy, opPutLimit, opPutParameter, opPutTopicPermission, opPutHashedUser, opNoteDefinitions, opKeepSessionKey, opRaiseSessionEpoch,
		opPutOwnedParameter, opAssignLink, opWithdrawBroker, opSwapMigration, opPutMigrationValue, opChangeSession, opRetain, opSetTopicKeys:
	default:
		return fmt.Errorf("%w: kind %d", ErrMalformed, kind)
	}
	o := parseOp(kind, &r)
	if err := r.Done(ErrMalformed); err != nil {
		return err
	}
	if result := s.carryOut(o, fx); result.Code != OK {
		return fmt.Errorf("%w: %s: %s", ErrMalformed, result.Code, result.Name)
	}
	return nil
}
