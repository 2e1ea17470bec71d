package matching

import (
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Headers holds the headers that a binding asks for, prepared for comparing.
type Headers struct {
	Any   bool   // one of the pairs is enough for a match
	Pairs []Pair // sorted by name
}

// Pair is a header that a binding requires.
type Pair struct {
	name     string
	anyValue bool   // true if the binding's argument is void; the header then may have any value
	value    string // encoded by fieldvalue.AppendComparable
}

// Key returns the key under which an index stores the pair. AppendKey builds the same key from a header. The key is
// the name and the encoded value. UnusedTag, with which no encoded value begins, stands for any value.
func (p *Pair) Key() string {
	b := varint.AppendBytes(nil, p.name)
	if p.anyValue {
		return string(append(b, fieldvalue.UnusedTag))
	}
	return string(append(b, p.value...))
}

// ParseHeaders parses a binding's arguments. x-match defaults to "all". Other arguments that
// begin with "x-" are ignored, unless x-match is "all-with-x" or "any-with-x".
func ParseHeaders(arguments amqp.Table) Headers {
	mode, _ := arguments["x-match"].(string)
	m := Headers{Any: strings.HasPrefix(mode, "any")}
	withX := strings.HasSuffix(mode, "-with-x")
	for name, v := range arguments {
		if name == "x-match" || (strings.HasPrefix(name, "x-") && !withX) {
			continue
		}
		p := Pair{name: name, anyValue: v == nil}
		if v != nil {
			p.value = string(fieldvalue.AppendComparable(nil, v))
		}
		m.Pairs = append(m.Pairs, p)
	}
	slices.SortFunc(m.Pairs, func(a, b Pair) int { return strings.Compare(a.name, b.name) })
	return m
}

// AllIn reports whether the message's headers contain every pair that m requires.
func (m *Headers) AllIn(table amqp.Table) bool {
	var buffer [64]byte
	for i := range m.Pairs {
		p := &m.Pairs[i]
		v, found := table[p.name]
		if !found {
			return false
		}
		if !p.anyValue && string(fieldvalue.AppendComparable(buffer[:0], v)) != p.value {
			return false
		}
	}
	return true
}

// AppendKey appends the index key for a message's header, which finds the pairs that require this name and the
// value v. If v is nil, the key finds the pairs that require only the name.
func AppendKey(dst []byte, name string, v any) []byte {
	dst = varint.AppendBytes(dst, name)
	if v == nil {
		return append(dst, fieldvalue.UnusedTag)
	}
	return fieldvalue.AppendComparable(dst, v)
}
