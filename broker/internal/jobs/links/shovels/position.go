package shovels

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A shovel that reads a stream stores its position in the topology, and its next attempt goes on there, on any
// broker. The stored position passes a message only some time after the destination has confirmed that message. So a
// failure can repeat messages, but can't skip any.

const (
	// PositionPrefix begins the names of the positions, which the topology stores as hidden parameters.
	PositionPrefix = parameters.PositionPrefix
	// positionInterval is the shortest time between two commits of one shovel.
	positionInterval = time.Second
	// clockMargin is how far the source's clock may be behind this cluster's date.
	clockMargin = time.Minute
	// reachTimeout is how long a stream may take to deliver a message that it has.
	reachTimeout = 5 * time.Second
)

// position says where a shovel goes on in a stream. Its JSON is a stored format. The zero value means none.
type position struct {
	// Stream names the vhost, the stream and the shovel's x-stream-offset. The position is valid only while all
	// three stay the same.
	Stream string `json:"stream"`
	// Revision is the number that the topology gave the shovel's definition when it stored that definition.
	Revision uint64 `json:"revision"`
	// Offset names the next message to read. Until the first delivery, the shovel goes on at the time Since instead,
	// in Unix seconds, because AMQP offers no way to ask a stream which offset its next message will get.
	Since  int64 `json:"since,omitempty"`
	Offset int64 `json:"offset"`
	// Before is the checksum of the message before Offset, or 0. It tells the stream from a new one of the same name.
	Before uint32 `json:"before,omitempty"`
	// Local says that the stream is in this cluster.
	Local bool `json:"local,omitempty"`
}

func positionParameter(id linkstate.LinkID) parameters.Parameter {
	name := fmt.Sprintf("%s%x", PositionPrefix, sha256.Sum256([]byte(id.Name)))
	return parameters.Parameter{Vhost: id.Vhost, Component: parameters.RecordComponent, Name: name}
}

// storedPosition returns the JSON of a shovel's position, or "".
func storedPosition(s *topology.State, id linkstate.LinkID) string {
	return s.Parameters().Record(id.Vhost, positionParameter(id).Name).Value
}

// ShovelsOf returns the offsets at which shovels go on in a stream of this cluster. O(parameters).
func ShovelsOf(s *topology.State, vhost, stream string) map[linkstate.LinkID]uint64 {
	offsets := map[linkstate.LinkID]uint64{}
	for _, parameter := range s.Parameters().All() {
		if parameter.Component != parameters.ShovelComponent {
			continue
		}
		id := linkstate.LinkID{Vhost: parameter.Vhost, Name: parameter.Name}
		var p position
		_ = json.Unmarshal([]byte(storedPosition(s, id)), &p) // The text is empty before the first store.
		if p.Local && strings.HasPrefix(p.Stream, streamPrefix(vhost, stream)) {
			offsets[id] = uint64(p.Offset)
		}
	}
	return offsets
}

func streamPrefix(vhost, stream string) string { return fmt.Sprintf("%q %q ", vhost, stream) }

// AppendDelete appends the ops that delete a parameter. For a shovel, a second op deletes its position. Otherwise a
// new shovel of that name could skip messages. The caller should check only the first op's result.
func AppendDelete(dst []byte, p parameters.Parameter) []byte {
	p.Value = "" // Putting an empty value deletes a parameter.
	dst = topology.AppendPutParameter(dst, p)
	if p.Component != parameters.ShovelComponent {
		return dst
	}
	return topology.AppendPutParameter(dst, positionParameter(linkstate.LinkID{Vhost: p.Vhost, Name: p.Name}))
}

// forgetPosition deletes the position of a deleted shovel. As the shovel's Spec.CleanUp, it also runs for a shovel
// that was only changed, which keeps its position.
func forgetPosition(ctx context.Context, a *link.Attempt) error {
	old := positionParameter(a.ID)
	var isLeftOver bool
	a.Config.Metadata.View(func(s *topology.State) {
		old.Value = storedPosition(s, a.ID)
		isLeftOver = old.Value != "" && !slices.ContainsFunc(s.Parameters().All(), func(p parameters.Parameter) bool {
			return p.Vhost == a.ID.Vhost && p.Component == parameters.ShovelComponent && p.Name == a.ID.Name
		})
	})
	if !isLeftOver {
		return nil
	}
	// The op names the old value, so a late clean-up keeps the position of a new shovel with this name.
	_, err := a.Config.Metadata.Change(ctx, topology.AppendSwapRecord(nil, old, ""))
	return err
}

// hasFixedStart reports whether x-stream-offset names the same message at any time. Beginning there again
// skips nothing.
func (s *shovel) hasFixedStart() bool {
	start := s.consumerArgs[pumps.StreamOffset]
	_, isNumber := codec.Integer(start)
	return isNumber || start == "first"
}

// streamAt returns the value of position.Stream for the shovel's source.
func (s *shovel) streamAt(from *pumps.End) string {
	return streamPrefix(from.Vhost, s.from.queue) + fmt.Sprint(s.consumerArgs[pumps.StreamOffset])
}

// streamOver10 is like streamAt, for a source of AMQP 1.0.
func (s *shovel) streamOver10() string {
	uri, _ := pumps.ParseURI(s.from.uris[0]) // The definition is valid.
	return streamPrefix(uri.Vhost, s.from.address) + protocol10
}

// lastPosition returns the position that earlier attempts have left, on any broker. It may be of another stream.
func (s *shovelRun) lastPosition(a *link.Attempt) position {
	p := s.position
	if p == (position{}) {
		var stored string
		a.Config.Metadata.View(func(t *topology.State) { stored = storedPosition(t, a.ID) })
		_ = json.Unmarshal([]byte(stored), &p) // The text is empty before the first store.
	}
	return p
}

// bookmark keeps the position of one attempt.
type bookmark struct {
	run     *shovelRun
	attempt *link.Attempt
	from    *pumps.End // nil for a source of AMQP 1.0
	// readAt returns the stream's first message from an offset on, or nil if the source sends none in time.
	readAt func(ctx context.Context, offset int64, patience time.Duration) (*amqp091.Delivery, error)
	stream string // the vhost, the stream and the x-stream-offset, as in position.Stream
	// isStream is set if the source is known to be a stream. AMQP has no way to ask for a queue's type.
	isStream bool
	cursor   *pumps.StreamCursor // follows the offsets that the pump receives and acks

	// While the transfer runs, mu guards initial and run.position, and orders the commits.
	mu longlock.Mutex
	// initial is the position at which the attempt begins. store commits it for as long as the cursor has no
	// position of its own.
	initial position
}

// source10 is what a bookmark needs of a source of AMQP 1.0.
type source10 interface {
	MayHaveStreams() bool
	Peek(ctx context.Context, offset int64, patience time.Duration) (*amqp091.Delivery, error)
}

// newBookmark returns nil if the source is certainly no stream. The argument "from" is nil for a source of AMQP 1.0.
func (s *shovelRun) newBookmark(a *link.Attempt, source pumps.Source, from *pumps.End) *bookmark {
	if r, is10 := source.(source10); is10 && r.MayHaveStreams() {
		// The answer to the attach tells whether it is a stream. The cursor then calls markStart.
		b := &bookmark{run: s, attempt: a, readAt: r.Peek, stream: s.streamOver10()}
		b.cursor = &pumps.StreamCursor{Moved: make(chan struct{}, 1), OnStream: b.markStart}
		return b
	}
	if from == nil || s.from.queue == "" {
		return nil
	}
	b := &bookmark{run: s, attempt: a, from: from, isStream: s.consumerArgs[pumps.StreamOffset] != nil}
	if from.Local { // The source is in this cluster, so the topology knows its type.
		a.Config.Metadata.View(func(t *topology.State) {
			q := t.Queue(from.Vhost, s.from.queue)
			b.isStream = q != nil && q.IsStream()
		})
		if !b.isStream {
			return nil
		}
	}
	b.stream, b.readAt = s.streamAt(from), b.consumeAt
	b.cursor = &pumps.StreamCursor{Moved: make(chan struct{}, 1), OnStream: b.markStart}
	// Warn of skipped offsets only if they prove that messages were removed. A filter skips offsets too. So does a
	// stream of RabbitMQ, which stores its consumers' positions between the messages.
	if from.IsMirrorMQ() && s.consumerArgs["x-stream-filter"] == nil {
		b.cursor.OnGap = b.warnOfGap
	}
	return b
}

func (b *bookmark) warnOfGap(wanted, next int64) {
	b.attempt.Config.Logger.Warn("a stream has removed messages before its shovel read them",
		"vhost", b.attempt.ID.Vhost, "name", b.attempt.ID.Name, "stream", b.run.from.queue, "from", wanted, "next", next)
}

// keepDuring sets the cursor's start, and stores the position while the transfer runs.
func (b *bookmark) keepDuring(ctx context.Context, transfer func() error) error {
	err := pumps.AtSource(b.findStart(ctx))
	if err == nil {
		stop := b.storeWhileMoving(ctx)
		err = transfer()
		stop()
	}
	// ErrNoStream says that the source is an ordinary queue. Drop the position, or the queue would refuse each
	// further attempt's offset too.
	if errors.Is(err, pumps.ErrNoStream) {
		b.initial = position{}
	}
	b.store()
	return err
}

// findStart decides where the attempt begins. A queue refuses a consumer's offset, so a source gets a position only
// once it is known as a stream. A stream of RabbitMQ may be recognized only later, when it refuses the pump's first
// consumer. The cursor then calls markStart.
func (b *bookmark) findStart(ctx context.Context) error {
	b.initial = b.load()
	hasPosition := b.initial != position{}
	b.isStream = b.isStream || hasPosition
	if !b.isStream && b.from != nil && b.from.IsMirrorMQ() {
		err := b.tryOffset()
		if err != nil && !errors.Is(err, pumps.ErrNoStream) {
			return err
		}
		b.isStream = err == nil
	}
	if !b.isStream {
		return nil
	}
	b.cursor.Follow() // From now on, the cursor reads each delivery's offset.
	if b.initial.Offset > 0 {
		if err := b.checkOffset(ctx); err != nil {
			return err
		}
	}
	switch {
	case !hasPosition:
		b.markStart()
	case b.initial.Since != 0:
		b.cursor.Start = time.Unix(b.initial.Since, 0)
	default:
		b.cursor.Resume(b.initial.Offset, b.initial.Before)
	}
	return nil
}

// tryOffset starts a consumer with an offset, and returns ErrNoStream if the source is a queue. Use it only with
// MirrorMQ, whose queues refuse the offset before they deliver anything, in every release. Another broker's queue
// might ignore the offset, and would then count a delivery.
func (b *bookmark) tryOffset() error {
	ch, err := b.from.OpenChannel()
	if err != nil {
		return err
	}
	defer b.close(ch)
	_, err = b.peek(ch, "next")
	return err
}

// peek starts a consumer at an offset. It gets one message at most.
func (b *bookmark) peek(ch *pumps.WatchedChannel, offset any) (<-chan amqp091.Delivery, error) {
	if err := ch.Qos(1, 0, false); err != nil {
		return nil, ch.Explain(err)
	}
	deliveries, err := ch.Consume(b.run.from.queue, "", false, false, false, false, amqp091.Table{pumps.StreamOffset: offset})
	return deliveries, ch.Explain(err)
}

// close closes a channel at the source. It ignores a failure, because the next request to the source reports it.
func (b *bookmark) close(ch *pumps.WatchedChannel) {
	_ = b.from.CloseChannel(ch.Channel, pumps.LastAckTimeout)
}

// load returns the position that earlier attempts have left, if it still holds.
func (b *bookmark) load() position {
	p := b.run.lastPosition(b.attempt)
	// A new revision may be a new shovel of the same name, which wants all messages. A shovel with deleteAfter
	// counts its messages from x-stream-offset again.
	beginsAgain := p.Revision != b.run.revision || b.run.deleteAfter != deleteNever
	// Beginning again is safe only with a fixed start. A start such as "next" would skip messages.
	if p.Stream != b.stream || (beginsAgain && b.run.hasFixedStart()) {
		return position{}
	}
	return p
}

// checkOffset handles a stream that was deleted and declared again, and so counts from 0. The shovel would skip its
// messages up to the old offset. So the message before the position must still be the same, unless retention has
// removed it. If that message differs or doesn't come, checkOffset resets the position to the offset 0.
func (b *bookmark) checkOffset(ctx context.Context) error {
	last := b.initial.Offset - 1
	d, err := b.readAt(ctx, last, reachTimeout)
	if err != nil {
		return err
	}
	if d != nil {
		offset, _ := d.Headers[pumps.StreamOffset].(int64)
		isSame := b.initial.Before == 0 || b.initial.Before == pumps.StreamChecksum(d)
		// A later offset means that retention has removed the message.
		if offset > last || (offset == last && isSame) {
			return nil
		}
	}
	b.attempt.Config.Logger.Warn("a shovel's stream lacks the last message that has passed, so the shovel begins at its first message",
		"vhost", b.attempt.ID.Vhost, "name", b.attempt.ID.Name, "stream", cmp.Or(b.run.from.queue, b.run.from.address), "offset", last)
	b.initial.Offset = 0
	b.initial.Before = 0
	return nil
}

// consumeAt is bookmark.readAt for AMQP 0-9-1.
func (b *bookmark) consumeAt(ctx context.Context, offset int64, patience time.Duration) (*amqp091.Delivery, error) {
	ch, err := b.from.OpenChannel()
	if err != nil {
		return nil, err
	}
	defer b.close(ch)
	deliveries, err := b.peek(ch, offset)
	if err != nil {
		return nil, err
	}
	select {
	case d, isOpen := <-deliveries:
		if !isOpen {
			return nil, ch.Explain(pumps.ErrConnectionLost)
		}
		return &d, nil
	case <-time.After(patience):
		// The silence shows that the message is missing only if the source's broker still answers. Qos tests that.
		return nil, ch.Explain(ch.Qos(1, 0, false))
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// markStart stores the time at which the shovel first reads its stream. Without that time, a failure before the
// first delivery would skip the messages that are published until the next attempt. A shovel with a position or a
// fixed start needs no time. REQUIRES: the attempt has no delivery yet.
func (b *bookmark) markStart() {
	since := b.attempt.Config.Clock.Date().Add(-clockMargin)
	start, _ := b.run.consumerArgs[pumps.StreamOffset].(string)
	if age, isAge := fieldvalue.ParseAge(start); isAge { // A start such as "1h" asks for the messages of the last hour.
		since = since.Add(-age)
	}
	b.mu.Lock()
	if b.initial == (position{}) && !b.run.hasFixedStart() {
		// Since must be positive, because 0 means that the position is an offset.
		b.initial = position{Stream: b.stream, Revision: b.run.revision, Since: max(since.Unix(), 1)}
	}
	b.mu.Unlock()
	b.store()
}

// storeWhileMoving stores the cursor's positions, until the returned function is called.
func (b *bookmark) storeWhileMoving(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-b.cursor.Moved:
			case <-ctx.Done():
				return
			}
			b.store()
			if base.Sleep(ctx, positionInterval) != nil {
				return
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// store commits the position, unless it is stored already. After a failure the older position stays valid.
func (b *bookmark) store() {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.initial
	if offset, before, isKnown := b.cursor.Position(); isKnown {
		p = position{Stream: b.stream, Revision: b.run.revision, Offset: offset, Before: before, Local: b.from != nil && b.from.Local}
	}
	b.run.position = p
	parameter := positionParameter(b.attempt.ID)
	if p != (position{}) {
		text, _ := json.Marshal(p) // Strings and numbers can't fail.
		parameter.Value = string(text)
	}
	var ops []byte
	b.attempt.Config.Metadata.View(func(s *topology.State) { ops = b.opsToStore(s, parameter) })
	if ops == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), link.RequestTimeout)
	defer cancel()
	if _, err := b.attempt.Config.Metadata.Change(ctx, ops); err != nil {
		b.attempt.Config.Logger.Debug("can't store a shovel's position yet", "name", b.attempt.ID.Name, "err", err)
		b.cursor.Signal() // The goroutine of storeWhileMoving tries again.
	}
}

// opsToStore returns nil if there is nothing to store. A deleted shovel must not bring its position back. So an
// update is a compare-and-set. And a first position is stored only while the shovel's parameter has the revision
// that this attempt runs.
func (b *bookmark) opsToStore(s *topology.State, parameter parameters.Parameter) []byte {
	id := b.attempt.ID
	old := s.Parameters().Record(id.Vhost, parameter.Name)
	switch {
	case old.Value == parameter.Value:
		return nil
	case old.Value != "":
		return topology.AppendSwapRecord(nil, old, parameter.Value)
	case s.Parameters().Revision(parameters.Parameter{Vhost: id.Vhost, Component: parameters.ShovelComponent, Name: id.Name}) != b.run.revision:
		return nil
	}
	return topology.AppendPutParameter(nil, parameter)
}
