// Package backlog lets operators browse single messages without changing them, and move them to
// other queues. It deletes them: see Store.Delete. It cancels and releases delayed messages: see
// Store.EndDelays. It also copies an exchange's recent history to a new binding: see Store.Replay.
//
// Browsing and moving run on the leader of the queue's group. Each request covers one part of the queue.
// The caller continues where the last answer ended, on whichever broker is the leader by then. Brokers
// keep no state between requests.
//
//	Browse   queuegroup.Operator.Browse lists the messages; their contents are read from the log
//	Move     1. claim some ready messages, so that no consumer gets them    queuegroup.Operator.Claim
//	         2. enqueue them in their target queues, each with a producer name and a sequence
//	            number that are derived from its source queue and its id; a full target refuses them
//	         3. settle the messages that arrived, and release the claim on the others
//
// If the leader is lost between steps 2 and 3, a message is in its source queue and may also be in
// its target queue. When the caller continues, the message is published again. The target queue
// recognizes the sequence number and drops the duplicate. The original is then settled.
package backlog

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// ErrNotHere is returned when another broker leads the queue's group.
var ErrNotHere = errors.New("messages: another broker leads the queue")

const (
	// pageSize is how many messages are listed at a time.
	pageSize = 256
	// partTime is the approximate time limit of one request.
	partTime = time.Second
	// partBytes is the approximate limit on the bytes of messages that one request returns or moves.
	partBytes = 2 << 20
)

// Config holds the store's dependencies.
type Config struct {
	base.Runtime
	// Clock gives the date. It may be nil.
	Clock *clustertime.Clock
	// AckQuorum is the default ack quorum of queues.
	AckQuorum string
	Layout    *placement.Layout
	Groups    *base.Table[entry.GroupID, *queuegroup.Group]
	Gateways  *base.Table[entry.GroupID, *gateway.Client]
	Metadata  *metadata.Store
	Bodies    *bodies.Source
	Tap       *traces.Tap // may be nil
	Room      *room.Gate
}

// Store browses and moves messages.
type Store struct {
	Config
	moving queueLocks
	heads  knownHeads
	// These semaphores have one element for each history that is being copied.
	largeReplays, smallReplays chan struct{}
}

func New(c Config) *Store {
	return &Store{Config: c, largeReplays: make(chan struct{}, maxLargeReplays), smallReplays: make(chan struct{}, maxSmallReplays)}
}

// Message is a browsed message.
type Message struct {
	queue.Browsed
	entry.Content      // a copy, owned by the caller
	Size          int  // size of the whole body, in bytes
	InStream      bool // the message's offset is its id minus 1, because no message has the id 0
}

// Selection selects messages of a queue.
type Selection struct {
	After entry.MessageID // only messages after this id
	Match string          // only messages that contain this text, ignoring case; "" for all
	// Delayed selects the delayed and paused messages instead of the others. Tag is the tag of After: see CutTag.
	Delayed bool
	Tag     string
	// Since selects only the messages that a stream has stored from this time on, in ms since 1970.
	Since int64
	// StreamOnly refuses another type of queue. Set it if After is an offset, or with Since.
	StreamOnly bool
	// Skip makes Browse treat each body as if it began behind this many bytes. Match still reads all of it.
	Skip int
}

// Part reports the progress of one request.
type Part struct {
	Looked int             // how many messages were examined
	Next   entry.MessageID // Selection.After for the next request; 0 at the end
	Tag    string          // the tag of the ids, if the messages are delayed
	// QueueTag changes whenever the queue numbers its messages anew. Only Browse sets it.
	QueueTag string
}

// Browse returns up to limit messages of a queue. Each body is cut to the given number of bytes.
func (s *Store) Browse(ctx context.Context, q *topology.Queue, wanted Selection, limit, bytes int) (list []Message, part Part, err error) {
	if q.Exclusive {
		return nil, part, errExclusive
	}
	tag := s.currentTag(q)
	if err := checkTag(tag, wanted.Tag, false); err != nil {
		return nil, part, err
	}
	size := 0
	keep := func(m *queue.Browsed, content *entry.Content) bool {
		content.Body = content.Body[min(wanted.Skip, len(content.Body)):]
		one := Message{Browsed: *m, Content: clone(content, bytes), Size: len(content.Body), InStream: q.IsStream()}
		size += len(one.Body) + len(one.Properties)
		list = append(list, one)
		return len(list) < limit && size < partBytes
	}
	switch {
	case q.IsStream() && !wanted.Delayed:
		part, err = s.eachInStream(ctx, q, wanted, keep)
	case wanted.StreamOnly:
		err = errNoStream
	default:
		part, err = s.each(ctx, q, wanted, false, keep)
	}
	part.QueueTag = tag
	return list, part, err
}

func clone(c *entry.Content, bytes int) entry.Content {
	own := func(b []byte) []byte { return append([]byte(nil), b...) }
	return entry.Content{Exchange: own(c.Exchange), RoutingKey: own(c.RoutingKey), Properties: own(c.Properties), Body: own(c.Body[:min(len(c.Body), bytes)])}
}

// ledGroup returns a queue's group, or nil unless this broker leads it.
func (s *Store) ledGroup(q *topology.Queue) *queuegroup.Group {
	if to := s.Gateways.Get(q.Group); to == nil || !to.IsLocal() {
		return nil
	}
	return s.Groups.Get(q.Group)
}

// hasMoved reports whether a queue has left the group that its record names. That group may have dropped the bodies.
func (s *Store) hasMoved(q *topology.Queue) bool {
	now := s.Metadata.QueueByID(q.ID)
	return now != nil && now.Group != q.Group
}

// each calls fn for the selected messages until fn returns false or partTime has passed. A
// message's content is valid only during the call. For byID, see queuegroup.Operator.Browse.
func (s *Store) each(ctx context.Context, q *topology.Queue, wanted Selection, byID bool, fn func(*queue.Browsed, *entry.Content) bool) (part Part, err error) {
	g := s.ledGroup(q)
	if g == nil {
		return part, ErrNotHere
	}
	var slot slots.Slot
	reader, matcher, until := s.Bodies.Reader(ctx, &slot), newMatcher(wanted), time.Now().Add(partTime)
	defer reader.Release()
	for part.Next = wanted.After; ; {
		var page []queue.Browsed
		if wanted.Delayed {
			part.Tag = s.currentTag(q)
			page, _, err = g.Operator.BrowseDelayed(ctx, q.ID, part.Next, pageSize)
		} else {
			page, err = g.Operator.Browse(ctx, q.ID, part.Next, pageSize, byID)
		}
		if err != nil {
			return part, err
		}
		for i := range page {
			m := &page[i]
			part.Next = m.ID
			part.Looked++
			content, err := reader.Content(q.Group, m.Ref)
			switch {
			case errors.Is(err, log.ErrNotFound) && s.hasMoved(q):
				return part, groupmsg.ErrMoved
			case errors.Is(err, log.ErrNotFound):
				continue // The message has left the queue meanwhile.
			case err != nil:
				return part, err
			}
			content = queue.Annotated(content, m.Annotations)
			content.Properties = queueargs.WithoutProducer(content.Properties)
			m.Redelivered = m.Redelivered || content.IsInherited
			if (matcher.matches(&content) && !fn(m, &content)) || time.Now().After(until) {
				return part, nil
			}
		}
		if len(page) < pageSize {
			part.Next = 0
			return part, nil
		}
	}
}
