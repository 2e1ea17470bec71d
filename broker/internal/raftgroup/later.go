package raftgroup

import "time"

// CallLater calls CallToLook(f) after d on the loop's clock. Safe from any goroutine.
func (l *Loop) CallLater(d time.Duration, f func()) {
	l.config.AfterFunc(d, func() { l.CallToLook(f) })
}
