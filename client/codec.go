package client

import (
	"context"
	"encoding/json"
	"fmt"
)

// Codec converts values to bodies and back. It must be safe for concurrent use.
type Codec interface {
	// ContentType returns the content type of the encoded bodies.
	ContentType() string
	Marshal(value any) ([]byte, error)
	// Unmarshal decodes the body into the given value, which must be a pointer.
	Unmarshal(body []byte, value any) error
}

// JSON is a Codec for any value that encoding/json supports.
var JSON Codec = jsonCodec{}

type jsonCodec struct{}

func (jsonCodec) ContentType() string                    { return "application/json" }
func (jsonCodec) Marshal(value any) ([]byte, error)      { return json.Marshal(value) }
func (jsonCodec) Unmarshal(body []byte, value any) error { return json.Unmarshal(body, value) }

// Raw is a Codec that uses a []byte or string as the body, unchanged.
var Raw Codec = rawCodec{}

type rawCodec struct{}

func (rawCodec) ContentType() string { return "application/octet-stream" }

func (rawCodec) Marshal(value any) ([]byte, error) {
	switch value := value.(type) {
	case []byte:
		return value, nil
	case string:
		return []byte(value), nil
	}
	return nil, fmt.Errorf("client: the raw codec takes []byte and string, not %T", value)
}

func (rawCodec) Unmarshal(body []byte, value any) error {
	switch value := value.(type) {
	case *[]byte:
		*value = body
	case *string:
		*value = string(body)
	default:
		return fmt.Errorf("client: the raw codec takes *[]byte and *string, not %T", value)
	}
	return nil
}

// Sender publishes values of one type, each as a message made from a template.
type Sender[T any] struct {
	producer *Producer
	codec    Codec
	template Message
}

// NewSender returns a Sender. The template supplies each message's destination and properties. The
// codec supplies the body and the default content type.
func NewSender[T any](p *Producer, codec Codec, template Message) *Sender[T] {
	if template.ContentType == "" {
		template.ContentType = codec.ContentType()
	}
	return &Sender[T]{p, codec, template}
}

// Message encodes a value as a message, which the caller can change before publishing it.
func (s *Sender[T]) Message(value T) (Message, error) {
	m := s.template
	body, err := s.codec.Marshal(value)
	if err != nil {
		return Message{}, fmt.Errorf("client: encode a %T: %w", value, err)
	}
	m.Body = body
	return m, nil
}

// Send publishes a value as Producer.Publish does.
func (s *Sender[T]) Send(ctx context.Context, value T) error {
	m, err := s.Message(value)
	if err != nil {
		return err
	}
	return s.producer.Publish(ctx, m)
}

// SendAsync publishes a value as Producer.PublishAsync does.
func (s *Sender[T]) SendAsync(ctx context.Context, value T) (Confirmation, error) {
	m, err := s.Message(value)
	if err != nil {
		return Confirmation{}, err
	}
	return s.producer.PublishAsync(ctx, m)
}

// Decode returns a Handler that decodes each body as a T and passes it to the given function.
//
// A body that can't be decoded gets no retry, and is not dropped. It is dead-lettered if a queue would get
// the dead letter, and otherwise set aside: see Handler.
func Decode[T any](codec Codec, handle func(ctx context.Context, value T, d *Delivery) error) Handler {
	return func(ctx context.Context, d *Delivery) error {
		var value T
		if err := codec.Unmarshal(d.Body, &value); err != nil {
			return &unusableError{fmt.Errorf("client: decode a %T: %w", value, readable(err))}
		}
		return handle(ctx, value, d)
	}
}
