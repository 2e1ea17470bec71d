package amqp10server

import "cmp"

// A window counts frames, whatever their size, and an alarm can't take it back. So a session gets only as many
// frames as fit into its share of maxAlarmBytes, if they are as large as its recent ones. During an alarm the
// broker reads those, and so still reaches the acks and the credit behind them.

// minWindow keeps a session going whose share is small.
const minWindow = 4

// grant is what a session's client may send.
type grant struct {
	size, limit uint32 // the frames of the latest window that was open, and the id of the first one beyond it
	frameBytes  int    // the payload that each of them may have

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

// willPublish precedes the credit of a link on which the client publishes.
func (s *session) willPublish() {
	if s.publishes {
		return
	}
	s.publishes = true
	s.conn.publishers++
	s.conn.WillPublish()
	if s.mustCloseWindow() { // The first credit comes with a closed window, so the client could not use the open one.
		s.grant.limit = s.nextIncoming
	}
}

// windowBytes returns the share of each session.
func (c *connection) windowBytes() int { return maxAlarmBytes / max(c.publishers, 1) }

// countDuringAlarm counts a payload that has arrived after an alarm closed the windows, and that no grant covers.
func (c *connection) countDuringAlarm(size int) {
	c.alarmBytes += size
	if c.alarmBytes > maxAlarmBytes {
		c.ReadDuringAlarms(false)
	}
}
