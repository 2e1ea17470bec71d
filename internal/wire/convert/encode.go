package convert

import (
	"encoding/binary"
	"math"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// AppendAMQP10 appends m's sections. Annotations x-exchange and x-routing-key carry the route. It never
// fails: properties were validated at the publish. It allocates only to grow dst.
func AppendAMQP10(dst []byte, m *Message) []byte {
	var e encoder
	e.properties.Load(m.Properties)
	clusterID, _ := e.properties.Get(amqp.FlagClusterID)
	e.inexact = len(clusterID) > 0 // An empty one only marks a message from MQTT.
	start := len(dst)
	// The annotations precede most of what can be inexact. Few messages need the second attempt.
	for keepOriginal := e.inexact; ; keepOriginal = true {
		head, gaps := e.appendHead(dst[:start], m, keepOriginal)
		dst = head
		if keepOriginal || !e.inexact {
			return gaps.AppendBody(dst, m.Body)
		}
	}
}

// appendHead appends all that precedes the bytes of m.Body.
func (e *encoder) appendHead(dst []byte, m *Message, keepOriginal bool) ([]byte, Gaps) {
	sent, isSent := m.original()
	dst = e.appendAnnotations(e.appendHeader(dst), m, &sent, isSent, keepOriginal)
	if isSent && e.delivers {
		return appendWithoutProducer(dst, sent.before), sent.gaps
	}
	if isSent {
		return append(dst, sent.before...), sent.gaps
	}
	dst = e.appendApplicationProperties(e.appendProperties(dst, m.Exchange))
	if kind, _ := e.properties.Get(amqp.FlagType); string(kind) == typeEncoded && isEncodedBody(m.Body) {
		return dst, Gaps{}
	}
	return amqp10.AppendBinaryHead(amqp10.AppendDescriptor(dst, amqp10.SectionData), len(m.Body)), Gaps{}
}

// isEncodedBody reports whether the Decoder could have made body from a message that isn't plain data.
func isEncodedBody(body []byte) bool {
	var sections amqp10.Message
	return sections.Parse(body) && !sections.IsData && len(sections.Body) == len(body)
}

// encoder writes the sections that precede the body.
type encoder struct {
	properties amqp.PropertiesView
	// inexact is true once the Decoder could not restore a property or a header from the sections.
	inexact bool
	// These are set for AppendDelivery.
	delivers bool
	history  History
}

// fields writes a section that is a list. It leaves out trailing nulls, and a section without values.
type fields struct {
	section, list int // the positions of the descriptor and of the list
	count         int
}

func beginFields(dst []byte, descriptor uint64) ([]byte, fields) {
	out, list := amqp10.BeginCompound(amqp10.AppendDescriptor(dst, descriptor))
	return out, fields{section: len(dst), list: list}
}

// at appends nulls up to the field with the given index. The caller appends that field.
func (f *fields) at(dst []byte, index int) []byte {
	for ; f.count < index; f.count++ {
		dst = amqp10.AppendNull(dst)
	}
	f.count++
	return dst
}

func (f *fields) end(dst []byte) []byte {
	if f.count == 0 {
		return dst[:f.section]
	}
	return amqp10.EndList(dst, f.list, f.count)
}

// exactIf returns ok, and notes if it is false.
func (e *encoder) exactIf(ok bool) bool {
	e.inexact = e.inexact || !ok
	return ok
}

// appendHeader appends the fields of AMQP 1.0, section 3.2.1.
func (e *encoder) appendHeader(dst []byte) []byte {
	dst, f := beginFields(dst, amqp10.SectionHeader)
	if mode, ok := e.properties.Get(amqp.FlagDeliveryMode); ok && e.exactIf(mode[0] == 1 || mode[0] == 2) {
		dst = amqp10.AppendBool(f.at(dst, 0), mode[0] == 2)
	}
	if priority, ok := e.properties.Get(amqp.FlagPriority); ok {
		dst = amqp10.AppendUbyte(f.at(dst, 1), priority[0])
	}
	if expiration, ok := e.properties.Get(amqp.FlagExpiration); ok {
		if ttl, ok := parseTTL(expiration); e.exactIf(ok) {
			dst = amqp10.AppendUint(f.at(dst, 2), ttl)
		}
	}
	if e.delivers {
		dst = e.appendAcquisition(dst, &f)
	}
	return f.end(dst)
}

// appendProperties appends the fields of AMQP 1.0, section 3.2.4.
func (e *encoder) appendProperties(dst, exchange []byte) []byte {
	responseKey, correlation := e.ofDevice()
	dst, f := beginFields(dst, amqp10.SectionProperties)
	if id, ok := e.properties.Get(amqp.FlagMessageID); ok {
		dst = e.appendID(f.at(dst, 0), id)
	}
	if user, ok := e.properties.Get(amqp.FlagUserID); ok {
		dst = amqp10.AppendBinary(f.at(dst, 1), user)
	}
	if queue, ok := e.properties.Get(amqp.FlagReplyTo); ok {
		var address [len(queuePrefix) + 3*math.MaxUint8]byte
		dst = amqp10.AppendString(f.at(dst, 4), AppendQueueAddress(address[:0], queue))
	} else if responseKey != nil {
		address := append(appendEscaped([]byte("/exchanges/"), exchange), '/')
		dst = amqp10.AppendString(f.at(dst, 4), appendEscaped(address, responseKey))
	}
	if correlation != nil {
		dst = amqp10.AppendBinary(f.at(dst, 5), correlation)
	} else if id, ok := e.properties.Get(amqp.FlagCorrelationID); ok {
		dst = e.appendID(f.at(dst, 5), id)
	}
	if text, ok := e.properties.Get(amqp.FlagContentType); ok && e.exactIf(isASCII(text)) {
		dst = amqp10.AppendSymbol(f.at(dst, 6), text)
	}
	if text, ok := e.properties.Get(amqp.FlagContentEncoding); ok && e.exactIf(isASCII(text)) {
		dst = amqp10.AppendSymbol(f.at(dst, 7), text)
	}
	if seconds, ok := e.properties.Get(amqp.FlagTimestamp); ok {
		dst = e.appendTime(f.at(dst, 9), seconds)
	}
	if app, ok := e.properties.Get(amqp.FlagAppID); ok && e.exactIf(utf8.Valid(app)) {
		dst = amqp10.AppendString(f.at(dst, 10), app)
	}
	return f.end(dst)
}

func (e *encoder) appendAnnotations(dst []byte, m *Message, sent *original, isSent, keepOriginal bool) []byte {
	dst, start := amqp10.BeginCompound(amqp10.AppendDescriptor(dst, amqp10.SectionMessageAnnotations))
	dst = e.appendText(amqp10.AppendSymbol(dst, annotationExchange), m.Exchange)
	dst = e.appendText(amqp10.AppendSymbol(dst, annotationRoutingKey), m.RoutingKey)
	dst, keys := e.appendOwnAnnotations(dst, sent.annotations)
	keys += 2
	if e.history.Returns > 0 { // Unlike the header of that name, the annotation counts releases too.
		dst = amqp10.AppendLong(amqp10.AppendSymbol(dst, headerDeliveries), int64(e.history.Returns))
		keys++
	}
	if kind, ok := e.properties.Get(amqp.FlagType); ok && !isSent {
		dst = e.appendText(amqp10.AppendSymbol(dst, annotationType), kind)
		keys++
	}
	headers, _ := e.properties.Get(amqp.FlagHeaders)
	for key, value, rest, ok := amqp.RawTable(headers).Cut(); ok; key, value, rest, ok = rest.Cut() {
		switch {
		case isSent && !isBrokers(key), e.delivers && string(key) == headerDeliveries:
			continue
		case e.delivers && value.Type == 'A' && string(key) == headerDeath:
			dst, keys = appendDeaths(amqp10.AppendSymbol(dst, annotationDeaths), value), keys+1
			continue
		case isCC(key, value):
			dst = amqp10.AppendSymbol(dst, annotationCC)
		case isExtension(key) && e.exactIf(isASCII(key) && !isReserved(key)):
			dst = amqp10.AppendSymbol(dst, key)
		default:
			continue
		}
		dst = e.appendValue(dst, value)
		keys++
	}
	if keepOriginal {
		dst = amqp10.AppendBinary(amqp10.AppendSymbol(dst, AnnotationOriginal), m.Properties)
		keys++
	}
	return amqp10.EndMap(dst, start, keys)
}

func isCC(key []byte, value amqp.RawField) bool { return value.Type == 'A' && string(key) == headerCC }

// isReserved reports whether the Decoder would mistake a header for one of the special annotations.
func isReserved(key []byte) bool {
	switch string(key) {
	case annotationExchange, annotationRoutingKey, annotationType, annotationCC, AnnotationOriginal:
		return true
	}
	return false
}

// appendApplicationProperties leaves out tables and arrays, which section 3.2.5 forbids.
func (e *encoder) appendApplicationProperties(dst []byte) []byte {
	headers, ok := e.properties.Get(amqp.FlagHeaders)
	if !ok {
		return dst
	}
	dst, start := amqp10.BeginCompound(amqp10.AppendDescriptor(dst, amqp10.SectionApplicationProperties))
	keys := 0
	for key, value, rest, ok := amqp.RawTable(headers).Cut(); ok; key, value, rest, ok = rest.Cut() {
		if !isExtension(key) && !isCC(key, value) && e.exactIf(value.Type != 'A' && value.Type != 'F' && utf8.Valid(key)) {
			dst = e.appendValue(amqp10.AppendString(dst, key), value)
			keys++
		}
	}
	return amqp10.EndMap(dst, start, keys)
}

// appendValue appends a header's value.
func (e *encoder) appendValue(dst []byte, f amqp.RawField) []byte {
	n, _ := f.Integer()
	switch f.Type {
	case 'S':
		return e.appendText(dst, f.Bytes)
	case 'x':
		return amqp10.AppendBinary(dst, f.Bytes)
	case 't':
		e.exactIf(f.Bytes[0] <= 1)
		return amqp10.AppendBool(dst, f.Bytes[0] != 0)
	case 'b':
		return amqp10.AppendByte(dst, int8(n))
	case 'B':
		return amqp10.AppendUbyte(dst, uint8(n))
	case 's':
		return amqp10.AppendShort(dst, int16(n))
	case 'u':
		return amqp10.AppendUshort(dst, uint16(n))
	case 'I':
		return amqp10.AppendInt(dst, int32(n))
	case 'i':
		return amqp10.AppendUint(dst, uint32(n))
	case 'l', 'L':
		e.exactIf(f.Type == 'l')
		return amqp10.AppendLong(dst, n)
	case 'f':
		return amqp10.AppendFloat(dst, binary.BigEndian.Uint32(f.Bytes))
	case 'd':
		return amqp10.AppendDouble(dst, binary.BigEndian.Uint64(f.Bytes))
	case 'D': // Few clients can read the decimals of AMQP 1.0.
		e.inexact = true
		x, _ := f.Float()
		return amqp10.AppendDouble(dst, math.Float64bits(x))
	case 'T':
		return e.appendTime(dst, f.Bytes)
	case 'A':
		return e.appendList(dst, f.Bytes)
	case 'F':
		return e.appendMap(dst, f.Bytes)
	}
	return amqp10.AppendNull(dst)
}

func (e *encoder) appendList(dst, array []byte) []byte {
	dst, start := amqp10.BeginCompound(dst)
	elements := 0
	for value, rest, ok := amqp.CutField(array); ok; value, rest, ok = amqp.CutField(rest) {
		dst = e.appendValue(dst, value)
		elements++
	}
	return amqp10.EndList(dst, start, elements)
}

func (e *encoder) appendMap(dst []byte, table amqp.RawTable) []byte {
	dst, start := amqp10.BeginCompound(dst)
	keys := 0
	for key, value, rest, ok := table.Cut(); ok; key, value, rest, ok = rest.Cut() {
		switch {
		case isASCII(key):
			dst = amqp10.AppendSymbol(dst, key)
		case e.exactIf(utf8.Valid(key)):
			dst = amqp10.AppendString(dst, key)
		default: // Some clients refuse a map with a binary key.
			continue
		}
		dst = e.appendValue(dst, value)
		keys++
	}
	return amqp10.EndMap(dst, start, keys)
}

// appendText appends a string, or a binary if text is not UTF-8.
func (e *encoder) appendText(dst, text []byte) []byte {
	if e.exactIf(utf8.Valid(text)) {
		return amqp10.AppendString(dst, text)
	}
	return amqp10.AppendBinary(dst, text)
}

func (e *encoder) appendID(dst, text []byte) []byte {
	if id, ok := parseUUID(text); ok {
		return amqp10.AppendUUID(dst, id)
	}
	return e.appendText(dst, text)
}

// appendTime appends a timestamp of AMQP 0-9-1, or null if its milliseconds overflow.
func (e *encoder) appendTime(dst, encoded []byte) []byte {
	seconds := int64(binary.BigEndian.Uint64(encoded))
	if !e.exactIf(math.MinInt64/1000 <= seconds && seconds <= math.MaxInt64/1000) {
		return amqp10.AppendNull(dst)
	}
	return amqp10.AppendTimestamp(dst, 1000*seconds)
}

// AppendTable appends the arguments of a queue, an exchange or a binding, as a map whose keys are strings.
// REQUIRES: amqp.AppendTable accepts the table.
func AppendTable(dst []byte, table amqp.Table) []byte {
	encoded, _ := amqp.AppendTable(nil, table)
	dst, start := amqp10.BeginCompound(dst)
	var e encoder
	for key, value, rest, ok := amqp.RawTable(encoded[4:]).Cut(); ok; key, value, rest, ok = rest.Cut() {
		dst = e.appendValue(e.appendText(dst, key), value)
	}
	return amqp10.EndMap(dst, start, len(table))
}

// AppendField appends the value of a table's field. It fails if amqp.AppendTable would.
func AppendField(dst []byte, value any) ([]byte, error) {
	encoded, err := amqp.AppendTable(nil, amqp.Table{"": value})
	if err != nil {
		return dst, err
	}
	_, field, _, _ := amqp.RawTable(encoded[4:]).Cut()
	return new(encoder).appendValue(dst, field), nil
}
