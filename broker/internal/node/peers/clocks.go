package peers

import "time"

// maxClockDifference is how far two brokers' wall clocks may differ before a warning is logged. The
// value allows for the time that a status message spends in transit.
const maxClockDifference = 10 * time.Second

// compareClocks warns if another broker's wall clock differs from the local one. The last argument is
// when that broker sent its status, in Unix milliseconds, or 0 if that broker runs version 0.1.0.
//
// Clock skew makes logs and alarms hard to follow. It normally doesn't affect message expiry, because each group counts
// elapsed time on a clock of its own. A leader sets that clock from its wall clock only if it has just started, usually
// after all brokers were stopped.
func (s *Statuses) compareClocks(from string, sent int64) {
	if sent == 0 {
		return
	}
	difference := time.Until(time.UnixMilli(sent)).Round(time.Second)
	differs := difference.Abs() > maxClockDifference
	s.mu.Lock()
	reported := s.mu.clocks[from]
	s.mu.clocks[from] = differs
	s.mu.Unlock()
	switch {
	case differs && !reported:
		s.Logger.Warn("the clocks of two brokers differ: set them by NTP", "broker", from, "ahead by", difference.String())
	case !differs && reported:
		s.Logger.Info("the clocks of two brokers agree again", "broker", from)
	}
}
