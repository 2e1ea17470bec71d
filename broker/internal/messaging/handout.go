package messaging

// With QoS 2, an MQTT client must not get a message twice. But if a group's leader counts this broker as lost, it
// requeues the broker's unacked messages, and delivers them again. So the protocol remembers each message, and drops
// further copies of it. It may forget the message once no further copy can come.
//
// That is usually so once the message's ack is stored, for two reasons:
//
//  1. Even a late ack deletes the message.
//  2. Each copy that the group has sent to this connection arrives before the ack's result.
//
// MayComeAgain reports the exceptions:
//
//   - The ack had no effect, because the channel was closed or the consumer timeout had requeued the message.
//   - This process was paused, so the writer may still hold a copy back.

// Handout records when a delivery has come.
type Handout struct {
	epoch uint32 // how often this process had been paused when the delivery arrived
}

// MayComeAgain reports whether the channel's queue may deliver a message again, although the channel has acked it.
// Only the reader calls it. REQUIRES: AwaitStored has returned true since the ack.
func (ch *Channel) MayComeAgain(tag uint64, h Handout) bool {
	isIgnored := !ch.IsOpen() || ch.unacked.mayHaveExpired(tag)
	mayBeHeldBack := h.epoch != ch.conn.service.config.Pause.Epoch() // See stale.go.
	return isIgnored || mayBeHeldBack
}
