package amqp10clients

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// These types, and Go's own, spell values of AMQP 1.0.
type (
	symbol  string
	object  map[string]any // a map whose keys are strings
	symbols map[string]any // a map whose keys are symbols
	fields  map[int]any    // a list, by positions; the others are null
	list    []any

	described struct{ descriptor, value any }
)

func composite(descriptor uint64, values ...any) described {
	return described{descriptor, list(values)}
}

// section returns a section of a message, or a terminus.
func section(descriptor uint64, value any) described { return described{descriptor, value} }

func data(body string) described { return section(wire.SectionData, []byte(body)) }

// encode appends the values one after the other.
func encode(dst []byte, values ...any) []byte {
	for _, v := range values {
		dst = appendValue(dst, v)
	}
	return dst
}

func appendValue(dst []byte, value any) []byte {
	switch v := value.(type) {
	case nil:
		return wire.AppendNull(dst)
	case bool:
		return wire.AppendBool(dst, v)
	case uint8:
		return wire.AppendUbyte(dst, v)
	case uint32:
		return wire.AppendUint(dst, v)
	case uint64:
		return wire.AppendUlong(dst, v)
	case int:
		return wire.AppendLong(dst, int64(v))
	case string:
		return wire.AppendString(dst, v)
	case symbol:
		return wire.AppendSymbol(dst, string(v))
	case []byte:
		return wire.AppendBinary(dst, v)
	case described:
		return encode(append(dst, 0), v.descriptor, v.value)
	case list:
		dst, start := wire.BeginCompound(dst)
		return wire.EndList(encode(dst, v...), start, len(v))
	case fields:
		all := make(list, 1+slices.Max(slices.Collect(maps.Keys(v))))
		for position, field := range v {
			all[position] = field
		}
		return appendValue(dst, all)
	case object:
		return appendMap[string](dst, v)
	case symbols:
		return appendMap[symbol](dst, v)
	}
	panic(fmt.Sprintf("a %T has no encoding", value))
}

func appendMap[Key string | symbol](dst []byte, entries map[string]any) []byte {
	dst, start := wire.BeginCompound(dst)
	for key, value := range base.InKeyOrder(entries) {
		dst = encode(dst, Key(key), value)
	}
	return wire.EndMap(dst, start, len(entries))
}

// element returns an element of a list, or null.
func element(v wire.Value, position int) wire.Value {
	r := v.Elements()
	for range position {
		r.Next()
	}
	return r.Next()
}

func text(v wire.Value) string { return string(v.Bytes) }

// errorIn returns the condition and the description of an error. Both are empty for null.
func errorIn(v wire.Value) (condition, description string) {
	var e wire.Fields
	v.Composite(&e)
	return text(e[0]), text(e[1])
}
