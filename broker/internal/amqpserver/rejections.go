package amqpserver

import "github.com/mirrormq/mirrormq/internal/entry"

// rejections collects the messages that a channel rejects for dead-lettering, and keeps each
// queue's in order. A group does that by itself, but a channel has messages from two groups after
// their queue has moved. Owned by the connection's reader.
type rejections struct {
	pending []*rejection                 // not handed over yet, in order
	latest  map[entry.QueueID]*rejection // handed over or not
}

// rejection is messages of one queue in one group.
type rejection struct {
	from     *channelQueue
	messages []entry.Range // nil once they are handed over
	waits    bool          // the queue's rejection before it went to another group
}

func (r *rejections) add(from *channelQueue, message entry.MessageID) {
	last := r.latest[from.queue.ID]
	if moved := last != nil && last.from.buffer != from.buffer; moved || last == nil || last.messages == nil {
		if r.latest == nil {
			r.latest = make(map[entry.QueueID]*rejection)
		}
		last = &rejection{from: from, waits: moved}
		r.latest[from.queue.ID], r.pending = last, append(r.pending, last)
	}
	last.messages = entry.AppendID(last.messages, message)
}

// handOver hands the pending rejections to their groups.
func (r *rejections) handOver() {
	for _, p := range r.pending {
		if c := p.from.buffer.conn; p.waits {
			c.wait(&c.slot, c.outbox.awaitDeadLetters)
		}
		p.from.buffer.deadLetter(p.from.channel.id, p.from.queue, p.messages)
		p.messages = nil
	}
	if r.pending = nil; len(r.latest) > maxChannelQueues {
		r.latest = nil
	}
}

// awaitDeadLetters waits until the messages that the connection has handed over are dead-lettered.
func (o *outbox) awaitDeadLetters() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.mu.deadLetters.Count > 0 && !o.mustNotWait() {
		o.room.Wait()
	}
}
