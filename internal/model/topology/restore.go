package topology

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Restore reads a checkpoint. It returns the reader's error, or an error that wraps errMalformed.
func Restore(from io.Reader) (*State, error) {
	r := bufio.NewReaderSize(from, 64<<10)
	head := make([]byte, len(checkpointMagic)+1)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, cutShort(err)
	}
	if string(head) != checkpointMagic+string(rune(checkpointVersion)) {
		return nil, fmt.Errorf("%w: checkpoint begins with %q", errMalformed, head)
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
			// In place of a size, the end mark holds the number of records.
			if size != n {
				return nil, fmt.Errorf("%w: checkpoint of %d records ends after %d", errMalformed, size, n)
			}
			break
		}
		if size > maxRecord {
			return nil, fmt.Errorf("%w: checkpoint record %d of %d bytes", errMalformed, n, size)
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
		return nil, fmt.Errorf("%w: bytes after the checkpoint's end", errMalformed)
	}
	// s.applied must be 0 until here, so that users stay signed in to the web page. A user's cookies are valid only
	// with one number, the user's session epoch. Restoring a user sets that epoch to s.applied, and a second record
	// then raises it to the stored value. That record can't lower an epoch that began too high.
	s.applied = applied
	s.followPolicies(fx) // Apply the restored policies to the queues and exchanges.
	return s, nil
}

// cutShort turns an early EOF into errMalformed, and returns other errors unchanged.
func cutShort(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: checkpoint cut short", errMalformed)
	}
	return err
}

// badNumber handles an error from reading a uvarint. It returns I/O errors unchanged, and wraps
// other errors in errMalformed.
func badNumber(err error) error {
	var failed *fs.PathError
	err = cutShort(err)
	if errors.Is(err, errMalformed) || errors.As(err, &failed) {
		return err
	}
	return fmt.Errorf("%w: %v", errMalformed, err)
}

func (s *State) restoreRecord(kind opCode, b []byte, fx *Effects) error {
	r := varint.NewReader(b)
	switch kind {
	case opSession:
		id, sequence := entry.SessionID(r.Uvarint()), r.Uvarint()
		s.sessions[id] = sequence
		return r.Done(errMalformed)
	case opRelocateQueue, opArrival, opRelocation, opSetMove:
		return s.restoreHome(kind, &r, fx)
	case opPutVhost, opDeclareExchange, opDeclareQueue, opBind, opPutPolicy, opPutLimit,
		opPutUser, opPutHashedUser, opPutPermission, opPutTopicPermission, opKeepSessionKey, opRaiseSessionEpoch,
		opRaiseFormatLevel, opRequireFormatLevel, opForgetTransient, opRaiseRepairEpoch, opPutMembers, opSetAdmission,
		opPutParameter, opPutOwnedParameter, opAssignLink, opWithdrawBroker, opSwapMigration, opPutMigrationValue,
		opChangeSession, opRetain, opSetTopicKeys, opNoteDefinitions, opPinQueue, opJournal:
		// These records are ordinary ops.
	default:
		return fmt.Errorf("%w: kind %d", errMalformed, kind)
	}
	o := parseOp(kind, &r)
	if err := r.Done(errMalformed); err != nil {
		return err
	}
	if result := s.carryOut(o, fx); result.Code != OK {
		return fmt.Errorf("%w: %s: %s", errMalformed, result.Code, result.Name)
	}
	return nil
}

// Replace prepares s, which was restored from a checkpoint, to replace the old state. Callers cache access checks,
// routes and plans of links under the old state's version counters. So Replace raises the counters, which
// invalidates those caches. A caller may also still hold a *Queue from the old state. From now on, that *Queue
// reports the policies in s.
func (s *State) Replace(old *State) {
	// Access checks are cached under s.access, so it must exceed the old value.
	s.access += old.access + 1
	old.stamp.Add(1) // No route of the old state stays valid.
	// Plans of links are cached under s.linkDefinitions + s.access. The + 1 above already makes that sum rise.
	s.linkDefinitions += old.linkDefinitions
	s.links.Replace(old.links)
	s.hadPolicies = s.hadPolicies || old.hadPolicies
	for id, q := range s.registry.byID {
		if was := old.registry.byID[id]; was != nil {
			// Put the new policies into the old record's atomic pointer, and let both records share that pointer.
			was.policies.Store(q.policies.Load())
			q.policies = was.policies
		}
	}
}
