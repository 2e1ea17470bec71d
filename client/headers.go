package client

import (
	"fmt"
	"math"
)

// frameOverhead is an upper bound for the size of a content header frame, not counting the
// publisher's headers and strings.
const frameOverhead = 1024

// encodable returns a table in which Go's usual types are replaced by those that amqp091-go can encode. It copies
// the table only if that has other types. checkTable refuses what remains of them.
func encodable(table Headers) Headers {
	if len(table) == 0 || table.Validate() == nil {
		return table
	}
	return encodableTable(table)
}

func encodableTable[T any](table map[string]T) Headers {
	copied := make(Headers, len(table))
	for name, value := range table {
		copied[name] = encodableValue(value)
	}
	return copied
}

func encodableList[T any](list []T) []any {
	copied := make([]any, len(list))
	for i, value := range list {
		copied[i] = encodableValue(value)
	}
	return copied
}

func encodableValue(value any) any {
	switch value := value.(type) {
	case uint:
		return encodableValue(uint64(value))
	case uint64:
		if value <= math.MaxInt64 { // AMQP has no larger integer.
			return int64(value)
		}
	case Headers:
		return encodableTable(value)
	case map[string]any:
		return encodableTable(value)
	case map[string]string:
		return encodableTable(value)
	case []any:
		return encodableList(value)
	case []string:
		return encodableList(value)
	case []int:
		return encodableList(value)
	case []int64:
		return encodableList(value)
	case []uint64:
		return encodableList(value)
	case []float64:
		return encodableList(value)
	case []Headers:
		return encodableList(value)
	case []map[string]any:
		return encodableList(value)
	}
	return value
}

// checkTable refuses headers and arguments that amqp091-go can't encode, or would encode as a
// different value. The given name identifies the table in errors.
func checkTable(name string, table Headers) error {
	if len(table) == 0 {
		return nil
	}
	if err := table.Validate(); err != nil {
		return invalid("%s: %w", name, err)
	}
	return validateValue(table)
}

// validateValue refuses header names that are too long, and integers that would be truncated. It
// also checks nested tables and arrays.
func validateValue(value any) error {
	switch value := value.(type) {
	case Headers:
		for name, inner := range value {
			if len(name) > maxShort {
				return invalid("the name of a header has %d bytes: at most %d are allowed", len(name), maxShort)
			}
			if err := validateValue(inner); err != nil {
				return fmt.Errorf("%w (header %q)", err, name)
			}
		}
	case []any:
		for _, inner := range value {
			if err := validateValue(inner); err != nil {
				return err
			}
		}
	case int:
		if int(int32(value)) != value {
			return invalid("the int %d would be truncated to 32 bits: use an int64", value)
		}
	}
	return nil
}

// fits returns an error if the headers don't fit in a frame of the given size (0 means no limit).
// The broker would close the connection if it received a larger frame.
func (m *Message) fits(frame int) error {
	if len(m.Headers) == 0 || frame == 0 {
		return nil
	}
	size := frameOverhead + valueSize(m.Headers)
	for _, short := range m.shortStrings() {
		size += len(short.value)
	}
	if size > frame {
		return invalid("headers and properties take about %d bytes: this broker accepts at most %d", size, frame)
	}
	return nil
}

// valueSize returns an upper bound for the encoded size of a header value.
func valueSize(value any) int {
	const fixed = 9 // 1 byte for the type, and up to 8 bytes for a value or a length
	switch value := value.(type) {
	case string:
		return fixed + len(value)
	case []byte:
		return fixed + len(value)
	case []any:
		size := fixed
		for _, inner := range value {
			size += valueSize(inner)
		}
		return size
	case Headers:
		size := fixed
		for name, inner := range value {
			size += 1 + len(name) + valueSize(inner)
		}
		return size
	}
	return fixed
}
