package amqp10server

import (
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
	"github.com/mirrormq/mirrormq/internal/wire/selector"
)

// maxSelectors bounds the filters by properties and by SQL of one link.
const maxSelectors = 8

// applyFilters gives a stream's consumer the filters of a source. It returns the map of those that apply, or nil.
// A client finds out from that map that a filter is unknown or invalid (section 3.5.3).
func (l *link) applyFilters(filters amqp10.Value, spec *messaging.ConsumerSpec) []byte {
	var selectors []selector.Selector
	applied, start := amqp10.BeginCompound(nil)
	keys, refusal := 0, error(nil)
	for r := filters.Elements(); filters.Kind == amqp10.Map && r.More(); {
		_, key := r.NextEncoded()
		filter, encoded := r.NextEncoded()
		parts := filter.Elements()
		descriptor, value := parts.Next(), parts.Next()
		switch string(descriptor.Bytes) {
		case "rabbitmq:stream-offset-spec":
			if spec.Arguments["x-stream-offset"] = convert.ToField(value); value.Kind == amqp10.Timestamp {
				spec.Arguments["x-stream-offset"] = time.UnixMilli(value.Int())
			}
		case "rabbitmq:stream-filter":
			spec.Arguments["x-stream-filter"] = convert.ToField(value)
		case "rabbitmq:stream-match-unfiltered":
			spec.Arguments["x-stream-match-unfiltered"] = convert.ToField(value)
		default:
			s, known, err := selector.Parse(filter)
			if known && len(selectors) == maxSelectors {
				err = fmt.Errorf("a link may have at most %d filters by properties or by SQL", maxSelectors)
			}
			if err != nil {
				refusal = err
			}
			if !known || err != nil {
				continue
			}
			selectors = append(selectors, s)
		}
		applied, keys = append(append(applied, key...), encoded...), keys+1
	}
	if refusal != nil {
		l.conn.Log.Warn("a filter is invalid, and does not apply", "link", l.name, "err", refusal)
	}
	if selectors != nil {
		spec.Selects = allOf(selectors)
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
