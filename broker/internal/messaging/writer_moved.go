package messaging

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// storedContent reads a delivery's content from its group's log.
func (w *writer) storedContent(d *delivery) (entry.Content, error) {
	if d.to.identities != nil {
		return w.identifiedContent(d)
	}
	content, err := w.bodies.Content(d.group, d.ref)
	return w.shownTo(d.to, content), err
}

// shownTo returns a delivery's content as its consumer gets it. A visitor copies messages exactly, but its library
// can't see all properties, so it gets the others in entry.HiddenHeader.
func (w *writer) shownTo(to *consumer, content entry.Content) entry.Content {
	if !to.isVisitor && !w.client.isVisitor {
		return content
	}
	properties := amqp.RawProperties(content.Properties)
	if hidden := properties.Hidden(); hidden != nil {
		content.Properties = properties.AppendWithBytes(nil, entry.HiddenHeader, hidden)
	}
	return content
}

// hasLeftMemory reports whether a delivery refers to a broker's memory, and a replicated group has its queue by now. The
// queue then outlives that broker's process, so no end of the queue sets consumer.lostBodies.
func (w *writer) hasLeftMemory(d *delivery) bool {
	if d.group < entry.Volatile || !d.to.channelQueue.hasMoved() {
		return false
	}
	return !w.service.routing.CurrentRecord(d.to.queue).EndsWithBroker()
}

// locate points a delivery at another place of its body, and reports whether there is one. A delivery may wait for a
// slow client until its queue has moved, and the old group has dropped the body.
func (w *writer) locate(d *delivery) (found bool) {
	var group entry.GroupID
	var ref entry.Ref
	w.slot.ReleaseDuring(func() { group, ref, found = d.to.channelQueue.buffer.group.Locate(w.context, d.to.queue.ID, d.message) })
	if !found || (group == d.group && ref == d.ref) {
		return false
	}
	d.group, d.ref = group, ref
	return true
}
