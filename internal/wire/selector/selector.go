// Package selector compiles the filters that AMQP 1.0 readers of a stream may give: the subset of
// OASIS AMQP Filter Expressions 1.0 that RabbitMQ 4.2 has. docs/reference/stream-filters.md describes them.
//
// A filter becomes a tree of closures. For each message, one pass copies the values that the filter
// names into slots, and the closures read only those slots. So the work is linear in the message's size.
package selector

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// Selector reports whether an encoded message is selected. It is for one goroutine, never panics, and
// doesn't allocate.
type Selector func(m *amqp10.Message) bool

// Parse takes one described value of a source's filter set. known is false if the descriptor (number
// or symbol) is none of the three. The result doesn't alias the value. An error says what is wrong and where.
func Parse(filter amqp10.Value) (s Selector, known bool, err error) {
	if filter.Kind != amqp10.Described {
		return nil, false, nil
	}
	r := filter.Elements()
	descriptor, body := r.Next(), r.Next()
	var name string
	is := func(code uint64, symbol string) bool {
		name = symbol
		return (descriptor.Kind == amqp10.Ulong && descriptor.Uint() == code) ||
			(descriptor.Kind == amqp10.Symbol && string(descriptor.Bytes) == symbol)
	}
	in := &slots{keys: map[string]int{}}
	var condition expression
	switch {
	case is(0x120, "amqp:sql-filter"):
		condition, err = parseSQL(in, body)
	case is(0x173, "amqp:properties-filter"):
		condition, err = parseEntries(in, body, parseProperty)
	case is(0x174, "amqp:application-properties-filter"):
		condition, err = parseEntries(in, body, parseApplicationProperty)
	default:
		return nil, false, nil
	}
	if err != nil {
		return nil, true, fmt.Errorf("%s: %w", name, err)
	}
	return func(m *amqp10.Message) bool {
		in.load(m)
		selected := condition().is(true)
		in.clear()
		return selected
	}, true, nil
}

// expression computes a value from the slots.
type expression func() value

// slots holds the values of the current message. Between messages, all are unknown.
type slots struct {
	priority    value
	properties  [len(properties)]value
	used        int            // the number of leading properties that load reads
	keys        map[string]int // the index in application of each key that the filter names
	application []value
}

func (s *slots) property(index int) expression {
	s.used = max(s.used, index+1)
	return func() value { return s.properties[index] }
}

func (s *slots) applicationProperty(key string) expression {
	index, ok := s.keys[key]
	if !ok {
		index = len(s.application)
		s.keys[key], s.application = index, append(s.application, value{})
	}
	return func() value { return s.application[index] }
}

// defaultPriority is set by section 3.2.1 of AMQP 1.0.
const defaultPriority = 4

func (s *slots) load(m *amqp10.Message) {
	r := m.Header.Elements()
	r.Next() // durable
	if s.priority = valueOf(r.Next()); s.priority.kind == unknown {
		s.priority = integerOf(false, defaultPriority)
	}
	r = m.Properties.Elements()
	for i := range s.used {
		s.properties[i] = valueOf(r.Next())
	}
	for r = m.ApplicationProperties.Elements(); len(s.keys) > 0 && r.More(); {
		key, _ := r.Next().Text()
		v := r.Next()
		if index, ok := s.keys[string(key)]; ok {
			s.application[index] = valueOf(v)
		}
	}
}

// clear forgets the message, so that the selector doesn't keep its buffer alive.
func (s *slots) clear() {
	s.priority = value{}
	clear(s.properties[:s.used])
	clear(s.application)
}
