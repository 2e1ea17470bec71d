package amqp10server

import (
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
	"github.com/mirrormq/mirrormq/internal/wire/selector"
)

// maxSelectors bounds the filters by properties and by SQL of one link.
const maxSelectors = 8

// offsetFilter says where a stream's reader begins.
const offsetFilter = "rabbitmq:stream-offset-spec"

// streamArguments maps the names of RabbitMQ's filters to the arguments of a stream's consumer.
var streamArguments = map[string]string{
	offsetFilter:                       "x-stream-offset",
	"rabbitmq:stream-filter":           "x-stream-filter",
	"rabbitmq:stream-match-unfiltered": "x-stream-match-unfiltered",
}

// streamFilters collects the filters of a stream's consumer.
type streamFilters struct {
	arguments amqp.Table
	selectors []selector.Selector
}

// partsOf returns a filter's descriptor and its value. The key names a filter that has no descriptor.
// Section 3.5.8 demands one, but RabbitMQ accepts its own filters without, and its JavaScript client sends them so.
func partsOf(key, filter amqp10.Value) (name, value amqp10.Value) {
	if filter.Kind != amqp10.Described {
		return key, filter
	}
	parts := filter.Elements()
	return parts.Next(), parts.Next()
}

// isBlank reports whether a filter asks for nothing, as an empty selector of JMS does.
func isBlank(key, filter amqp10.Value) bool {
	name, value := partsOf(key, filter)
	_, isStreamArgument := streamArguments[string(name.Bytes)]
	return filter.Kind == amqp10.Null || (!isStreamArgument && value.Kind == amqp10.String && len(value.Bytes) == 0)
}

// add adds a filter, or returns why it does not apply.
func (f *streamFilters) add(key, filter amqp10.Value) error {
	name, value := partsOf(key, filter)
	if argument, known := streamArguments[string(name.Bytes)]; known {
		return f.setArgument(argument, value)
	}
	s, known, err := selector.Parse(filter)
	switch {
	case !known:
		return errors.New("the broker doesn't know it")
	case err != nil:
		return err
	case len(f.selectors) == maxSelectors:
		return fmt.Errorf("a link may have at most %d filters by properties or by SQL", maxSelectors)
	}
	f.selectors = append(f.selectors, s)
	return nil
}

// setArgument leaves the check of the value to the stream's consumer, which would take nil for a missing argument.
func (f *streamFilters) setArgument(name string, value amqp10.Value) error {
	field := convert.ToField(value)
	if value.Kind == amqp10.Timestamp {
		field = time.UnixMilli(value.Int())
	}
	if field == nil {
		return errors.New("it has no usable value")
	}
	f.arguments[name] = field
	return nil
}

// applyFilters gives a stream's consumer the filters of a source. It returns the map of those that apply, or nil,
// and an error if one of them is unknown or invalid.
func applyFilters(filters amqp10.Value, spec *messaging.ConsumerSpec) (applied []byte, refusal error) {
	f := streamFilters{arguments: spec.Arguments}
	applied, start := amqp10.BeginCompound(nil)
	keys := 0
	for r := filters.Elements(); filters.Kind == amqp10.Map && r.More(); {
		key, encodedKey := r.NextEncoded()
		filter, encoded := r.NextEncoded()
		if isBlank(key, filter) {
			continue
		}
		if err := f.add(key, filter); err != nil {
			refusal = faultf(ofLink, "invalid-field", "the filter %.100q does not apply: %v", key.Bytes, err)
			break
		}
		applied = append(append(applied, encodedKey...), encoded...)
		keys++
	}
	if f.selectors != nil {
		spec.Selects = allOf(f.selectors)
	}
	if keys == 0 {
		return nil, refusal
	}
	return amqp10.EndMap(applied, start, keys), refusal
}

// refuseFilters returns an error if a source that is no stream has a filter that selects messages. It lets an offset
// pass: the answer leaves it out, which tells a shovel that it reads no stream.
func refuseFilters(filters amqp10.Value) error {
	for r := filters.Elements(); filters.Kind == amqp10.Map && r.More(); {
		key, filter := r.Next(), r.Next()
		if name, _ := partsOf(key, filter); string(name.Bytes) != offsetFilter && !isBlank(key, filter) {
			return faultf(ofLink, "not-implemented",
				"only a stream has filters: this link would also take the messages that the filter %.100q excludes", key.Bytes)
		}
	}
	return nil
}

func allOf(selectors []selector.Selector) func(stored []byte) bool {
	var m amqp10.Message
	return func(stored []byte) bool {
		selected := m.Parse(stored)
		for _, s := range selectors {
			selected = selected && s(&m)
		}
		m = amqp10.Message{} // It would keep the chunk in memory.
		return selected
	}
}
