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

// maxLoggedFilters bounds the warnings about one link's filters.
const maxLoggedFilters = 8

// The reasons for which a well-formed filter does not apply.
var (
	errUnknownFilter = errors.New("the broker doesn't know this filter")
	errNoStream      = errors.New("only streams have filters")
)

// streamArguments maps the names of RabbitMQ's filters to the arguments of a stream's consumer.
var streamArguments = map[string]string{
	"rabbitmq:stream-offset-spec":      "x-stream-offset",
	"rabbitmq:stream-filter":           "x-stream-filter",
	"rabbitmq:stream-match-unfiltered": "x-stream-match-unfiltered",
}

// streamFilters collects the filters of a stream's consumer.
type streamFilters struct {
	arguments amqp.Table
	selectors []selector.Selector
}

// add adds a filter, or returns why it does not apply. The key names a filter that has no descriptor.
// Section 3.5.8 demands one, but RabbitMQ accepts its own filters without, and its JavaScript client sends them so.
func (f *streamFilters) add(key, filter amqp10.Value) error {
	name, value := key, filter
	if filter.Kind == amqp10.Described {
		parts := filter.Elements()
		name, value = parts.Next(), parts.Next()
	}
	if argument, known := streamArguments[string(name.Bytes)]; known {
		return f.setArgument(argument, value)
	}
	s, known, err := selector.Parse(filter)
	switch {
	case !known:
		return errUnknownFilter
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
		return errors.New("the filter has no usable value")
	}
	f.arguments[name] = field
	return nil
}

// applyFilters gives a stream's consumer the filters of a source. It returns the map of those that apply, or nil.
func (l *link) applyFilters(filters amqp10.Value, spec *messaging.ConsumerSpec) []byte {
	f := streamFilters{arguments: spec.Arguments}
	applied := l.chooseFilters(filters, f.add)
	if f.selectors != nil {
		spec.Selects = allOf(f.selectors)
	}
	return applied
}

// ignoreFilters logs the filters of a source that is no stream.
func (l *link) ignoreFilters(filters amqp10.Value) {
	l.chooseFilters(filters, func(_, _ amqp10.Value) error { return errNoStream })
}

// chooseFilters returns the map of the filters that the function accepts, or nil. A client finds out from that
// map that a filter is unknown or invalid (section 3.5.3). Few clients look, so the other filters are logged.
func (l *link) chooseFilters(filters amqp10.Value, apply func(key, filter amqp10.Value) error) []byte {
	applied, start := amqp10.BeginCompound(nil)
	keys, ignored := 0, 0
	for r := filters.Elements(); filters.Kind == amqp10.Map && r.More(); {
		key, encodedKey := r.NextEncoded()
		filter, encoded := r.NextEncoded()
		err := apply(key, filter)
		switch {
		case err == nil:
			applied = append(append(applied, encodedKey...), encoded...)
			keys++
		case ignored < maxLoggedFilters:
			l.conn.Log.Warn("a filter does not apply", "link", l.name, "filter", fmt.Sprintf("%.100s", key.Bytes), "err", err)
			ignored++
		}
	}
	if keys == 0 {
		return nil
	}
	return amqp10.EndMap(applied, start, keys)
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
