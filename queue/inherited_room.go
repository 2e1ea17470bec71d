package queue

// After a standby site's takeover, a queue also has the messages whose acks came too late to count. They must not push
// other messages over the queue's length limit. So the limit is raised by all inherited messages, as long as one is
// left. A drop-head queue then drops a message only if the newer ones alone exceed the limit.

// inheritedRoom is the extra room of a queue of limited length.
type inheritedRoom struct {
	upTo uint64 // the messages in the entries up to this index are inherited
	size totals // of the inherited messages, when this leader began
}

// measureInherited sets the queue's extra room. It costs O(messages) if the queue has an inherited message.
func (dq *dispatchQueue) measureInherited(upTo uint64) {
	q := dq.state
	dq.inherited = inheritedRoom{upTo: upTo}
	if !q.settings.limited() || !beginsBy(q, upTo) {
		return
	}
	q.messages.each(0, func(id uint64, r record) bool {
		if r.index() <= upTo {
			dq.inherited.size = dq.inherited.size.plus(1, int64(q.bodySizeOf(id)))
		}
		return true
	})
}

// extraRoom returns by how much the queue may exceed its limits now.
func (dq *dispatchQueue) extraRoom() totals {
	if dq.inherited.size.messages > 0 && !beginsBy(dq.state, dq.inherited.upTo) {
		dq.inherited.size = totals{}
	}
	return dq.inherited.size
}

// beginsBy reports whether the first message of some priority lies in an entry up to the given index.
func beginsBy(q *queueState, index uint64) (begins bool) {
	q.eachLevel(func(_ *Level, base uint64) {
		_, first, found := q.messages.next(base)
		begins = begins || (found && first.index() <= index)
	})
	return begins
}
