package broker

import (
	"fmt"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// simBody is the place of a delivery's body. A delivery may wait until its queue has moved, and the old group has
// dropped the body. The channel then looks the body up, as a connection's writer does.
type simBody struct {
	group entry.GroupID
	ref   entry.Ref
	// isSought is set while the channel waits for the answer. isFinal is set if the answer named no other place.
	isSought, isFinal bool
}

// simHesitations gives the odds that a client stops reading for a while, if the plan says so.
const simHesitations = 100

// hesitation returns how long a client lets its next deliveries wait.
func (ch *simChannel) hesitation() time.Duration {
	if s := ch.p.s; s.plan.hesitates && !s.calm && s.chance(simHesitations) {
		return s.between(0, time.Second)
	}
	return 0
}

// readable reports whether a delivery's body can be read now, or never will.
func (ch *simChannel) readable(d simDelivery) bool {
	body := d.body
	from := ch.p.readsFrom(body.group)
	if body.isSought || from == nil || from.groups[body.group].Applied() < body.ref.Index {
		return false
	}
	if _, err := body.read(from); err == nil || body.isFinal || ch.p.s.plan.rehomes == 0 {
		return true
	}
	ch.locate(d)
	return false
}

func (ch *simChannel) locate(d simDelivery) {
	s, body := ch.p.s, d.body
	body.isSought = true
	go func() {
		group, ref, found := d.via.Locate(ch.p.broker.life.Context(), d.Queue, d.Message)
		s.posted.post(fmt.Sprint("located ", ch, d.Queue, d.Message), func() {
			body.isSought = false
			body.isFinal = !found || (group == body.group && ref == body.ref)
			if !body.isFinal {
				body.group, body.ref = group, ref
				s.counts.located++
			}
		})
	}()
}

// read returns the entry that has the body.
func (b *simBody) read(from *simProcess) ([]byte, error) {
	bodies := from.bodies[b.group]
	if payload, isRecent := bodies.Recent(b.ref.Index); isRecent {
		return payload, nil
	}
	return bodies.Read(b.ref.Index, nil)
}

// check reads a delivery's body and compares it with the model.
func (ch *simChannel) check(d simDelivery) {
	s, message, ref := ch.p.s, ch.p.s.model.held(d), d.body.ref
	from := ch.p.readsFrom(d.body.group)
	if from == nil {
		return // The replica has just been dropped; a real client would wait.
	}
	payload, err := d.body.read(from)
	if err != nil {
		if message.gone && (!message.settled || ch.disturbed(0) || len(message.holds) > 1) {
			return // The message was purged, or also delivered to another consumer.
		}
		s.fatalf("channel %s can't read message %d/%d (body %s) in entry %d of group %d: %v", ch, d.Queue, d.Message, message.content, ref.Index, d.body.group, err)
	}
	content, err := entry.ParseContent(payload[ref.Offset : ref.Offset+ref.Size])
	if err != nil || strings.TrimRight(string(content.Body), " ") != message.content {
		s.fatalf("%s read the body %q (error %v) for message %d/%d, want %s", ch, content.Body, err, d.Queue, d.Message, message.content)
	}
}
