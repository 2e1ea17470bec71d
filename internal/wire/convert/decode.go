package convert

import (
	"bytes"
	"encoding/binary"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

const (
	headerOffset  = "x-stream-offset"
	headerDropped = "x-mirrormq-dropped"

	// maxProperties is what a frame of 128 KiB holds after its own 8 bytes and the content header's 12.
	maxProperties = 128<<10 - 8 - 12
	// maxRemembered bounds Decoder.leading.
	maxRemembered = 1 << 10
	// dataSection is how a data section begins.
	dataSection = "\x00\x53\x75"
)

// Decoder converts AMQP 1.0 messages to 0-9-1, and reuses its buffers. The zero value is ready.
type Decoder struct {
	properties amqp.PropertiesView
	values     []byte // holds the properties that are not slices of the message
	headers    []byte // the entries of the table of headers
	encoded    []byte // the result's properties
	sections   []byte // the result's sections
	hasOffset  bool
	dropped    int64 // counts the properties and headers that were left out

	// Neighbours in a stream often differ only in their bodies, so the Decoder remembers the sections before
	// the last body. If hasLeading is set, the fields above and route hold their conversion.
	leading    []byte
	hasLeading bool
	route      Message
}

// Decode converts one message. If offset >= 0 it sets the header x-stream-offset (a signed 64-bit
// integer, replacing any stored one). The result aliases encoded and the decoder, and is valid until
// the next call. Exchange and RoutingKey are nil unless the message has their annotations.
//
// Decode never fails: bytes that are not a message become the body. It leaves out what AMQP 0-9-1 can't
// deliver: a property above 255 bytes or of a wrong type, a header with a key above 255 bytes or nested
// too deeply, and each header that would push the properties beyond a frame of 128 KiB. The header
// x-mirrormq-dropped then says how many are missing.
func (d *Decoder) Decode(encoded []byte, offset int64) Message {
	body, repeats := d.cutLeading(encoded)
	if !repeats {
		m, leading := d.parse(encoded, offset)
		if len(leading) <= maxRemembered {
			d.leading = append(d.leading[:0], leading...)
		}
		return m
	}
	if !d.hasLeading || d.hasOffset != (offset >= 0) {
		d.route, _ = d.parse(d.leading, offset)
		d.hasLeading = true
	}
	return Message{Exchange: d.route.Exchange, RoutingKey: d.route.RoutingKey, Properties: d.finish(offset), Body: body}
}

// Trim lets go of the last message, and of buffers that an idle client should not keep. The last result stays valid.
func (d *Decoder) Trim() {
	const maxKept = 8 << 10
	if cap(d.values)+cap(d.headers)+cap(d.encoded)+cap(d.sections) > maxKept {
		*d = Decoder{}
	} else if !d.hasLeading {
		d.properties = amqp.PropertiesView{}
	}
}

// cutLeading returns the body of a message that consists of d.leading and one data section.
func (d *Decoder) cutLeading(encoded []byte) (body []byte, ok bool) {
	rest, ok := bytes.CutPrefix(encoded, d.leading)
	if !ok || !bytes.HasPrefix(rest, []byte(dataSection)) {
		return nil, false
	}
	data, rest, _ := amqp10.Cut(rest[len(dataSection):])
	return data.Bytes, data.Kind == amqp10.Binary && len(rest) == 0
}

// parse is like Decode, but remembers nothing. It also returns the sections before the body.
func (d *Decoder) parse(encoded []byte, offset int64) (m Message, leading []byte) {
	var sections amqp10.Message
	if !sections.Parse(encoded) {
		return d.convert(&amqp10.Message{IsData: true, Data: encoded}, offset, true), nil
	}
	return d.convert(&sections, offset, true), encoded[:len(encoded)-len(sections.Body)]
}

// convert converts parsed sections. Only a stored message may bring its original properties, because these pass no check.
func (d *Decoder) convert(sections *amqp10.Message, offset int64, stored bool) (m Message) {
	d.properties.Present, d.values, d.headers, d.hasOffset, d.dropped, d.hasLeading = 0, d.values[:0], d.headers[:0], offset >= 0, 0, false
	if original := d.readAnnotations(sections.MessageAnnotations, &m); stored && original.Valid() {
		d.readOriginal(original)
	} else {
		d.readHeader(sections.Header)
		d.readProperties(sections.Properties)
		d.readApplicationProperties(sections.ApplicationProperties, stored)
	}
	if sections.IsData {
		m.Body = joinData(sections)
	} else {
		m.Body = sections.Body
		d.setValue(amqp.FlagType, append(d.values, typeEncoded...))
	}
	if m.Properties = d.finish(offset); len(m.Properties) > maxProperties {
		d.shrinkHeaders(len(d.headers) - (len(m.Properties) - maxProperties) - integerSize(headerDropped))
		m.Properties = d.finish(offset)
	}
	return m
}

// FilterKey is the header, and the annotation, that holds a message's filter value.
const FilterKey = "x-stream-filter-value"

// FilterValue returns the text of the annotation x-stream-filter-value of an AMQP 1.0 message, if it has one.
// An empty text counts as none, as in RabbitMQ.
func FilterValue(encoded []byte) (value []byte, ok bool) {
	var sections amqp10.Message
	if !sections.Parse(encoded) {
		return nil, false
	}
	for r := sections.MessageAnnotations.Elements(); r.More(); {
		key, _ := r.Next().Text()
		v := r.Next()
		if string(key) == FilterKey {
			value, _ = v.Text()
			return value, len(value) > 0
		}
	}
	return nil, false
}

// finish encodes the properties, with the Decoder's own headers. It doesn't change d.headers.
func (d *Decoder) finish(offset int64) amqp.RawProperties {
	size := len(d.headers)
	if d.dropped > 0 {
		d.headers = appendInteger(d.headers, headerDropped, d.dropped)
	}
	if d.hasOffset {
		d.headers = appendInteger(d.headers, headerOffset, offset)
	}
	if len(d.headers) > 0 || d.properties.Present&amqp.FlagHeaders != 0 {
		d.properties.Set(amqp.FlagHeaders, d.headers)
	}
	d.encoded, d.headers = d.properties.Append(d.encoded[:0]), d.headers[:size]
	return d.encoded
}

func appendInteger(dst []byte, key string, n int64) []byte {
	return binary.BigEndian.AppendUint64(append(append(append(dst, byte(len(key))), key...), 'l'), uint64(n))
}

// integerSize returns the number of bytes that appendInteger appends.
func integerSize(key string) int { return 1 + len(key) + 1 + 8 }

// shrinkHeaders drops each header that doesn't fit into room bytes after those before it.
func (d *Decoder) shrinkHeaders(room int) {
	table := amqp.RawTable(d.headers)
	d.headers = d.headers[:0]
	for len(table) > 0 {
		_, _, rest, _ := table.Cut()
		d.keepHeader(table[:len(table)-len(rest)], room)
		table = rest
	}
}

func (d *Decoder) keepHeader(entry []byte, room int) {
	if len(d.headers)+len(entry) > room {
		d.dropped++
	} else {
		d.headers = append(d.headers, entry...)
	}
}

// readOriginal replaces all that was read so far.
func (d *Decoder) readOriginal(original amqp.RawProperties) {
	d.properties.Load(original)
	d.headers, d.dropped = d.headers[:0], 0
	table, _ := d.properties.Get(amqp.FlagHeaders)
	for len(table) > 0 {
		key, _, rest, _ := amqp.RawTable(table).Cut()
		if !d.replaces(key) {
			d.keepHeader(table[:len(table)-len(rest)], maxProperties)
		}
		table = rest
	}
}

// replaces reports whether the Decoder sets the header itself.
func (d *Decoder) replaces(key []byte) bool { return d.hasOffset && string(key) == headerOffset }

// readAnnotations sets m's route, the type and the headers x-…. It returns the original properties, if any.
func (d *Decoder) readAnnotations(annotations amqp10.Value, m *Message) (original amqp.RawProperties) {
	for r := annotations.Elements(); r.More(); {
		key, _ := r.Next().Text()
		v := r.Next()
		switch string(key) {
		case annotationExchange:
			m.Exchange, _ = d.shortText(v)
		case annotationRoutingKey:
			m.RoutingKey, _ = d.shortText(v)
		case annotationType:
			d.setText(amqp.FlagType, v)
		case annotationCC:
			d.addHeader([]byte(headerCC), v)
		case AnnotationOriginal:
			original, _ = v.Text()
		default:
			if isExtension(key) {
				d.addHeader(key, v)
			}
		}
	}
	return original
}

// readHeader reads the fields of AMQP 1.0, section 3.2.1.
func (d *Decoder) readHeader(header amqp10.Value) {
	r := header.Elements()
	if durable := r.Next(); d.has(durable, amqp10.Bool) {
		d.setValue(amqp.FlagDeliveryMode, append(d.values, 1+byte(min(durable.Uint(), 1))))
	}
	if priority := r.Next(); d.has(priority, amqp10.Ubyte) {
		d.properties.Set(amqp.FlagPriority, priority.Bytes)
	}
	if ttl := r.Next(); d.has(ttl, amqp10.Uint) {
		d.setValue(amqp.FlagExpiration, strconv.AppendUint(d.values, ttl.Uint(), 10))
	}
}

// readProperties reads the fields of AMQP 1.0, section 3.2.4.
func (d *Decoder) readProperties(properties amqp10.Value) {
	r := properties.Elements()
	if !r.More() {
		return
	}
	d.setID(amqp.FlagMessageID, "x-message-id", r.Next())
	d.setText(amqp.FlagUserID, undescribed(r.Next()))
	r.Next() // to
	r.Next() // subject
	replyTo := r.Next()
	if queue, ok := bytes.CutPrefix(replyTo.Bytes, []byte(queuePrefix)); ok && len(queue) <= 3*math.MaxUint8 {
		start := len(d.values)
		d.values = AppendUnescaped(d.values, queue)
		replyTo.Bytes = d.values[start:]
	}
	d.setText(amqp.FlagReplyTo, replyTo)
	d.setID(amqp.FlagCorrelationID, HeaderCorrelation, r.Next())
	d.setText(amqp.FlagContentType, r.Next())
	d.setText(amqp.FlagContentEncoding, r.Next())
	r.Next() // absolute-expiry-time
	if created := r.Next(); d.has(created, amqp10.Timestamp) {
		d.setValue(amqp.FlagTimestamp, binary.BigEndian.AppendUint64(d.values, uint64(created.Int()/1000)))
	}
	d.setText(amqp.FlagAppID, r.Next())
}

func (d *Decoder) readApplicationProperties(properties amqp10.Value, stored bool) {
	if properties.Kind == amqp10.Map {
		d.properties.Set(amqp.FlagHeaders, nil)
	}
	for r := properties.Elements(); r.More(); {
		key, ok := r.Next().Text()
		v := r.Next()
		switch {
		case !ok, !stored && (string(key) == headerCC || string(key) == headerBCC): // They would route the message.
			d.dropped++
		default:
			d.addHeader(key, v)
		}
	}
}

// has reports whether v has the given type. It counts a value of another type as dropped.
func (d *Decoder) has(v amqp10.Value, kind amqp10.Kind) bool {
	if v.Kind != kind && v.Kind != amqp10.Null {
		d.dropped++
	}
	return v.Kind == kind
}

// shortText returns v as a short string. It counts any other value as dropped.
func (d *Decoder) shortText(v amqp10.Value) (text []byte, ok bool) {
	if text, ok = v.Text(); ok && len(text) <= math.MaxUint8 {
		return text, true
	}
	if v.Kind != amqp10.Null {
		d.dropped++
	}
	return nil, false
}

func (d *Decoder) setText(flag uint16, v amqp10.Value) {
	if text, ok := d.shortText(v); ok {
		d.properties.Set(flag, text)
	}
}

// setValue sets a property to the bytes that the caller appended to d.values.
func (d *Decoder) setValue(flag uint16, values []byte) {
	d.properties.Set(flag, values[len(d.values):])
	d.values = values
}

// setID sets a message id or a correlation id. An id that is not short text becomes a header.
func (d *Decoder) setID(flag uint16, header string, id amqp10.Value) {
	switch {
	case id.Kind == amqp10.UUID:
		d.setValue(flag, appendUUID(d.values, id.Bytes))
	case id.Kind == amqp10.Ulong:
		d.setValue(flag, strconv.AppendUint(d.values, id.Uint(), 10))
	case (id.Kind == amqp10.String || id.Kind == amqp10.Symbol) && len(id.Bytes) <= math.MaxUint8:
		d.properties.Set(flag, id.Bytes)
	case id.Kind != amqp10.Null:
		d.addHeader([]byte(header), id)
	}
}

func (d *Decoder) addHeader(key []byte, v amqp10.Value) {
	if d.replaces(key) {
		return
	}
	// Only the value of a header that may fit is converted, which bounds the buffer.
	start, ok := len(d.headers), len(v.Bytes) <= 2*maxProperties
	if ok {
		d.headers, ok = appendEntry(d.headers, key, v, 0)
	}
	if !ok || len(d.headers) > maxProperties {
		d.headers = d.headers[:start]
		d.dropped++
	}
}

// appendEntry appends an entry of a field table. ok is false if AMQP 0-9-1 can't express it.
func appendEntry(dst, key []byte, v amqp10.Value, depth int) (out []byte, ok bool) {
	if len(key) > math.MaxUint8 {
		return dst, false
	}
	return appendField(append(append(dst, byte(len(key))), key...), v, depth)
}

// ToField converts a value to that of a table's field. It returns nil if AMQP 0-9-1 can't express it.
func ToField(v amqp10.Value) any {
	encoded, ok := appendEntry(nil, nil, v, 0)
	table, err := amqp.RawTable(encoded).Parse()
	if !ok || err != nil {
		return nil
	}
	return table[""]
}

// fieldTypes has the field type of the values whose bytes need no change.
var fieldTypes = [...]byte{
	amqp10.Null: 'V', amqp10.Ubyte: 'B', amqp10.Byte: 'b', amqp10.Ushort: 'u', amqp10.Short: 's', amqp10.Float: 'f', amqp10.Double: 'd',
}

// appendField appends the type and value of a field, inside depth tables and arrays.
func appendField(dst []byte, v amqp10.Value, depth int) (out []byte, ok bool) {
	big := binary.BigEndian
	switch v.Kind {
	case amqp10.String, amqp10.Symbol:
		return appendLong(dst, 'S', v.Bytes), true
	case amqp10.Binary, amqp10.Decimal:
		return appendLong(dst, 'x', v.Bytes), true
	case amqp10.Bool:
		return append(dst, 't', byte(min(v.Uint(), 1))), true
	case amqp10.Uint:
		return big.AppendUint32(append(dst, 'i'), uint32(v.Uint())), true
	case amqp10.Int:
		return big.AppendUint32(append(dst, 'I'), uint32(v.Int())), true
	case amqp10.Ulong:
		return big.AppendUint64(append(dst, 'l'), v.Uint()), true
	case amqp10.Long:
		return big.AppendUint64(append(dst, 'l'), uint64(v.Int())), true
	case amqp10.Timestamp:
		return big.AppendUint64(append(dst, 'T'), uint64(v.Int()/1000)), true
	case amqp10.Char:
		var text [utf8.UTFMax]byte
		return appendLong(dst, 'S', utf8.AppendRune(text[:0], rune(v.Uint()))), true
	case amqp10.UUID:
		var text [uuidSize]byte
		return appendLong(dst, 'S', appendUUID(text[:0], v.Bytes)), true
	case amqp10.Described:
		r := v.Elements()
		r.Next()
		return appendField(dst, r.Next(), depth)
	case amqp10.List, amqp10.Array, amqp10.Map:
		return appendNested(dst, v, depth+1)
	}
	return append(append(dst, fieldTypes[v.Kind]), v.Bytes...), true
}

func appendLong(dst []byte, fieldType byte, b []byte) []byte {
	return append(binary.BigEndian.AppendUint32(append(dst, fieldType), uint32(len(b))), b...)
}

// appendNested appends a map as a table, and a list or an array as an array.
func appendNested(dst []byte, v amqp10.Value, depth int) (out []byte, ok bool) {
	start := len(dst)
	dst, ok = append(dst, 'A', 0, 0, 0, 0), depth <= amqp.MaxTableDepth
	if v.Kind == amqp10.Map {
		dst[start] = 'F'
	}
	for r := v.Elements(); ok && r.More(); {
		var key []byte
		if v.Kind != amqp10.Map {
			dst, ok = appendField(dst, r.Next(), depth)
		} else if key, ok = r.Next().Text(); ok {
			dst, ok = appendEntry(dst, key, r.Next(), depth)
		}
	}
	binary.BigEndian.PutUint32(dst[start+1:], uint32(len(dst)-start-5))
	return dst, ok
}
