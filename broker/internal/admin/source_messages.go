package admin

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

// ErrForbidden is wrapped by a Source when the user lacks a permission.
var ErrForbidden = errors.New("admin: forbidden")

// Messages is the part of a Source that handles individual messages. It works on queues that this
// broker leads, with the permissions of the requesting user.
//
// Its methods return ErrNotFound, ErrForbidden, ErrRefused, or an error for an unreachable broker.
type Messages interface {
	// Browse returns messages without delivering them.
	Browse(context.Context, Browsing) (Browsed, error)
	// MoveMessages moves one batch of the selected messages to other queues.
	MoveMessages(context.Context, MessageMove) (MovedMessages, error)
}

// Browsing is a request to look at messages.
type Browsing struct {
	User          string // "" for the local operator
	Vhost, Queue  string
	After         uint64 // start after this id
	Match         string // text that messages must contain; "" matches all
	Most, Payload int    // how many messages, and how many bytes of each body
}

// Browsed is the result of Browse.
type Browsed struct {
	Messages []BrowsedMessage
	Looked   int    // how many messages were compared
	Next     uint64 // After for the next request; 0 at the end
}

// BrowsedMessage is a message in its queue.
type BrowsedMessage struct {
	ID                   uint64
	Unacked, Redelivered bool
	Deliveries           uint32    // how often it was requeued
	Came                 time.Time // arrival time; zero if unknown
	Exchange, RoutingKey string
	Properties           amqp.Properties
	Size                 int // of the whole body, in bytes
	Body                 []byte
}

// MessageMove is a request to move messages.
type MessageMove struct {
	User         string // "" for the local operator
	Vhost, Queue string
	// To names a queue in the same vhost. "" means the queue that last dead-lettered each message.
	To           string
	IDs          []uint64 // if not empty, move only these messages
	Match        string   // text that messages must contain; "" matches all
	After, Until uint64   // range of message ids; Until may be 0
}

// MovedMessages is the result of MoveMessages.
type MovedMessages struct {
	Moved, Homeless, Refused, Looked int
	Next, Until                      uint64 // Next is 0 at the end
}
