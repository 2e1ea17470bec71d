package selector

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// The limits of a properties filter. The first is RabbitMQ's, and the second is the size of a frame.
const (
	maxEntries      = 16
	maxEntriesBytes = 128 << 10
)

// properties lists the fields of the section in their order. Null stands for the four types of an id.
var properties = [...]struct {
	name string
	kind amqp10.Kind
}{
	{"message-id", amqp10.Null},
	{"user-id", amqp10.Binary},
	{"to", amqp10.String},
	{"subject", amqp10.String},
	{"reply-to", amqp10.String},
	{"correlation-id", amqp10.Null},
	{"content-type", amqp10.Symbol},
	{"content-encoding", amqp10.Symbol},
	{"absolute-expiry-time", amqp10.Timestamp},
	{"creation-time", amqp10.Timestamp},
	{"group-id", amqp10.String},
	{"group-sequence", amqp10.Uint},
	{"reply-to-group-id", amqp10.String},
}

// parseEntries compiles a map whose entries must all match.
func parseEntries(in *slots, body amqp10.Value, parse func(in *slots, key, want amqp10.Value) (expression, error)) (expression, error) {
	if body.Kind != amqp10.Map || len(body.Bytes) == 0 || len(body.Bytes) > maxEntriesBytes {
		return nil, fmt.Errorf("the value must be a map of 1 to %d entries and at most %d bytes", maxEntries, maxEntriesBytes)
	}
	body.Bytes = bytes.Clone(body.Bytes)
	all := constant(booleanOf(true))
	for r, n := body.Elements(), 1; r.More(); n++ {
		if n > maxEntries {
			return nil, fmt.Errorf("the map has more than %d entries", maxEntries)
		}
		key, want := r.Next(), r.Next()
		entry, err := parse(in, key, want)
		if err != nil {
			return nil, fmt.Errorf("entry %d (%.40q): %w", n, key.Bytes, err)
		}
		all = connect(all, entry, false)
	}
	return all, nil
}

func parseProperty(in *slots, key, want amqp10.Value) (expression, error) {
	for i, field := range properties {
		if key.Kind != amqp10.Symbol || field.name != string(key.Bytes) {
			continue
		}
		kinds := []amqp10.Kind{field.kind}
		if field.kind == amqp10.Null {
			kinds = []amqp10.Kind{amqp10.Ulong, amqp10.UUID, amqp10.Binary, amqp10.String}
		}
		if !slices.Contains(kinds, want.Kind) {
			return nil, errors.New("the value must have the field's type")
		}
		return match(in.property(i), want)
	}
	return nil, errors.New("the key must be a symbol that names a field of the properties")
}

func parseApplicationProperty(in *slots, key, want amqp10.Value) (expression, error) {
	if key.Kind != amqp10.String {
		return nil, errors.New("the key must be a string")
	}
	return match(in.applicationProperty(string(key.Bytes)), want)
}

// match compares a field with a filter's value, which may have a modifier (section 4.1.1).
func match(field expression, reference amqp10.Value) (expression, error) {
	want := valueOf(reference)
	affix := bytes.HasSuffix
	switch {
	case reference.Kind == amqp10.Null:
		return not(isNull(field)), nil
	case want.kind == unknown:
		return nil, errors.New("the value must be null, a boolean, a finite number, a time, a UUID, a binary or text")
	case reference.Kind != amqp10.String || !bytes.HasPrefix(want.text, []byte("&")):
		return binary("=", field, constant(want), compare), nil
	case bytes.HasPrefix(want.text, []byte("&&")):
		return binary("=", field, constant(textOf(want.text[1:])), compare), nil
	case bytes.HasPrefix(want.text, []byte("&p:")):
		affix = bytes.HasPrefix
	case !bytes.HasPrefix(want.text, []byte("&s:")):
		return nil, errors.New("a string that begins with & must begin with &p:, &s: or &&")
	}
	return func() value {
		v := field()
		return booleanOf(v.kind == text && affix(v.text, want.text[len("&p:"):]))
	}, nil
}
