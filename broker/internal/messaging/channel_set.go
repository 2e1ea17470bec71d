package messaging

import (
	"maps"
	"slices"
	"sync"
)

// channelSet holds a connection's channels. A channel is open from add until release. The client may still refer to it
// after that, so it stays in the set until forget. The set has its own lock, under which it takes no other. Safe from
// any goroutine.
type channelSet struct {
	mu struct {
		sync.Mutex
		all  map[*Channel]struct{}
		open int // the channels that are not released
	}
}

func (s *channelSet) add(ch *Channel) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.all == nil {
		s.mu.all = make(map[*Channel]struct{})
	}
	s.mu.all[ch] = struct{}{}
	s.mu.open++
}

// release stops counting a channel as open. It returns true only the first time.
func (s *channelSet) release(ch *Channel) (wasOpen bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ch.released {
		return false
	}
	ch.released = true
	s.mu.open--
	return true
}

func (s *channelSet) forget(ch *Channel) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.all, ch)
}

// all returns the channels that are not forgotten.
func (s *channelSet) all() []*Channel {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.mu.all))
}

// open returns the channels that are not released.
func (s *channelSet) open() []*Channel {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(s.mu.all)), func(ch *Channel) bool { return ch.released })
}

func (s *channelSet) countOpen() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.open
}
