package messaging

import "github.com/mirrormq/mirrormq/internal/model/topology"

// HasQueue reports whether the connection's vhost has a queue, as far as this broker knows. It checks no permission.
func (c *Connection) HasQueue(name string) (has bool) {
	c.service.metadata.View(func(s *topology.State) { has = s.Queue(c.vhost, name) != nil })
	return has
}

// HasExchange is like HasQueue, for an exchange.
func (c *Connection) HasExchange(name string) (has bool) {
	c.service.metadata.View(func(s *topology.State) { has = s.Exchange(c.vhost, name) != nil })
	return has
}
