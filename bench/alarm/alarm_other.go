//go:build !linux

package alarm

import "time"

// Alarm sleeps with the precision of time.Sleep.
type Alarm struct{}

func New() (*Alarm, error) { return &Alarm{}, nil }

func (*Alarm) Sleep(d time.Duration) error {
	time.Sleep(d)
	return nil
}

func (*Alarm) Close() error { return nil }
