package apitypes

import (
	"encoding/base64"
	"encoding/json"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// Browsed lists messages without delivering them. It is a MirrorMQ extension.
type Browsed struct {
	Messages []BrowsedMessage `json:"messages"`
	Looked   int              `json:"looked_at"` // how many messages were examined
	Next     *string          `json:"next"`      // value of "after" for the next request; null at the end
	// QueueTag changes whenever the queue numbers its messages anew. A DeleteRequest needs it.
	QueueTag string `json:"queue_tag,omitempty"`
	// Typed says that the messages have their PropertyTypes. Releases before 0.8.0 omit both.
	Typed bool `json:"typed"`
}

// DeleteRequest names single messages to delete. Both fields come from one Browsed. It is a MirrorMQ extension.
type DeleteRequest struct {
	IDs      []string `json:"ids"`
	QueueTag string   `json:"queue_tag"`
}

// Deleted is the result of a DeleteRequest. It doesn't count messages that a consumer holds, or that have left.
type Deleted struct {
	Messages uint64 `json:"messages"`
}

// BrowsedMessage is a message in its queue. Its id is a string, since JSON numbers may lose
// precision.
type BrowsedMessage struct {
	ID          string `json:"id"`
	State       string `json:"state"` // "ready", "unacknowledged" or "delayed"
	Redelivered bool   `json:"redelivered"`
	Deliveries  uint32 `json:"delivery_count"`
	Age         *int64 `json:"age"`              // in milliseconds; null if unknown
	Due         int64  `json:"due_at,omitempty"` // of a delayed message, in ms since 1970
	// These four fields are in the encoding of package amqpjson.
	Exchange      string          `json:"exchange"`
	RoutingKey    string          `json:"routing_key"`
	Properties    json.RawMessage `json:"properties"`
	PropertyTypes json.RawMessage `json:"property_types,omitempty"`

	Size      int    `json:"payload_bytes"`
	Payload   string `json:"payload"`
	Encoding  string `json:"payload_encoding"` // "string" or "base64"
	Truncated bool   `json:"payload_truncated,omitempty"`
	// A stream's message has an offset, and the time at which it was stored, in ms since 1970.
	Offset *uint64 `json:"offset,omitempty"`
	Stored int64   `json:"stored_at,omitempty"`
}

// Message decodes the message. If the payload was truncated, the result says how many bytes are missing.
func (b *BrowsedMessage) Message() (m amqpjson.Message, err error) {
	m.Exchange, m.RoutingKey = amqpjson.Unescape(b.Exchange), amqpjson.Unescape(b.RoutingKey)
	m.Redelivered = b.Redelivered
	if b.Offset != nil {
		m.Offset = new(int64(*b.Offset))
	}
	if m.Properties, err = amqpjson.ParseProperties(b.Properties, b.PropertyTypes); err != nil {
		return m, fmt.Errorf("the properties of message %s: %w", b.ID, err)
	}
	if b.Encoding == "string" {
		m.Body = []byte(b.Payload)
	} else if m.Body, err = base64.StdEncoding.DecodeString(b.Payload); err != nil {
		return m, fmt.Errorf("the payload of message %s: %w", b.ID, err)
	}
	m.Missing = b.Size - len(m.Body)
	return m, nil
}

// Moved is the result of moving one batch of messages to other queues. A long move takes several requests, each of
// which continues after the message id Next. It is a MirrorMQ extension.
type Moved struct {
	Moved        int     `json:"moved"`
	WithoutQueue int     `json:"without_queue"` // not moved: no target queue
	Refused      int     `json:"refused"`       // not moved: the target queue is full
	Looked       int     `json:"looked_at"`
	Next         *string `json:"next"`  // value of "after" for the next request; null at the end
	Until        string  `json:"until"` // the last selected id; pass it with the next request
	// Full lists the targets that have refused messages so far. Pass it with the next request.
	Full []FullQueue `json:"full,omitempty"`
}

// DelayedRequest selects delayed messages to cancel, or to release before their time. It selects the messages with
// the given IDs, those that contain the text Match, or All. One request handles one batch; After and Until come from
// the previous batch's DelaysEnded. It is a MirrorMQ extension.
type DelayedRequest struct {
	IDs   []string `json:"ids,omitempty"`
	Match string   `json:"match,omitempty"`
	All   bool     `json:"all,omitempty"`
	After string   `json:"after,omitempty"`
	Until string   `json:"until,omitempty"`
}

// SelectsOneWay reports whether exactly one of IDs, Match and All is set. An empty list or text must
// never select all messages.
func (r *DelayedRequest) SelectsOneWay() bool {
	if len(r.IDs) > 0 {
		return r.Match == "" && !r.All
	}
	hasMatch := r.Match != ""
	return r.All != hasMatch
}

// DelaysEnded is the result of cancelling or releasing one batch of delayed messages.
type DelaysEnded struct {
	Messages uint64  `json:"messages"`
	Next     *string `json:"next"`  // value of "after" for the next request; null at the end
	Until    string  `json:"until"` // pass it with the next request, which then spares the messages published since
	// Full describes the queue's limits, if a release has stopped because the queue had no room.
	Full string `json:"full,omitempty"`
}
