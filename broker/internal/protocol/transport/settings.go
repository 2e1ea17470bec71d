package transport

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/login"
)

// Settings holds what the servers of all protocols share. Each server embeds it.
type Settings struct {
	Broker  string // this broker's name
	Version string // this broker's version
	// Authenticate checks a login. The error's text is for the log, not for the client. The error wraps
	// base.ErrLoginUnchecked if the password was not checked.
	Authenticate func(context.Context, login.Credentials) (*login.Identity, error)
	// Mechanisms lists the SASL mechanisms that the operator allows, in the order of the broker's offer.
	Mechanisms []string
	// MaxMessage bounds a message, in bytes.
	MaxMessage int
	// MaxProperties bounds a message's encoded properties, in bytes. With more, they would not fit into a
	// frame, and consumers of AMQP 0-9-1 could not receive the message.
	MaxProperties int
}
