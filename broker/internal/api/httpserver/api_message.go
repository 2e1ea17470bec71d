package httpserver

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// messageHandlers serves the publishing and getting of single messages.
type messageHandlers struct {
	*local
	source      messageSource
	exchangeAPI *exchangeHandlers
}

type messageSource interface {
	// Route finds the queues that a message would go to, in the order of their names.
	// It returns an error for a CC or BCC header that is not a list.
	Route(vhost, exchange, key string, headers map[string]any) ([]string, error)
}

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
func (p *publication) message() (_ amqp.Properties, body []byte, err error) {
	if p.Properties == nil || p.RoutingKey == nil || p.Payload == nil {
		return amqp.Properties{}, nil, errors.New("properties, routing_key, payload and payload_encoding are required")
	}
	body = []byte(*p.Payload)
	switch p.Encoding {
	case "string":
	case "base64":
		if body, err = base64.StdEncoding.DecodeString(*p.Payload); err != nil {
			return amqp.Properties{}, nil, errors.New("payload is not valid base64")
		}
	default:
		return amqp.Properties{}, nil, errors.New("payload_encoding: want string or base64")
	}
	m := p.Properties
	publishing := amqp.Properties{
		ContentType: m.ContentType, ContentEncoding: m.ContentEncoding, Headers: amqp.Table(m.Headers), DeliveryMode: m.DeliveryMode,
		Priority: m.Priority, CorrelationID: m.CorrelationID, ReplyTo: m.ReplyTo, Expiration: m.Expiration, MessageID: m.MessageID,
		Type: m.Type, UserID: m.UserID, AppID: m.AppID,
	}
	if m.Timestamp != 0 {
		publishing.Timestamp = time.Unix(m.Timestamp, 0)
	}
	return publishing, body, nil
}

// publish publishes a message. The response says whether it was routed to a queue.
func (s *messageHandlers) publish(w http.ResponseWriter, r *http.Request, args []string) {
	var p publication
	if !decodeUpTo(w, r, maxPublication, &p) {
		return
	}
	given, body, err := p.message()
	if err != nil {
		badRequest(w, err.Error())
		return
	}
	if _, ok := s.exchangeAPI.shownExchange(w, r, args); !ok {
		return
	}
	var result apitypes.Routed
	if s.asClient(w, r, args[0], func(c *inprocess.Client) (err error) {
		result.Routed, err = c.Publish(exchangeIn(args[1]), *p.RoutingKey, given, body)
		result.Duplicate = err == nil && c.WasDuplicate()
		return err
	}) {
		writeJSON(w, result)
	}
}

// route lists the queues that a message would reach, without publishing it.
func (s *messageHandlers) route(w http.ResponseWriter, r *http.Request, args []string) {
	var asked struct {
		RoutingKey string          `json:"routing_key"`
		Headers    json.RawMessage `json:"headers"`
		Types      json.RawMessage `json:"header_types"`
	}
	if !decode(w, r, &asked) {
		return
	}
	headers, err := parseArguments(asked.Headers, asked.Types)
	if err != nil {
		badRequest(w, err.Error())
		return
	}
	if _, ok := s.exchangeAPI.shownExchange(w, r, args); !ok {
		return
	}
	queues, err := s.source.Route(args[0], exchangeIn(args[1]), amqpjson.Unescape(asked.RoutingKey), headers)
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

// ackModes says how each mode of a get request settles the messages.
var ackModes = map[string]messaging.Outcome{
	"ack_requeue_true": messaging.Nacked, "ack_requeue_false": messaging.Acked,
	"reject_requeue_true": messaging.Nacked, "reject_requeue_false": messaging.Rejected,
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
	if _, known := ackModes[g.Mode]; known {
		return ""
	}
	return "ackmode: want ack_requeue_true, ack_requeue_false, reject_requeue_true or reject_requeue_false"
}

// get fetches messages, and then acks, rejects or requeues them.
func (s *messageHandlers) get(w http.ResponseWriter, r *http.Request, args []string) {
	var g getRequest
	if !decode(w, r, &g) {
		return
	}
	if problem := g.problem(); problem != "" {
		badRequest(w, problem)
		return
	}
	got := []json.RawMessage{}
	if s.asClient(w, r, args[0], func(c *inprocess.Client) error {
		for size := 0; len(got) < int(*g.Count) && size < maxGetBytes; {
			d, err := c.Get(args[1], false)
			if err != nil {
				return err
			}
			if d == nil {
				break
			}
			var p amqp.Properties
			if err := p.Parse(d.Properties); err != nil {
				return err
			}
			text := marshal(g.view(d, &p)) // The size limit applies to the whole JSON, because headers may be larger than the body.
			got, size = append(got, text), size+len(text)
		}
		return c.SettleAll(ackModes[g.Mode])
	}) {
		writeJSON(w, got)
	}
}

func (g *getRequest) view(d *messaging.Delivery, from *amqp.Properties) apitypes.Message {
	m := apitypes.Message{
		Size: len(d.Body), Redelivered: d.Redelivered, Exchange: string(d.Exchange), RoutingKey: string(d.RoutingKey),
		Remaining: d.Remaining, Encoding: "string",
	}
	p := properties{
		ContentType: from.ContentType, ContentEncoding: from.ContentEncoding, Headers: jsonTable(from.Headers),
		DeliveryMode: from.DeliveryMode, Priority: from.Priority, CorrelationID: from.CorrelationID, ReplyTo: from.ReplyTo,
		Expiration: from.Expiration, MessageID: from.MessageID, Type: from.Type, UserID: from.UserID, AppID: from.AppID,
	}
	if !from.Timestamp.IsZero() {
		p.Timestamp = from.Timestamp.Unix()
	}
	m.Properties = json.RawMessage(marshal(p))
	if string(marshal(p)) == "{}" {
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
