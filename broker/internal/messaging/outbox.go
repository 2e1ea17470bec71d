package messaging

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// outbox is where a connection's goroutines meet: the reader, the writer, waiting requests and the groups. It is
// the ordered queue of the output, which the writer drains. It also holds the state that must change in one step
// with that queue. For example, a consumer is removed and its end is queued in one step, so no delivery follows the end.
//
// One mutex guards all of it, so that a batch of deliveries or of confirms costs one lock. Only the outbox's methods
// take that mutex, and they are safe from any goroutine unless they require it. They stand in four files:
//
//	outbox.go             the queue, the writer's side, and the reasons for which the reader pauses
//	outbox_publishes.go   the submissions in flight, their confirms, and the counters
//	outbox_consumers.go   the consumers and their deliveries
//	outbox_leaving.go     a client that has left
//
// Control bytes and consumers' ends are bounded in bytes: the broker stops reading from the client
// that causes them. Deliveries are bounded in number, by consumer.maxUnwritten.
type outbox struct {
	closing base.Signal // IsClosing may have become true
	peer    Peer
	client  *clientInfo
	crowd   *budget.Budget // of all channels and consumers
	weight  atomic.Int64   // the part of it that is this connection's consumers

	mu struct {
		sync.Mutex
		// The output, and the writer's progress with it.
		next         outgoing
		confirms     []*Channel // the channels that have confirms to send
		unwritten    int        // bytes that the writer has taken and not written; see outgoing.uncredited
		takes        uint64     // number of batches that take has returned
		writing      bool       // the latest of those batches is being written
		recheckStale bool
		ending       bool // the writer ends when all is written
		dead         bool // nothing can be written any more
		rests        bool // the writer has no goroutine. Invariant: nothing waits, and neither ending nor dead is set

		// The reasons for which the reader waits, or must not wait.
		alarm           clientAlarm
		client          clientState
		unreadConsumers int  // see countUnreadConsumer
		closing         bool // the connection has failed, or the client has left and none of its publishes remain

		ends   *atomic.Int64 // see Connection.CountEndIn
		isOver bool          // the client has left, or the connection has begun to end

		inFlight
		totals    totals
		consumers map[queue.ConsumerID]*consumer
	}
	ready sync.Cond // there is something to write, or mu.ending or mu.dead is set
	room  sync.Cond // the reader should recheck whether it has to wait

	restart func()         // starts the writer's goroutine again; nil until startWriter
	writer  sync.WaitGroup // counts that goroutine

	checkRead atomic.Bool // the reader must call awaitReadable before it handles more input
	called    atomic.Bool // see callReader
	blocking  atomic.Bool // the state of mu.alarm is Blocking
}

// channelOutput is one channel's share of the outbox. The outbox's mutex guards it, so only the outbox's
// methods use it, and tally.advanceTo, which they call.
type channelOutput struct {
	counts         figures.Counters
	confirms       confirms
	dying          unfinishedRejections
	acks           unstoredAcks
	tags           map[string]*consumer
	sharedPrefetch sharedPrefetch
	// The client hears of a consumer's end only after the answer to its own deletion of the queue.
	deleting  entry.QueueID // the queue that the client is deleting on this channel
	cancelled []string      // the tags of the channel's consumers that this deletion has ended
}

func (o *outbox) init(peer Peer, client *clientInfo, crowd *budget.Budget) {
	o.peer = peer
	o.client = client
	o.crowd = crowd
	o.ready.L = &o.mu
	o.room.L = &o.mu
}

// send queues control bytes.
func (o *outbox) send(encode Encode) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.put(encode)
}

// sendIfOpen queues control bytes, unless the channel has failed or is closed.
func (o *outbox) sendIfOpen(ch *Channel, encode Encode) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if ch.IsOpen() {
		o.put(encode)
	}
}

// sendAfter queues control bytes that the writer can take only after f has returned. f must not call the outbox.
func (o *outbox) sendAfter(encode Encode, f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.put(encode)
	f()
}

// sendHeartbeat queues a heartbeat unless something else is about to be written.
func (o *outbox) sendHeartbeat() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.mu.next.segments) == 0 {
		o.put(o.peer.AppendHeartbeat)
	}
}

// sendInOrder implements Connection.SendInOrder.
func (o *outbox) sendInOrder(size int, encode Encode) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.putSegment(segment{inOrder: encode}, size)
}

// putSegment queues a segment that keeps so many bytes in memory. REQUIRES: mu held.
func (o *outbox) putSegment(s segment, size int) {
	if o.mu.dead || o.mu.ending {
		return
	}
	o.mu.next.segments = append(o.mu.next.segments, s)
	o.mu.next.ends += 1 + size/endBytes
	o.checkUncredited()
	o.signal()
}

// failConnection changes the state from Running to Closing and queues the close, in one step. It returns false
// if the state was not Running. In both cases the reader waits for nothing from now on.
func (o *outbox) failConnection(state *atomic.Uint32, e *amqp.Error) (failed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	failed = state.CompareAndSwap(Running, Closing)
	if failed {
		o.put(func(dst []byte) []byte { return o.peer.AppendClose(dst, e) })
	}
	o.mu.closing = true
	o.closing.Notify()
	o.room.Broadcast()
	return failed
}

// failChannel marks an open channel as failed and queues its close, in one step, so that sendIfOpen queues nothing
// behind the close. It returns false if the channel was not open.
func (o *outbox) failChannel(ch *Channel, e *amqp.Error) (failed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	failed = ch.state.CompareAndSwap(channelOpen, channelFailed)
	if failed {
		o.put(func(dst []byte) []byte { return ch.sink.AppendClose(dst, e) })
	}
	return failed
}

// put queues control bytes, unless mu.dead or mu.ending is set. REQUIRES: mu held.
func (o *outbox) put(encode Encode) {
	if o.mu.dead || o.mu.ending {
		return
	}
	before := len(o.mu.next.control)
	o.mu.next.control = encode(o.mu.next.control)
	n := len(o.mu.next.control) - before
	if n == 0 {
		return
	}
	if last := len(o.mu.next.segments) - 1; last >= 0 && o.mu.next.segments[last].control > 0 {
		o.mu.next.segments[last].control += n
	} else {
		o.mu.next.segments = append(o.mu.next.segments, segment{control: n})
	}
	o.checkUncredited()
	o.signal()
}

// putDelivery queues a delivery. REQUIRES: mu held.
func (o *outbox) putDelivery(d delivery) {
	if o.mu.dead || o.mu.ending {
		return
	}
	if o.mu.next.deliveries == nil {
		if spare, ok := spareDeliveries.Get().(*[]delivery); ok {
			o.mu.next.deliveries = *spare
		}
	}
	o.mu.next.deliveries = append(o.mu.next.deliveries, d)
	if d.isEnd {
		o.mu.next.ends++
		o.checkUncredited()
	}
	if last := len(o.mu.next.segments) - 1; last >= 0 && o.mu.next.segments[last].deliveries > 0 {
		o.mu.next.segments[last].deliveries++
	} else {
		o.mu.next.segments = append(o.mu.next.segments, segment{deliveries: 1})
	}
	o.signal()
}

// checkUncredited asks the reader to check for back-pressure once half of maxControlBytes is
// pending. REQUIRES: mu held.
func (o *outbox) checkUncredited() {
	if o.mu.next.uncredited() > maxControlBytes/2 {
		o.checkRead.Store(true)
	}
}

// startWriter runs the writer's loop on a goroutine: now, and again whenever a resting writer gets work.
func (o *outbox) startWriter(run func()) {
	o.restart = func() { o.writer.Go(run) }
	o.restart()
}

// signal tells the writer that it has work. REQUIRES: mu held.
func (o *outbox) signal() {
	if o.mu.rests {
		o.mu.rests = false
		o.restart()
	}
	o.ready.Signal()
}

// mayRest reports whether the idle writer should give up its goroutine, which takes about 5 KiB. A new goroutine
// has to grow its stack, so a writer with more than one batch per second keeps its own. REQUIRES: mu held.
func (o *outbox) mayRest() bool {
	const firstBatches = 8 // the answers to a client's first requests
	return o.restart != nil && o.mu.takes <= firstBatches+uint64(time.Since(o.client.started)/time.Second)
}

// take waits for something to write and returns it. It returns false when the writer's goroutine must end.
// last is the previous batch: it has been written, and its memory is reused.
//
// Confirms are put behind everything that was queued before, so that a returned message
// precedes the confirm of its publish.
func (o *outbox) take(last outgoing) (outgoing, bool) {
	last.reset()
	o.mu.Lock()
	defer o.mu.Unlock()
	last.tally.relocateTo(&o.mu.totals)
	o.mu.unwritten, o.mu.writing = 0, false
	o.mu.unreadConsumers = 0
	o.room.Broadcast()
	for len(o.mu.next.segments) == 0 && len(o.mu.confirms) == 0 && !o.mu.dead && !o.mu.recheckStale {
		if o.mu.ending {
			return outgoing{}, false
		}
		last.trim()
		o.mu.next.trim()
		if o.mayRest() {
			o.mu.rests = true
			return outgoing{}, false
		}
		o.ready.Wait()
	}
	if o.mu.dead {
		return outgoing{}, false
	}
	for _, ch := range o.mu.confirms {
		ch.out.confirms.listed = false
		before := len(o.mu.next.control)
		o.mu.next.control = ch.out.confirms.tags.Append(o.mu.next.control, ch.sink)
		if n := len(o.mu.next.control) - before; n > 0 {
			o.mu.next.segments = append(o.mu.next.segments, segment{control: n})
		}
	}
	clear(o.mu.confirms)
	o.mu.confirms = o.mu.confirms[:0]
	taken := o.mu.next
	taken.recheckStale, o.mu.recheckStale = o.mu.recheckStale, false
	o.mu.next = last
	o.mu.unwritten, o.mu.writing = taken.uncredited(), true
	o.mu.takes++
	return taken, true
}

// recheckStale asks the writer to recheck the deliveries that it holds back.
func (o *outbox) recheckStale() {
	o.mu.Lock()
	o.mu.recheckStale = true
	o.signal()
	o.mu.Unlock()
}

// writtenTime is the timeout of awaitWritten. It is needed because a client may send a close and
// then stop reading.
const writtenTime = time.Second

// awaitWritten waits until the writer has written its current batch and reported it to the groups.
func (o *outbox) awaitWritten() {
	until := time.Now().Add(writtenTime)
	defer time.AfterFunc(writtenTime, o.wake).Stop()
	o.mu.Lock()
	defer o.mu.Unlock()
	for taken := o.mu.takes; o.mu.writing && o.mu.takes == taken && !o.mu.dead && time.Now().Before(until); {
		o.room.Wait()
	}
}

// awaitQueued waits until the writer has written or skipped all output that is queued now. It returns false
// if the outbox is killed first.
func (o *outbox) awaitQueued() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	last := o.mu.takes
	if len(o.mu.next.segments) > 0 {
		last++
	}
	for !o.mu.dead && (o.mu.takes < last || (o.mu.takes == last && o.mu.writing)) {
		o.room.Wait()
	}
	return !o.mu.dead
}

// awaitDrained waits until the writer has written everything that is in the outbox now. It returns
// false if that takes longer than drainTime.
func (o *outbox) awaitDrained() bool {
	until := time.Now().Add(drainTime)
	defer time.AfterFunc(drainTime, o.wake).Stop()
	o.mu.Lock()
	defer o.mu.Unlock()
	last := o.mu.takes // the last batch to wait for
	if len(o.mu.next.segments) > 0 || o.mu.recheckStale {
		last++
	}
	for o.mu.takes < last || (o.mu.takes == last && o.mu.writing) {
		if o.mu.dead || !time.Now().Before(until) {
			return false
		}
		o.room.Wait()
	}
	return true
}

// end lets the writer drain the outbox and then exit. Anything queued later is dropped.
func (o *outbox) end() {
	o.mu.Lock()
	o.mu.ending, o.mu.rests = true, false
	o.ready.Broadcast()
	o.room.Broadcast()
	o.mu.Unlock()
}

// drain is like end, but waits until the writer has exited. It then kills the outbox.
func (o *outbox) drain() {
	o.end()
	o.writer.Wait()
	o.kill()
}

// kill makes the writer exit at once, and makes the reader stop waiting.
func (o *outbox) kill() {
	o.mu.Lock()
	o.mu.dead, o.mu.rests = true, false
	o.mu.next = outgoing{}
	o.closing.Notify()
	o.ready.Broadcast()
	o.room.Broadcast()
	o.mu.Unlock()
}

// wake makes the goroutines that wait for room check their conditions again.
func (o *outbox) wake() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.room.Broadcast()
}

// mustPause reports whether the reader must call awaitReadable before it handles more input.
func (o *outbox) mustPause() bool { return o.checkRead.Load() }

// awaitReadable waits while reading is paused. Reading pauses while an alarm blocks the client, or
// while the client doesn't read its confirms and returned messages. awaitReadable returns true if
// the client has disconnected meanwhile. The caller must then call o.released, and call
// awaitReadable again.
func (o *outbox) awaitReadable() (left bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.mustNotWait() && o.mustNotRead() && !o.called.Load() {
		o.room.Wait()
	}
	left = o.mu.client == clientLeft
	o.checkRead.Store(left)
	return left
}

// mustNotRead reports whether reading must pause: see awaitReadable. REQUIRES: mu held.
func (o *outbox) mustNotRead() bool {
	isBehind := o.mu.next.uncredited()+o.mu.unwritten > maxControlBytes || o.mu.unreadConsumers >= crowdedShare
	return o.mu.alarm.stopsReader() || isBehind
}

// mustNotWait reports whether the connection is dead, is being closed by this broker, or has to
// release its client's resources. In these cases, requests that were already read are submitted without
// waiting for room, because a group may lack a majority for a long time. REQUIRES: mu held.
func (o *outbox) mustNotWait() bool {
	return o.mu.dead || o.mu.closing || o.mu.client == clientLeft
}

// IsClosing reports whether the connection must not wait for anything.
func (o *outbox) IsClosing() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mustNotWait()
}

// unread returns the size in bytes of the confirms, returned messages and replies that the client has
// not yet received.
func (o *outbox) unread() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.next.uncredited() + o.mu.unwritten
}

// callReader ends the reader's wait in awaitReadable, now or the next time, until the reader calls takeCall.
func (o *outbox) callReader() {
	o.called.Store(true)
	o.wake()
}

// takeCall reports whether callReader was called since the last takeCall.
func (o *outbox) takeCall() bool { return o.called.Swap(false) }

// block makes the reader pause as soon as the client publishes. An empty reason unblocks the client.
func (o *outbox) block(reason string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.alarm.reason = reason
	if reason == "" {
		o.mu.alarm.publishing = false
	}
	o.updateBlocked()
	o.room.Broadcast()
}

// setPublishing blocks the client until the current alarm ends, if there is one.
func (o *outbox) setPublishing() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.alarm.publishing = o.mu.alarm.reason != ""
	o.updateBlocked()
}

// blockAtEachAlarm implements Connection.BlockAtEachAlarm.
func (o *outbox) blockAtEachAlarm() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.alarm.always = true
	o.updateBlocked()
}

// readDuringAlarms implements Connection.ReadDuringAlarms.
func (o *outbox) readDuringAlarms(goesOn bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.alarm.readsOn = goesOn
	o.updateBlocked()
}

// updateBlocked stops the reader if the client is blocked. It tells the client if the client has become
// blocked or unblocked. REQUIRES: mu held.
func (o *outbox) updateBlocked() {
	alarm := &o.mu.alarm
	o.blocking.Store(alarm.state() == Blocking)
	blocked := alarm.state() == Blocked
	if blocked {
		o.checkRead.Store(true)
	}
	if blocked != alarm.told {
		alarm.told = blocked
		o.put(func(dst []byte) []byte { return o.peer.AppendBlocked(dst, alarm.reason) })
	}
}

func (o *outbox) blockState() BlockState {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.alarm.state()
}

// NextClosing returns a channel that is closed when IsClosing may have become true.
func (o *outbox) NextClosing() <-chan struct{} { return o.closing.Next() }
