package messaging

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// writer is the second goroutine of a connection: it lets the protocol encode the deliveries in the
// outbox, and writes all output. It also reads the message bodies, from disk if necessary, so that
// the groups' goroutines never have to read them.
//
// The writer takes the outbox's content in batches. A delivery arrives as a reference to its message, and passes
// these stages:
//
//  1. encode decides whether it goes out now, is skipped, or waits in heldBack. It reads the body.
//  2. appendDelivery gives it its tag, and puts its bytes into the buffer. The list "encoded" remembers their place.
//     Until the write, removeStale can take them out again, unless the delivery is partly written.
//  3. flush writes the buffer to the socket, and calls written for each delivery in that list.
//  4. credit reports the written deliveries to their groups, which may then deliver more.
type writer struct {
	service  *Service
	client   *clientInfo
	peer     Peer
	life     *lifecycle
	outbox   *output
	stalls   *stalls
	holding  *holding
	counters *counters
	context  context.Context // see newWriter

	bodies Bodies
	slot   slots.Slot
	// width gives the sizes of the current batch's writes. They are small while the broker has much unread output.
	width   *width
	buffer  []byte     // output that is not written yet
	counted int        // the buffer's bytes that are counted in the budget Output
	encoded []encoded  // the deliveries that are in the buffer
	large   loadedBody // the large body that is being written, and the memory that is reserved for it
	// unfinished lists the large deliveries that are partly written. Each waits until the flow control of its client,
	// which pulls, allows the next piece (see writer_large.go).
	unfinished []unfinished

	credited []*consumer // consumers that have not yet received credit for their written deliveries

	// epoch counts the pauses of this process, as by SIGSTOP, up to the writer's last check. A delivery of an
	// earlier epoch may be stale: the leader may have reassigned its message while this process was paused.
	epoch uint32
	// heldBack lists the deliveries that must wait: they may be stale (see stale.go), or the client's flow control or
	// the consumer's prefetch doesn't allow them yet.
	heldBack []delivery

	tally tally // counts for the current batch
	now   int64 // when the current batch was taken, in Unix nanoseconds
}

// encoded is a delivery whose bytes are buffer[from:to]. The range is empty for a large delivery,
// which is partly written already.
type encoded struct {
	delivery *delivery
	tag      uint64
	from, to int
}

// newWriter creates a connection's writer. When ctx ends, the writer stops waiting for other
// brokers.
func newWriter(ctx context.Context, c *Connection) *writer {
	w := &writer{service: c.service, client: &c.clientInfo, peer: c.peer, life: &c.life, outbox: &c.outbox, stalls: &c.stalls}
	w.holding = &c.holding
	w.counters = &c.counters
	w.width = wide
	w.context = ctx
	w.slot.Of = c.service.slots
	w.bodies = c.service.config.Bodies(ctx, &w.slot)
	return w
}

// run writes until the outbox ends, the socket fails, or the writer is idle and gives up its goroutine. In the last
// case, the outbox calls run again when there is new output.
func (w *writer) run() {
	var out outgoing
	for {
		var ok bool
		if out, ok = w.outbox.Take(out, w.reportCounts); !ok {
			return
		}
		w.slot.Begin()
		err := w.write(&out)
		w.slot.End()
		if err != nil {
			// The client is gone. giveUp ends the connection, but lets the reader handle the requests that have already
			// arrived.
			w.life.giveUp(fmt.Errorf("write: %w", err))
			for ok { // Drop the remaining output, so that the reader doesn't wait for it.
				out, ok = w.outbox.Take(out, w.reportCounts)
			}
			return
		}
	}
}

// reportCounts moves the counts of the last batch to the shared counters. REQUIRES: the outbox's lock is held.
func (w *writer) reportCounts(isIdle bool) {
	w.tally.moveTo(&w.counters.sum)
	if isIdle && cap(w.tally.entries) > 1 {
		w.tally.entries = nil // An idle connection must stay small.
	}
}

// write writes one batch from the outbox. Even after an error, it frees the batch's memory, and gives credit for the
// written deliveries.
func (w *writer) write(out *outgoing) error {
	pooled := w.borrowBuffer()
	if len(out.Deliveries) > 0 || len(w.heldBack) > 0 {
		w.now = time.Now().UnixNano()
	}
	w.epoch = w.service.config.Pause.Epoch()
	err := w.writeBatch(out)
	w.freeMemory(pooled)
	w.credit()
	return err
}

// borrowBuffer takes the buffer for one batch from a pool, so that an idle connection holds none.
func (w *writer) borrowBuffer() (pooled *[]byte) {
	w.width = w.service.held.width()
	pooled = w.width.takeBuffer()
	w.buffer = (*pooled)[:0]
	// append may replace the buffer with a larger one. Clear this reference, so that the old buffer can then be
	// collected even while a write blocks.
	*pooled = nil
	w.countBuffer()
	return pooled
}

// freeMemory undoes borrowBuffer, and frees the bodies.
func (w *writer) freeMemory(pooled *[]byte) {
	*pooled, w.buffer = w.buffer, nil
	w.width.giveBuffer(pooled)
	w.countBuffer()
	w.bodies.Release()
	w.freeBody()
	if cap(w.encoded) > outbox.IdleDeliveries {
		w.encoded = nil
	}
}

// writeBatch retries the older output that had to wait, if the batch asks for that. It then writes the batch itself.
func (w *writer) writeBatch(out *outgoing) (err error) {
	if out.RetryHeldBack {
		err = w.retryWaiting()
	}
	w.bodies.Expect((*upcoming)(&out.Deliveries)) // Announce the bodies, so that they can be read ahead.
	if err != nil {
		return err
	}
	if err := w.writeSegments(out); err != nil {
		return err
	}
	return w.flush()
}

// retryWaiting continues the partly written deliveries, and then retries the held-back ones.
func (w *writer) retryWaiting() error {
	if err := w.writeUnfinished(); err != nil {
		return err
	}
	return w.writeHeldBack()
}

// writeSegments appends the control bytes (output that is encoded already) and the deliveries in their order, and
// writes the buffer whenever it is full.
func (w *writer) writeSegments(out *outgoing) error {
	control, deliveries := out.Control, out.Deliveries
	for _, s := range out.Segments {
		if err := w.appendBytes(control[:s.Control]); err != nil {
			return err
		}
		if s.Body != nil {
			if err := w.appendBody(s.Body); err != nil {
				return err
			}
		}
		if s.InOrder != nil {
			w.buffer = s.InOrder(w.buffer)
		}
		for i := range deliveries[:s.Deliveries] {
			if err := w.encode(&deliveries[i]); err != nil {
				return err
			}
			if err := w.flushFull(); err != nil {
				return err
			}
		}
		control, deliveries = control[s.Control:], deliveries[s.Deliveries:]
	}
	return nil
}

// encode appends a delivery with its content, skips it, or holds it back. An error ends all output.
func (w *writer) encode(d *delivery) error {
	to, channel := d.to, d.to.channel
	switch {
	case !channel.IsOpen() || !w.life.isRunning(): // The group requeues the message.
	case d.isEnd: // This is no message, but the answer to the consumer's cancel.
		w.encodeEnd(d)
	case to.heldBack > 0: // It must not overtake the consumer's earlier deliveries.
		w.holdBack(d)
	case d.epoch != w.epoch && !w.stillOwned(d): // It is stale, and stillOwned has held it back or skipped it.
	case channel.pull != nil && !channel.pull.HasRoom(): // The client's flow control allows no delivery.
		w.holdBack(d)
	case !to.channelQueue.window.admits(channel): // The consumer's prefetch is used up.
		w.holdBack(d)
	default:
		return w.loadAndAppend(d)
	}
	return nil
}

// loadAndAppend reads a delivery's content, and appends it. It may first wait for memory: for a large message (see
// writer_large.go), or for large headers.
func (w *writer) loadAndAppend(d *delivery) error {
	channel := d.to.channel
	isLarge := int(d.ref.Size) >= w.width.write
	if isLarge {
		if goesOn, err := w.prepareBody(d); !goesOn || !channel.IsOpen() {
			return err
		}
	}
	content, storedBody, err := w.load(d)
	if err != nil {
		if channel.IsOpen() { // It may have closed while the body was fetched from another broker.
			w.handleUnreadable(d, err)
		}
		// An error would make the writer drop its remaining output, including the close that tells the client why.
		return nil
	}
	if w.lacksRoomForHeaders(d, &content) {
		if goesOn, err := w.awaitOutputRoom(); !goesOn {
			return err
		}
		return w.encode(d) // The wait has freed the content, so start over.
	}
	if isLarge || len(content.Body) >= w.width.write {
		// The process may have been paused since encode looked, and flush can't take back a body whose first piece is
		// written. So check now: this flush updates w.epoch. After prepareBody, it has nothing to write.
		if err := w.flush(); err != nil {
			return err
		}
		if d.epoch != w.epoch && !w.stillOwned(d) {
			return nil
		}
	}
	return w.appendDelivery(d, content, storedBody)
}

// appendDelivery gives a delivery its tag, and lets the protocol append it.
func (w *writer) appendDelivery(d *delivery, content entry.Content, storedBody []byte) error {
	to, channel := d.to, d.to.channel
	// A consumer that pulls has two counts of credit: pull.credit is what the client allows, and "granted" is the part
	// of it that was passed on to the group. The delivery uses one unit of each.
	if channel.pull != nil {
		channel.pull.credit.Use(1)
		to.granted = max(to.granted-1, 0)
	}
	e := encoded{delivery: d, from: len(w.buffer)}
	if to.noAck {
		e.tag = channel.unacked.skip()
	} else {
		e.tag = channel.unacked.add(to.channelQueue, d.message, w.now)
	}
	if d.deliveries > 0 || d.acquired > 0 { // The message has come back to its queue before.
		content.Properties = d.withCounts(content.Properties)
	}
	if channel.tracer.isTapped() {
		channel.tracer.traceDelivery(d, &content, storedBody)
	}
	next := Delivery{
		Tag: e.tag, Consumer: to.tag, Get: to.get, Redelivered: d.redelivered, Remaining: d.remaining,
		Queue: to.channelQueue.queue.ID, Message: d.message, Handout: Handout{d.epoch},
		Exchange: content.Exchange, RoutingKey: content.RoutingKey, BCC: content.BCC, Sections: content.Sections,
		Properties: content.Properties, Size: len(content.Body), IsEncoded: d.isEncoded(&content), of: d,
	}
	if next.Size < w.width.write {
		next.Body = content.Body
	} else {
		next.LargeBody = content.Body
	}
	w.buffer = channel.sink.AppendDelivery(w.buffer, next)
	if next.LargeBody != nil {
		w.large.bytes = content.Body
		return w.appendLargeBody(unfinished{delivery: d, tag: e.tag, size: next.Size})
	}
	e.to = len(w.buffer)
	w.encoded = append(w.encoded, e)
	return nil
}

// content reads a delivery's content, which is valid until the next call.
func (w *writer) content(d *delivery) (content entry.Content, err error) {
	if d.to.stream != nil {
		stored, err := w.storedOf(d)
		if err != nil {
			return entry.Content{}, err
		}
		return w.shownTo(d.to, d.to.stream.content(d, stored)), nil
	}
	// lostBodies says that the queue was in another broker's memory, and has ended. That broker may have restarted, and
	// then uses the same references for other messages. So the body must not be fetched.
	if d.to.lostBodies.Load() {
		return entry.Content{}, log.ErrNotFound
	}
	content, err = w.storedContent(d)
	if w.hasLeftMemory(d) { // The read may have failed, or have found another message.
		content, err = entry.Content{}, log.ErrNotFound
	}
	for errors.Is(err, log.ErrNotFound) && w.locate(d) {
		content, err = w.storedContent(d)
	}
	if d.to.lostBodies.Load() { // The queue has ended during the fetch.
		return entry.Content{}, log.ErrNotFound
	}
	// A message is inherited if this site has taken it over from a lost site. That site may have delivered it.
	d.redelivered = d.redelivered || content.IsInherited
	if err == nil && d.annotations != "" {
		content = queue.Annotated(content, d.annotations)
	}
	return content, err
}

// handleUnreadable handles a message whose body can't be read. If the message may still exist, it closes the
// connection, which makes a queue requeue the message.
func (w *writer) handleUnreadable(d *delivery, err error) {
	q := d.to.queue
	if d.to.stream != nil {
		w.life.forceClosed(amqp.ConnectionForced("the message at offset %d of stream '%s' in vhost '%s' can't be read any more: %v",
			d.message, q.Name, q.Vhost, err))
		return
	}
	isOnDisk := d.group < entry.Volatile
	switch {
	case isOnDisk && errors.Is(err, gateway.ErrBodyUnavailable): // This broker lags, or is cut off.
		w.client.log.Warn("a message is not available on this broker", "queue", q.Name, "vhost", q.Vhost, "err", err)
		w.life.forceClosed(amqp.ConnectionForced("%s can't get the messages of queue '%s' in vhost '%s' in time: try another broker",
			w.service.config.Name, q.Name, q.Vhost).OfKind(amqp.KindLagging))
	case isOnDisk && !errors.Is(err, log.ErrNotFound): // For example, the disk is damaged.
		w.client.log.Error("a message can't be read", "queue", q.Name, "vhost", q.Vhost, "message", uint64(d.message), "err", err)
		w.life.Fail(amqp.InternalError("a message of queue '%s' in vhost '%s' can't be read", q.Name, q.Vhost))
	case d.to.get && isOnDisk && d.remaining > 0: // The message may have been set aside as damaged.
		w.getNext(d.to)
	case d.to.get: // In this case and the next, the message has left its queue, or the queue is deleted.
		w.answerGetEmpty(d.to)
	default:
		w.client.log.Debug("message was deleted before it was sent", "queue", q.Name, "message", d.message)
		w.skip(d.to)
	}
}

// answerGetEmpty answers a Get whose message can't be delivered.
func (w *writer) answerGetEmpty(to *consumer) {
	w.buffer = to.channel.sink.AppendEmpty(w.buffer)
}

// skip gives credit back for a delivery that is not written, so that the group can deliver another message. The client
// will never settle this delivery, so skip also frees its place in the prefetch that the channel's consumers share, if
// there is one.
func (w *writer) skip(to *consumer) {
	to.granted = max(to.granted-1, 0)
	w.addCredit(to)
	if channel := to.channel; !to.noAck && channel.prefetch.global.Load() > 0 {
		channel.prefetch.freeShared(1)
	}
}

// flushFull writes the buffer when it is full enough for one write.
func (w *writer) flushFull() error {
	if len(w.buffer) < w.width.write {
		return nil
	}
	return w.flush()
}

// flush writes the buffer, without the deliveries that have become stale since they were encoded.
// The body that Bodies.Content returned most recently may be freed during the write: see
// writer_large.go.
func (w *writer) flush() error {
	if epoch := w.service.config.Pause.Epoch(); epoch != w.epoch {
		w.epoch = epoch
		w.removeStale()
	}
	if len(w.buffer) > 0 {
		if err := w.writeBuffer(); err != nil {
			return err
		}
		w.buffer = w.buffer[:0]
	}
	for i := range w.encoded {
		w.written(&w.encoded[i])
	}
	clear(w.encoded)
	w.encoded = w.encoded[:0]
	return nil
}

// written counts a delivery that was written to the socket. If a consumer's delivery needs no ack, written adds it to
// those that writer.credit will settle.
func (w *writer) written(e *encoded) {
	d, to := e.delivery, e.delivery.to
	if d.isEnd {
		return
	}
	if to.stream != nil {
		w.writtenFromStream(d)
		return
	}
	if to.noAck && to.channel.tracer.hasTracedDeliveries() {
		to.channelQueue.traceWritten(d.message)
	}
	counts := w.tally.ofQueue(&to.channel.counts, to.queue)
	if d.redelivered {
		counts.Redeliver++
		w.service.noteRedelivery(d)
	}
	switch {
	case to.get:
		if to.written != nil {
			to.written()
		}
		to.channel.conn.supervisor.watch(to.timeout()) // The consumer timeout applies to a Get too.
		return
	case to.noAck:
		to.unsettled = entry.AppendID(to.unsettled, d.message)
		counts.DeliverNoAck++
	default:
		counts.Deliver++
	}
	w.addCredit(to)
}

// addCredit notes that one delivery of a consumer no longer waits for the socket.
func (w *writer) addCredit(to *consumer) {
	to.uncredited++
	w.list(to)
}

// list adds a consumer to those that writer.credit handles at the end of the batch.
func (w *writer) list(to *consumer) {
	if !to.listed {
		to.listed = true
		w.credited = append(w.credited, to)
	}
}

// credit reports written deliveries to the groups. A group stops delivering to a consumer that has maxUnwritten
// unreported deliveries. The time of the report depends on the consumer:
//
//   - One that pulls: afterPull decides, because the credit depends on the client's requests.
//   - No-ack: at once, because the report also settles the messages.
//   - Any other: once a quarter of maxUnwritten is unreported. With a limit of 512, one report covers 128 or more.
func (w *writer) credit() {
	for i, to := range w.credited {
		w.credited[i] = nil
		to.listed = false
		if to.channel.pull != nil {
			to.afterPull()
		} else if to.noAck || to.uncredited >= to.maxUnwritten/4 {
			to.channelQueue.buffer.group.Credit(to.id, to.uncredited, to.unsettled)
			to.uncredited, to.unsettled = 0, nil
		}
	}
	w.credited = w.credited[:0]
}
