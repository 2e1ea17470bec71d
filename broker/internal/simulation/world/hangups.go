package world

import "github.com/mirrormq/mirrormq/internal/host/network"

var _ network.Hangups = (*Conn)(nil)

// HasHungUp implements network.Hangups.
func (c *Conn) HasHungUp() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peerClosed || c.wasReset
}

// HangUp implements network.Hangups.
func (c *Conn) HangUp() {
	_ = c.CloseWrite() // It never fails.
	c.receiveEnd()
}
