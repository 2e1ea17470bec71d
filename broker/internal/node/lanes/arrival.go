package lanes

import "github.com/mirrormq/mirrormq/internal/backbone"

// Arrival stands for a received message that this broker has not handled yet. Until Consume is called, the message
// counts against its lane's window: the number of unhandled bytes at which the sender must wait.
type Arrival struct {
	lanes *Lanes
	class backbone.Class
	from  string
	bytes int
}

// Arrived returns the Arrival of a received message of the given size.
func (l *Lanes) Arrived(class backbone.Class, from string, bytes int) Arrival {
	return Arrival{l, class, from, bytes}
}

// Consume returns the message's bytes to the window. Call it once.
func (a Arrival) Consume() { a.lanes.Backbone().Consumed(a.class, a.from, a.bytes) }
