package convert

import (
	"bytes"
	"encoding/binary"
	"iter"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// maxAnnotatedProperties bounds a message that gains annotations each time it is dead-lettered. It leaves
// room in a frame for the broker's own headers.
const maxAnnotatedProperties = 120 << 10

// MayAnnotate reports whether a consumer may add an annotation to a message. It must be able to become a header,
// and must not change the message's route or history.
func MayAnnotate(key []byte, v amqp10.Value) bool {
	switch string(key) {
	case annotationDeaths, headerDeliveries, HeaderMQTT, headerProducer, headerSequence, "x-received-from":
		return false
	}
	if isReserved(key) || isBrokers(key) || bytes.HasPrefix(key, []byte("x-mirrormq-")) {
		return false
	}
	_, converts := appendEntry(nil, key, v, 0)
	return converts && isExtension(key) && isASCII(key)
}

// Annotate gives m new Properties and Sections, as if its publisher had sent the annotations. Their values are encoded.
// They replace the headers and annotations of the same names. m stays as it is if its properties would become too large.
func (m *Message) Annotate(annotations iter.Seq2[[]byte, []byte]) {
	var headers, pairs []byte // the annotations, as AMQP 0-9-1 and AMQP 1.0 encode them
	keys := make(map[string]bool)
	for key, encoded := range annotations {
		v, _, valid := amqp10.Cut(encoded)
		longer, ok := appendEntry(headers, key, v, 0)
		if valid && ok && !keys[string(key)] {
			keys[string(key)] = true
			headers = longer
			pairs = append(amqp10.AppendSymbol(pairs, key), encoded...)
		}
	}
	properties := replaceHeaders(m.Properties, keys, headers)
	if len(properties) <= maxAnnotatedProperties {
		m.Properties = properties
		m.Sections = replaceAnnotations(m.Sections, keys, pairs)
	}
}

// replaceHeaders returns the properties with the encoded headers in place of those with the given keys.
func replaceHeaders(properties amqp.RawProperties, keys map[string]bool, headers []byte) []byte {
	var view amqp.PropertiesView
	view.Load(properties)
	table, _ := view.Get(amqp.FlagHeaders)
	for key, _, rest, ok := amqp.RawTable(table).Cut(); ok; key, _, rest, ok = rest.Cut() {
		if !keys[string(key)] {
			headers = append(headers, table[:len(table)-len(rest)]...)
		}
		table = rest
	}
	view.Set(amqp.FlagHeaders, headers)
	return view.Append(nil)
}

// replaceAnnotations is like replaceHeaders, for Message.Sections. REQUIRES: there is one encoded pair for each key.
func replaceAnnotations(sections []byte, keys map[string]bool, pairs []byte) []byte {
	r := varint.NewReader(sections)
	bodySize := r.Uvarint()
	former, _, ok := amqp10.Cut(r.Bytes())
	if !ok {
		return sections
	}
	merged, start := amqp10.BeginCompound(nil)
	count := len(keys)
	for elements := former.Elements(); elements.More(); {
		name, key := elements.NextEncoded()
		_, value := elements.NextEncoded()
		if !keys[string(name.Bytes)] {
			merged = append(append(merged, key...), value...)
			count++
		}
	}
	merged = amqp10.EndMap(append(merged, pairs...), start, count)
	return append(varint.AppendBytes(binary.AppendUvarint(nil, bodySize), merged), r.Rest()...)
}
