package amqp10server

import (
	"cmp"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
)

// A window counts frames, whatever their size, and an alarm can't take it back. So a session gets only as many
// frames as fit into its share of maxAlarmBytes, if they are as large as its recent ones. During an alarm the
// broker reads those, and so still reaches the acks and the credit behind them.
//
// A client may use its window for much larger frames. The broker reads maxAlarmBytes of those, and then as many as
// the allowance of all clients has room for. The rest overflows: see link.overflow.

// minWindow keeps a session going whose share is small.
const minWindow = 4

// grant is what a session's client may send.
type grant struct {
	size, limit uint32 // the frames of the latest window that was open, and the id of the first one beyond it
	frameBytes  int    // the payload that each of them may have
	farthest    uint32 // the highest limit so far; the client may not have seen a lower one yet

	// The largest payloads of the current and of the previous period. A period has the frames of a full window.
	largest, largestBefore int
	frames                 int
}

// note takes the payload's size of a frame that has arrived.
func (g *grant) note(payload int) {
	g.largest = max(g.largest, payload, 1)
	if g.frames++; g.frames == window {
		g.largest, g.largestBefore, g.frames = 0, g.largest, 0
	}
}

// expected returns the payload's size that the next frames may have.
func (g *grant) expected() int {
	return cmp.Or(max(g.largest, g.largestBefore), maxFrame) // At first nothing is known of the client.
}

// fitting returns how many frames fit into so many bytes.
func (g *grant) fitting(bytes int) uint32 {
	return uint32(min(max(bytes/g.expected(), minWindow), window))
}

// renew opens a window for so many bytes at the given transfer, and returns its size.
func (g *grant) renew(next uint32, bytes int) uint32 {
	g.size = g.fitting(bytes)
	g.limit = next + g.size
	if !g.allows(g.limit) {
		g.farthest = g.limit
	}
	g.frameBytes = max(bytes/int(g.size), g.expected())
	return g.size
}

// isDue reports whether the client has used half of the window, or has begun to send much larger frames.
func (g *grant) isDue(next uint32, bytes int) bool {
	return int32(g.limit-next) <= int32(g.size/2) || g.fitting(bytes) <= g.size/2
}

// covers reports whether the broker has promised to read a transfer.
func (g *grant) covers(id uint32, payload int) bool {
	return int32(g.limit-id) > 0 && payload <= g.frameBytes
}

// allows reports whether some window has had room for a transfer.
func (g *grant) allows(id uint32) bool { return int32(g.farthest-id) > 0 }

// willPublish precedes the credit of a link on which the client publishes.
func (s *session) willPublish() {
	if s.publishes {
		return
	}
	s.publishes = true
	s.conn.publishers++
	s.conn.BlockAtEachAlarm()
	if s.mustCloseWindow() { // The first credit comes with a closed window, so the client could not use the open one.
		s.grant.limit, s.grant.farthest = s.nextIncoming, s.nextIncoming
	}
}

// windowBytes returns the share of each session.
func (c *connection) windowBytes() int { return maxAlarmBytes / max(c.publishers, 1) }

// countDuringAlarm counts the next transfer's payload, if an alarm has closed the window and no grant covers the
// transfer. It reports whether the transfer overflows. It stops the reader of a client that ignores its window.
func (s *session) countDuringAlarm(size int) (overflows bool) {
	if !s.windowClosed || s.grant.covers(s.nextIncoming, size) {
		return false
	}
	c := s.conn
	c.alarmBytes += size
	switch {
	case c.alarmBytes <= maxAlarmBytes:
	case s.grant.allows(s.nextIncoming):
		return !c.AcceptDespiteAlarm(messaging.WithinWindows, size)
	default:
		c.ReadDuringAlarms(false)
	}
	return false
}

// overflow handles a message for which an alarm leaves no room. If its client also receives, the broker rejects the
// message and reads on, because only that client may be able to end the alarm. Otherwise the reader stops, as it
// must if the client expects no outcome.
func (l *link) overflow() {
	if l.delivery.settled || !l.conn.receives {
		l.conn.ReadDuringAlarms(false)
		return
	}
	l.resetMessage()
	l.overflowed = true
}

// skipOverflowed drops a frame of a message that has overflowed, and rejects the message at its last frame.
func (l *link) skipOverflowed(more bool) error {
	if more {
		l.arrival = withinMessage
		return nil
	}
	l.resetMessage()
	return l.reject(faultf(ofLink, "resource-limit-exceeded", "an alarm blocks publishers: send the message again"))
}
