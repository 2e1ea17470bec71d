package backbone

import "context"

// carrier is the layer below a backbone: the embedded server, external NATS, or Config.Bus. No frame
// passes through it, because each class publishes on its own natsConn.
type carrier interface {
	// start runs before the first call of connect. After an error nothing is left running.
	start(*Backbone) error
	// connect makes one class's connection, and subscribes.
	connect(*conn) (natsConn, error)
	// ask makes one attempt to get an answer for the function Ask.
	ask(ctx context.Context, c Config, addresses []string, request []byte) ([]byte, error)
	// openInbox makes a connection for Backbone.AskConnected, which receives the given subject.
	openInbox(b *Backbone, subject string) (inbox, error)
}

// carrier returns the carrier that c selects.
func (c Config) carrier() carrier {
	switch {
	case c.NATS != "":
		return externalCarrier{}
	case c.Bus != nil:
		return busCarrier{c.Bus}
	}
	return embeddedCarrier{}
}

// listensForRoutes reports whether the backbone opens a socket at c.Listen.
func (c Config) listensForRoutes() bool { return c.carrier() == embeddedCarrier{} }
