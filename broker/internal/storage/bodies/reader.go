package bodies

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

// largeBuffer is the size above which a buffer is reused for large messages only.
const largeBuffer = 2 * raftgroup.MaxBatchBytes

// smallBuffers and largeBuffers hold the buffers of idle readers. If a client is slow, the broker
// reads a large message several times. Without a pool, each read would leave a large buffer as garbage.
var smallBuffers, largeBuffers sync.Pool

func buffersFor(size int) *sync.Pool {
	if size > largeBuffer {
		return &largeBuffers
	}
	return &smallBuffers
}

// Reader reads the contents of delivered messages, for one goroutine. It keeps the entry
// that it read last, because consecutive messages of a queue are usually in the same entry.
type Reader struct {
	source  *Source
	context context.Context
	slot    *slots.Slot
	group   entry.GroupID
	index   uint64 // index of the log entry in r.payload; 0 for none
	payload []byte
	buffer  []byte // backs r.payload, if this reader read the entry from the log
	// upcoming lists the deliveries that will be read next. r.passed is the index of the next
	// delivery in that list.
	upcoming gateway.UpcomingBodies
	passed   int
	// fetched holds the bodies that were last fetched from another broker. r.fetchedOf is their group.
	fetched      map[entry.Ref][]byte
	fetchedOf    entry.GroupID
	fetchedBytes int
	readsParts   bool // see StopReadingAhead
	order        readOrder
	session      entrySession // the last result of Session
}

func noGroup(g entry.GroupID) error { return fmt.Errorf("no group %d on this broker", g) }

// Content returns a message's content, which is valid until the next call.
//
// Errors: entry.ErrContent; log.ErrNotFound if the message has left its queue, also as damaged; other
// errors of the log; gateway.ErrBodyUnavailable if the local replica lags, or no broker with the body is reachable.
func (r *Reader) Content(g entry.GroupID, ref entry.Ref) (entry.Content, error) {
	encoded, err := r.readEncoded(g, ref)
	if err != nil {
		return entry.Content{}, err
	}
	content, err := entry.ParseContent(encoded)
	content.IsInherited = content.IsInherited || r.source.isInherited(g, ref)
	return content, err
}

func (r *Reader) readEncoded(g entry.GroupID, ref entry.Ref) ([]byte, error) {
	if w := r.source.Gateways.Get(g); w != nil {
		if b, ok := w.Inline.Take(ref); ok {
			return b, nil
		}
	}
	read := r.readRemote
	if r.source.has(g) {
		read = r.readLocal
	}
	b, err := read(g, ref)
	if err != nil && (!r.source.has(g) || errors.Is(err, errIncompleteReplica)) { // The local replica falls behind, or is gone.
		return r.readRemote(g, ref)
	}
	return b, err
}

// has reports whether bodies are read from this broker's replica of a group.
func (s *Source) has(g entry.GroupID) bool {
	return s.Groups.Get(g) != nil && (s.Peers == nil || s.Peers.IsVoter(g))
}

// Expect announces the deliveries that will be read next, in roughly that order.
func (r *Reader) Expect(upcoming gateway.UpcomingBodies) {
	r.upcoming, r.passed = upcoming, 0
	r.readsParts = false
}

// Size returns the bytes that the reader keeps in memory. Other readers may share some of them.
func (r *Reader) Size() int { return max(cap(r.buffer), len(r.payload)) + r.fetchedBytes }

// StopReadingAhead is like Release. Until the next Expect, the reader then reads and fetches single messages.
func (r *Reader) StopReadingAhead() {
	r.Release()
	r.readsParts = true
}

// Release frees the reader's buffers while its connection is idle.
func (r *Reader) Release() {
	r.index, r.payload, r.upcoming, r.fetched, r.session = 0, nil, nil, nil, entrySession{}
	r.fetchedBytes = 0
	if r.buffer != nil {
		buffer := r.buffer
		buffersFor(cap(buffer)).Put(&buffer)
		r.buffer = nil
	}
}

// readLocal reads a message from this broker's replica of the group, and has a damaged entry mended.
func (r *Reader) readLocal(g entry.GroupID, ref entry.Ref) ([]byte, error) {
	b, err := r.readStored(g, ref)
	if !errors.Is(err, log.ErrDamaged) {
		return b, err
	}
	r.slot.ReleaseDuring(func() { err = r.source.mended(r.context, g, ref.Index, err) })
	if err != nil {
		return nil, err
	}
	return r.readStored(g, ref)
}

// readStored reads a message as this broker's replica has it. Without delays it prefers whole
// entries: a requeue or a second queue also steps backwards, but the next messages are neighbours.
func (r *Reader) readStored(g entry.GroupID, ref entry.Ref) ([]byte, error) {
	scattered := r.order.isScattered(g, ref.Index)
	if r.index != ref.Index || r.group != g {
		group := r.source.Groups.Get(g)
		wantsPart := group != nil && (r.readsParts || (scattered && group.Delays.InUse()))
		if wantsPart && group.Applied() >= ref.Index {
			if _, recent := group.Replica.Bodies.Recent(ref.Index); !recent {
				return r.readPart(group, ref)
			}
		}
		if err := r.load(g, ref); err != nil {
			return nil, err
		}
	}
	return ref.In(r.payload)
}

// readPart reads one message from the log, without the rest of its entry.
func (r *Reader) readPart(group *queuegroup.Group, ref entry.Ref) (part []byte, err error) {
	r.index, r.payload = 0, nil // The payload may lie in the buffer.
	r.takeBuffer(ref)
	r.slot.ReleaseDuring(func() { part, r.buffer, err = group.Replica.Bodies.ReadPart(ref, r.buffer) })
	return part, err
}

// takeBuffer takes an idle reader's buffer, if this reader's buffer is too small for a message.
func (r *Reader) takeBuffer(ref entry.Ref) {
	if cap(r.buffer) < int(ref.Size) {
		if pooled, ok := buffersFor(int(ref.Size)).Get().(*[]byte); ok {
			r.buffer = *pooled
		}
	}
}

// load reads a message's log entry. It first waits until this broker's replica of the group has
// applied that entry.
func (r *Reader) load(g entry.GroupID, ref entry.Ref) error {
	index := ref.Index
	r.index, r.payload = 0, nil
	group := r.source.Groups.Get(g)
	if group == nil {
		return noGroup(g)
	}
	if group.Applied() < index && r.source.fallsBehind(g) {
		return errIncompleteReplica
	}
	if group.Applied() < index {
		var err error
		r.slot.ReleaseDuring(func() { err = group.AwaitApplied(index) })
		if err != nil {
			return err
		}
	}
	payload, ok := group.Replica.Bodies.Recent(index)
	if !ok {
		var err error
		r.slot.ReleaseDuring(func() { payload, err = r.readEntry(group, ref) })
		if err != nil {
			return err
		}
	}
	r.group, r.index, r.payload = g, index, payload
	return nil
}

// readEntry reads a message's entry from the log, or takes it from a cache that the readers share.
func (r *Reader) readEntry(group *queuegroup.Group, ref entry.Ref) (payload []byte, err error) {
	if ref.Size <= maxSharedMessage {
		if payload = r.source.shared.payload(group, ref.Index); payload != nil {
			return payload, nil
		}
	}
	r.takeBuffer(ref)
	if payload, err = group.Replica.Bodies.Read(ref.Index, r.buffer); err == nil {
		r.buffer = payload
	}
	return payload, err
}

// readRemote reads a message of a group that this broker has no replica of.
func (r *Reader) readRemote(g entry.GroupID, ref entry.Ref) ([]byte, error) {
	w := r.source.Gateways.Get(g)
	if w == nil || r.source.Peers == nil {
		return nil, noGroup(g)
	}
	if b, ok := r.fetched[ref]; ok && r.fetchedOf == g {
		return b, nil
	}
	refs := r.refsToFetch(w, g, ref)
	var bodies [][]byte
	var err error
	r.slot.ReleaseDuring(func() {
		bodies, err = r.source.fetch(r.context, g, refs)
		if errors.Is(err, log.ErrNotFound) && len(refs) > 1 {
			refs = refs[:1] // The error doesn't say which message is gone, so fetch only the one needed now.
			bodies, err = r.source.fetch(r.context, g, refs)
		}
	})
	if err != nil {
		return nil, err
	}
	r.fetchedOf, r.fetched = g, make(map[entry.Ref][]byte, len(refs))
	r.fetchedBytes = 0
	for i, body := range bodies {
		r.fetchedBytes += len(body)
		r.fetched[refs[i]] = body
	}
	return bodies[0], nil
}

// refsToFetch returns ref and the upcoming messages that also need fetching, up to maxFetchBytes.
func (r *Reader) refsToFetch(w *gateway.Client, g entry.GroupID, ref entry.Ref) []entry.Ref {
	refs, size := []entry.Ref{ref}, int(ref.Size)
	if r.upcoming == nil {
		return refs
	}
	for i := r.passed; i < r.upcoming.Len(); i++ {
		if of, at, _ := r.upcoming.At(i); at == ref && of == g {
			r.passed = i + 1
			break
		}
	}
	for i := r.passed; i < r.upcoming.Len(); i++ {
		of, at, any := r.upcoming.At(i)
		if size += int(at.Size); size > maxFetchBytes {
			break
		}
		if any && of == g && !w.Inline.Has(at) && !slices.Contains(refs, at) {
			refs = append(refs, at)
		}
	}
	return refs
}
