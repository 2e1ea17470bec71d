package messaging

import (
	"context"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// ClientObserver learns of the beginning and the end of the clients' connections, channels and consumers. Its
// methods may run under a connection's lock, so they must not block or call this package.
type ClientObserver interface {
	// IsOn reports whether the other methods have any effect now. If not, the caller saves the descriptions.
	IsOn() bool
	OnConnection(c apitypes.Connection, begins bool)
	OnChannel(ch apitypes.Channel, begins bool)
	OnConsumer(c apitypes.Consumer, begins bool)
}

// isObserved is false for the broker's own connections.
func (c *Connection) isObserved() bool {
	observer := c.service.config.Clients
	return observer != nil && !c.inProcess && observer.IsOn()
}

func (c *Connection) announce(begins bool) {
	if c.isObserved() {
		c.service.config.Clients.OnConnection(describeConnection(c), begins)
	}
}

// announce tells the ClientObserver that the channel begins or ends. It does so only for AMQP 0-9-1, because the clients of
// other protocols know nothing of channels.
func (ch *Channel) announce(begins bool) {
	if c := ch.conn; c.isObserved() && strings.HasSuffix(c.protocolName(), "AMQP 0-9-1") {
		c.service.config.Clients.OnChannel(ch.describe(), begins)
	}
}

func (c *Connection) protocolName() string {
	var d apitypes.Connection
	c.peer.Describe(&d)
	return d.Protocol
}

// requester implements journal.Requester. It names a connection's client as the author of changes in the journal,
// which records who has changed the topology.
type requester struct{ conn *Connection }

// Journaled says that the journal has an entry for the request. A connection has no use for that.
func (requester) Journaled() {}

func (r requester) Author() journal.Author {
	c := r.conn
	if c.essential { // The broker acts on its own, as when it publishes a will.
		return journal.Author{Via: journal.ViaBroker}
	}
	_, remote := c.peer.Addresses()
	if c.isLocalLink {
		return journal.Author{User: users.OwnerLabel(c.user), Address: remote.String(), Via: journal.ViaLink}
	}
	return journal.Author{User: c.user, Address: remote.String(), Via: c.protocolName()}
}

// asAuthor returns a context whose changes of the topology have the client as their author. A request of the HTTP
// API keeps the author that its context has already. Safe from any goroutine.
func (c *Connection) asAuthor(ctx context.Context) context.Context {
	if c.inProcess && journal.RequesterOf(ctx) != nil {
		return ctx
	}
	return journal.WithRequester(ctx, requester{c})
}
