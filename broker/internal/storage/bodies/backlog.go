package bodies

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/capture"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// Backlog iterates over a group's messages, for a backup. It is not safe for
// concurrent use.
type Backlog interface {
	// Complete adds the messages that the group has committed since the backlog was opened.
	Complete(context.Context) error
	Size() groupmsg.BacklogSize
	// Next returns the next messages in package backupfile's encoding, or io.EOF at the end. The bytes
	// are valid until the next call. The parts of streams come first: see backupfile.IsStreamPart.
	Next() ([]byte, error)
	Close()
}

const (
	// backlogBytes is the approximate number of bytes that Next returns.
	backlogBytes = 512 << 10
	// leaderTimeout is how long Backlog waits for a group's leader.
	leaderTimeout = 15 * time.Second
)

// Backlog returns the current messages of a group's selected queues, including all messages that
// were confirmed before the call. It reads the local replica of the group if that replica has caught up.
// If not, it reads another broker's replica. The group keeps running meanwhile.
//
// The request selects the queues. If it has Follow set, the caller must call Complete before it reads.
func (s *Source) Backlog(ctx context.Context, id entry.GroupID, r groupmsg.CopyRequest) (_ Backlog, err error) {
	if r.Index, err = s.commitBarrier(ctx, id); err != nil {
		return nil, err
	}
	b, err := s.captureHere(ctx, id, r)
	if err == nil {
		return b, nil
	}
	if errors.Is(err, capture.ErrCapturing) || s.Peers == nil {
		return nil, err
	}
	return s.captureElsewhere(ctx, id, r)
}

// commitBarrier commits an empty entry, and returns its index. A replica that has applied this entry also
// has all earlier commits.
func (s *Source) commitBarrier(ctx context.Context, id entry.GroupID) (index uint64, err error) {
	w := s.Gateways.Get(id)
	if w == nil {
		return 0, fmt.Errorf("no gateway to group %d", id)
	}
	waiting, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	o, err := w.SubmitAndWait(waiting, raftgroup.TakeOps())
	if err != nil {
		return 0, fmt.Errorf("group %d has no leader that a majority follows: %w", id, err)
	}
	return o.Index, nil
}

// ErrNoReplica is returned when this broker has no replica of a group and can't ask another broker.
var ErrNoReplica = errors.New("no replica on this broker")

func (s *Source) captureHere(ctx context.Context, id entry.GroupID, r groupmsg.CopyRequest) (*localBacklog, error) {
	g := s.Groups.Get(id)
	if g == nil {
		return nil, fmt.Errorf("group %d: %w", id, ErrNoReplica)
	}
	if err := g.AwaitApplied(r.Index); err != nil {
		return nil, err
	}
	c, err := g.Captures.Open(ctx, r.Part, func(q *queue.Settings) bool { return r.Selected.Has(q.Vhost, q.Name) })
	if err != nil {
		return nil, err
	}
	b := &localBacklog{Capture: c, id: id, group: g, source: s}
	b.streams.Files = g.Streams()
	if r.Follow {
		return b, nil
	}
	if err := b.completeAt(ctx, r.Index); err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// localBacklog reads this broker's replica of a group.
type localBacklog struct {
	*capture.Capture
	source  *Source
	group   *queuegroup.Group
	id      entry.GroupID
	taken   time.Time        // at or just after the moment from which the capture measures delays
	next    queue.Backlogged // the next message; valid only if b.more is true
	more    bool
	index   uint64          // index of the log entry in b.payload
	payload []byte          // nil if its read has failed
	damaged uint64          // index of the last entry that could not be mended
	mended  map[uint64]bool // the entries that were mended, and may have lost messages since the capture
	message backupfile.Message
	keys    queue.SeenKeys
	encoded []byte

	streams StreamParts
}

// Complete implements Backlog.
func (b *localBacklog) Complete(ctx context.Context) error {
	index, err := b.source.commitBarrier(ctx, b.id)
	if err != nil {
		return err
	}
	return b.completeAt(ctx, index)
}

// completeAt completes the capture once this replica has applied the given entry.
func (b *localBacklog) completeAt(ctx context.Context, index uint64) error {
	if err := b.group.AwaitApplied(index); err != nil {
		return err
	}
	if err := b.Capture.Complete(ctx); err != nil {
		return fmt.Errorf("group %d: %w", b.id, err)
	}
	b.taken = b.group.Replica.Clock.Date()
	b.streams.Left = b.Streams()
	b.more = b.Capture.Next(&b.next)
	return nil
}

// Size implements Backlog.
func (b *localBacklog) Size() groupmsg.BacklogSize {
	return groupmsg.BacklogSize{Messages: b.Messages(), Bytes: b.Bytes(), Delayed: b.Delayed(), Returned: b.Returned()}
}

// Next implements Backlog.
func (b *localBacklog) Next() ([]byte, error) {
	if cap(b.encoded) > 4*backlogBytes {
		b.encoded = nil // Drop a buffer that grew for a large message.
	}
	if len(b.streams.Left) > 0 {
		part, err := b.streams.Next(b.source.Context)
		if err != nil {
			return nil, fmt.Errorf("group %d: %w", b.id, err)
		}
		b.encoded = backupfile.AppendStreamPart(b.encoded[:0], part)
		return b.encoded, nil
	}
	for b.encoded = b.encoded[:0]; b.more && len(b.encoded) < backlogBytes; {
		if err := b.take(); err != nil {
			return nil, err
		}
		if b.message.Content == nil {
			b.encoded = backupfile.AppendLeftOut(b.encoded, b.message.Copies)
		} else {
			b.encoded = backupfile.AppendMessage(b.encoded, &b.message)
		}
	}
	for !b.more && len(b.encoded) < backlogBytes && b.NextKeys(&b.keys) {
		b.encoded = backupfile.AppendKeys(b.encoded, b.keys.Append(nil))
	}
	if len(b.encoded) == 0 {
		return nil, io.EOF
	}
	return b.encoded, nil
}

// take reads the next message, and records every queue that holds this message. Annotations become part
// of the content, so copies with other annotations are messages of their own. A damaged message has no content.
func (b *localBacklog) take() error {
	ref, annotations := b.next.Ref, b.next.Annotations
	content, err := b.soundContent(ref)
	if content != nil && annotations != "" {
		content, err = Annotated(content, annotations)
	}
	if err != nil {
		return fmt.Errorf("group %d: %w", b.id, err)
	}
	b.message.Content, b.message.Copies = content, b.message.Copies[:0]
	for b.more && b.next.Ref == ref && b.next.Annotations == annotations {
		one := &b.next
		b.message.Copies = append(b.message.Copies, CopyOf(one, b.taken))
		b.more = b.Capture.Next(one)
	}
	if b.source.isInherited(b.id, ref) {
		b.message.MarkRedelivered()
	}
	return nil
}

// Annotated is queue.Annotated for an encoded content.
func Annotated(encoded []byte, a entry.Annotations) ([]byte, error) {
	content, err := entry.ParseContent(encoded)
	if err != nil {
		return nil, err
	}
	content = queue.Annotated(content, a)
	return content.Append(nil), nil
}

// CopyOf returns a message's state in a backup, whose backlog was captured at the given time.
func CopyOf(m *queue.Backlogged, taken time.Time) backupfile.Copy {
	c := backupfile.Copy{
		Queue: m.Queue, Deliveries: m.Deliveries, Redelivered: m.Redelivered, Dropped: m.Dropped, Expires: m.Expires, Left: m.Left,
		Retry: m.Retry.Pause > 0, Acquired: m.Retry.Acquired,
	}
	if m.Delayed || m.Retry.Pause != 0 {
		c.Due = taken.Add(m.DueIn+m.Retry.Pause).UnixMilli() + 1 // It rounds up, so that no message is early.
	}
	return c
}

// soundContent is like content, but has a damaged entry mended. For a lost message, it returns neither content nor error.
func (b *localBacklog) soundContent(ref entry.Ref) ([]byte, error) {
	if ref.Index == b.damaged {
		return nil, nil
	}
	content, err := b.content(ref)
	if errors.Is(err, log.ErrDamaged) {
		if b.source.mended(b.source.Context, b.id, ref.Index, err) != nil {
			b.damaged = ref.Index
			return nil, b.source.Context.Err()
		}
		base.Put(&b.mended, ref.Index, true)
		content, err = b.content(ref)
	}
	if errors.Is(err, log.ErrNotFound) && b.mended[ref.Index] {
		return nil, nil
	}
	return content, err
}

// content returns a message's content. It reads whole entries while the messages come in log order.
func (b *localBacklog) content(ref entry.Ref) ([]byte, error) {
	if ref.Index < b.index {
		return b.ReadPart(ref)
	}
	if ref.Index > b.index || b.payload == nil {
		payload, err := b.Read(ref.Index)
		b.index, b.payload = ref.Index, payload
		if err != nil {
			return nil, err
		}
	}
	return ref.In(b.payload)
}
