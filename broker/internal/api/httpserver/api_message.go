package httpserver

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"time"
	"unicode/utf8"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// maxGetBytes limits the response to one get request, in bytes. Further messages stay in the queue.
const maxGetBytes = 4 << 20

// publication is the body of a request to publish.
type publication struct {
	Properties *properties `json:"properties"`
	RoutingKey *string     `json:"routing_key"`
	Payload    *string     `json:"payload"`
	Encoding   string      `json:"payload_encoding"`
}

// properties holds a message's properties, named as in AMQP.
type properties struct {
	ContentType     string    `json:"content_type,omitempty"`
	ContentEncoding string    `json:"content_encoding,omitempty"`
	Headers         arguments `json:"headers,omitempty"`
	DeliveryMode    uint8     `json:"delivery_mode,omitempty"`
	Priority        uint8     `json:"priority,omitempty"`
	CorrelationID   string    `json:"correlation_id,omitempty"`
	ReplyTo         string    `json:"reply_to,omitempty"`
	Expiration      string    `json:"expiration,omitempty"`
	MessageID       string    `json:"message_id,omitempty"`
	Timestamp       int64     `json:"timestamp,omitempty"`
	Type            string    `json:"type,omitempty"`
	UserID          string    `json:"user_id,omitempty"`
	AppID           string    `json:"app_id,omitempty"`
}

// UnmarshalJSON implements json.Unmarshaler. It accepts [], which PHP and Erlang write for an empty
// object.
func (p *properties) UnmarshalJSON(text []byte) error {
	type plain properties
	if string(text) == "[]" {
		return nil
	}
	return json.Unmarshal(text, (*plain)(p))
}

// message validates the request and returns the message to publish.
func (p *publication) message() (amqp.Publishing, error) {
	if p.Properties == nil || p.RoutingKey == nil || p.Payload == nil {
		return amqp.Publishing{}, errors.New("properties, routing_key, payload and payload_encoding are required")
	}
	body := []byte(*p.Payload)
	switch p.Encoding {
	case "string":
	case "base64":
		var err error
		if body, err = base64.StdEncoding.DecodeString(*p.Payload); err != nil {
			return amqp.Publishing{}, errors.New("payload is not valid base64")
		}
	default:
		return amqp.Publishing{}, errors.New("payload_encoding: want string or base64")
	}
	m := p.Properties
	publishing := amqp.Publishing{
		ContentType: m.ContentType, ContentEncoding: m.ContentEncoding, Headers: amqp.Table(m.Headers), DeliveryMode: m.DeliveryMode,
		Priority: m.Priority, CorrelationId: m.CorrelationID, ReplyTo: m.ReplyTo, Expiration: m.Expiration, MessageId: m.MessageID,
		Type: m.Type, UserId: m.UserID, AppId: m.AppID, Body: body,
	}
	if m.Timestamp != 0 {
		publishing.Timestamp = time.Unix(m.Timestamp, 0)
	}
	return publishing, nil
}

// publish publishes a message. The response says whether it was routed to a queue.
func (s *Server) publish(w http.ResponseWriter, r *http.Request, args []string) {
	var p publication
	if !decodeUpTo(w, r, maxPublication, &p) {
		return
	}
	message, err := p.message()
	if err != nil {
		badRequest(w, err.Error())
		return
	}
	if _, ok := s.shownExchange(w, r, args); !ok {
		return
	}
	var routed bool
	if s.asClient(w, r, args[0], func(ctx context.Context, ch *amqp.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		returned, closed := ch.NotifyReturn(make(chan amqp.Return, 1)), ch.NotifyClose(make(chan *amqp.Error, 1))
		confirm, err := ch.PublishWithDeferredConfirm(exchangeIn(args[1]), *p.RoutingKey, true, false, message)
		if err != nil {
			return err
		}
		select {
		case <-confirm.Done():
		case err := <-closed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
		routed = confirm.Acked() && len(returned) == 0 // A basic.return arrives before the confirm.
		return nil
	}) {
		writeJSON(w, apitypes.Routed{Routed: routed})
	}
}

// route lists the queues that a message would reach, without publishing it.
func (s *Server) route(w http.ResponseWriter, r *http.Request, args []string) {
	var asked struct {
		RoutingKey string    `json:"routing_key"`
		Headers    arguments `json:"headers"`
	}
	if !decode(w, r, &asked) {
		return
	}
	if _, ok := s.shownExchange(w, r, args); !ok {
		return
	}
	queues, err := s.config.Source.Route(args[0], exchangeIn(args[1]), asked.RoutingKey, asked.Headers)
	if err != nil {
		badRequest(w, err.Error())
		return
	}
	writeJSON(w, apitypes.Route{Queues: notNil(queues)})
}

// getRequest is the body of a request to get messages.
type getRequest struct {
	Count    *number `json:"count"`
	Mode     string  `json:"ackmode"`
	Encoding string  `json:"encoding"`
	Truncate *number `json:"truncate"`
}

// problem returns why the request is invalid, or "" if it is valid.
func (g *getRequest) problem() string {
	switch {
	case g.Count == nil || *g.Count < 0:
		return "count: want a number"
	case g.Encoding != "auto" && g.Encoding != "base64":
		return "encoding: want auto or base64"
	case g.Truncate != nil && *g.Truncate < 0:
		return "truncate: want a number of bytes"
	}
	switch g.Mode {
	case "ack_requeue_true", "ack_requeue_false", "reject_requeue_true", "reject_requeue_false":
		return ""
	}
	return "ackmode: want ack_requeue_true, ack_requeue_false, reject_requeue_true or reject_requeue_false"
}

// get fetches messages, and then acks, rejects or requeues them.
func (s *Server) get(w http.ResponseWriter, r *http.Request, args []string) {
	var g getRequest
	if !decode(w, r, &g) {
		return
	}
	if problem := g.problem(); problem != "" {
		badRequest(w, problem)
		return
	}
	got := []json.RawMessage{}
	if s.asClient(w, r, args[0], func(_ context.Context, ch *amqp.Channel) error {
		var last uint64
		for size := 0; len(got) < int(*g.Count) && size < maxGetBytes; {
			d, ok, err := ch.Get(args[1], false)
			if err != nil {
				return err
			}
			if !ok {
				break
			}
			text := marshal(g.view(&d)) // The size limit applies to the whole JSON, because headers may be larger than the body.
			last, size = d.DeliveryTag, size+len(text)
			got = append(got, text)
		}
		switch {
		case last == 0:
			return nil
		case g.Mode == "ack_requeue_false":
			return ch.Ack(last, true)
		default:
			return ch.Nack(last, true, g.Mode != "reject_requeue_false")
		}
	}) {
		writeJSON(w, got)
	}
}

func (g *getRequest) view(d *amqp.Delivery) apitypes.Message {
	m := apitypes.Message{
		Size: len(d.Body), Redelivered: d.Redelivered, Exchange: d.Exchange, RoutingKey: d.RoutingKey, Remaining: d.MessageCount,
		Encoding: "string",
	}
	p := properties{
		ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, Headers: jsonTable(d.Headers), DeliveryMode: d.DeliveryMode,
		Priority: d.Priority, CorrelationID: d.CorrelationId, ReplyTo: d.ReplyTo, Expiration: d.Expiration, MessageID: d.MessageId,
		Type: d.Type, UserID: d.UserId, AppID: d.AppId,
	}
	if !d.Timestamp.IsZero() {
		p.Timestamp = d.Timestamp.Unix()
	}
	if m.Properties = json.RawMessage(marshal(p)); string(marshal(p)) == "{}" {
		m.Properties = []any{} // RabbitMQ prints empty properties as [].
	}
	body := d.Body
	if g.Truncate != nil {
		body = body[:min(len(body), int(*g.Truncate))]
	}
	if g.Encoding == "auto" && utf8.Valid(body) {
		m.Payload = string(body)
	} else {
		m.Payload, m.Encoding = base64.StdEncoding.EncodeToString(body), "base64"
	}
	return m
}
