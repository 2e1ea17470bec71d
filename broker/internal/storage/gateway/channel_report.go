package gateway

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// channelReport tells a leader of the consumers, the channels and each unacked message, when a session resumes.
//
// For example, a channel without a prefetch has the messages 1 to 3 of queue P from its consumer, and message 9 of
// queue Q from basic.get. sendConsumers sends an Attach with 1 to 3, and sendChannels an Unacked with 9.
type channelReport struct {
	channels channelTable
	link     *leaderLink

	// unreported holds the unacked messages that no Attach has carried.
	unreported map[OwnershipKey]map[queue.ConsumerID][]entry.Range
	// knownOpen holds the channels that an Attach with unacked messages has named.
	knownOpen map[queue.ChannelID]bool
}

func newChannelReport(channels channelTable, link *leaderLink) *channelReport {
	return &channelReport{
		channels: channels, link: link,
		unreported: channels.unackedByReceiver(), knownOpen: make(map[queue.ChannelID]bool),
	}
}

// sendConsumers sends an Attach for each attached consumer, with the messages that the consumer holds. If the
// consumer's first Attach has no answer yet, the new one carries that call's number, so that its reply answers the
// call.
func (r *channelReport) sendConsumers(consumers *consumerTable, attachCalls map[queue.ConsumerID]uint64) {
	for id, f := range base.InKeyOrder(consumers.all) {
		if f.detached {
			continue // sendChannels reports the messages that are not yet written to this consumer's socket.
		}
		attach := groupmsg.Attach{Consumer: f.Consumer, Uncredited: f.uncredited, Held: r.takeHeldBy(f)}
		f.resuming = true
		r.link.sendMessage(groupmsg.Message{Call: attachCalls[id], Body: attach})
		if f.turn != nil {
			r.link.send(groupmsg.SetTurn{Consumer: id, Turn: f.turn.Turn})
		}
	}
}

// takeHeldBy returns the messages for a consumer's Attach.
func (r *channelReport) takeHeldBy(f *consumer) []entry.Range {
	if f.NoAck {
		return slices.Clone(f.unwritten.Ranges()) // It holds a message only until that is written to the socket.
	}
	byReceiver := r.unreported[OwnershipKey{f.Channel, f.Queue}]
	held := byReceiver[f.ID]
	if held != nil {
		delete(byReceiver, f.ID)
		r.knownOpen[f.Channel] = true
	}
	return held
}

// sendChannels sends each channel's prefetch, and the unacked messages that sendConsumers has left, such as those of
// basic.get or of a cancelled consumer.
func (r *channelReport) sendChannels() {
	for id, ch := range base.InKeyOrder(r.channels) {
		// Without a prefetch, Limit only tells the leader that the channel is open.
		if ch.prefetch > 0 || !r.knownOpen[id] {
			r.link.send(groupmsg.Limit{Channel: id, Prefetch: ch.prefetch})
		}
		for q := range base.InKeyOrder(ch.unacked) {
			for _, held := range base.InKeyOrder(r.unreported[OwnershipKey{id, q}]) {
				// If a link's channel has no consumer, no Attach has carried the flag OfLink.
				r.link.send(groupmsg.Unacked{Channel: id, Queue: q, Messages: held, OfLink: ch.ofLink})
			}
		}
	}
}
