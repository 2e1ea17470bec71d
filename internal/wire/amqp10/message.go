package amqp10

import "math"

// The descriptors of a message's sections.
const (
	SectionHeader = 0x70 + iota
	SectionDeliveryAnnotations
	SectionMessageAnnotations
	SectionProperties
	SectionApplicationProperties
	SectionData
	SectionSequence
	SectionValue
	SectionFooter
)

// sectionTypes has each section's symbolic descriptor and type, in the order of the descriptors.
var sectionTypes = [...]struct {
	name string
	kind Kind
}{
	{"amqp:header:list", List},
	{"amqp:delivery-annotations:map", Map},
	{"amqp:message-annotations:map", Map},
	{"amqp:properties:list", List},
	{"amqp:application-properties:map", Map},
	{"amqp:data:binary", Binary},
	{"amqp:amqp-sequence:list", List},
	{"amqp:amqp-value:*", Null}, // any type
	{"amqp:footer:map", Map},
}

// maxDataSections bounds what it costs to join a message's data sections, and to split them again.
const maxDataSections = 4096

// Message holds the sections of a message. An absent section is null.
type Message struct {
	Header, DeliveryAnnotations, MessageAnnotations, Properties, ApplicationProperties Value
	// Body holds the encoded sections of the body, and the footer.
	Body []byte
	// IsData is true if the body is absent, or consists of up to maxDataSections data sections. Data is then the
	// content of the first one.
	IsData bool
	Data   []byte
	// AfterData is what follows Data, if IsData is true.
	AfterData []byte
	// Bare holds the encoded sections from the properties on, or from the first of them that is there.
	Bare []byte
	// EncodedAnnotations is the encoding of MessageAnnotations, or nil.
	EncodedAnnotations []byte
	// Ordered is true if the sections before the body are in the order of the specification.
	Ordered bool
}

// Parse splits an encoded message, and reports whether all of it is well-formed. If not, m is
// undefined. The sections before the body may come in any order, because streams hold whatever their
// clients encoded.
func (m *Message) Parse(encoded []byte) bool {
	*m = Message{IsData: true, Ordered: true}
	previous, data := uint64(0), 1
	var leading [SectionData - SectionHeader]Value
	for len(encoded) > 0 {
		section, v, rest, ok := CutSection(encoded)
		switch {
		case !ok, section == SectionFooter && len(rest) > 0:
			return false
		case section < SectionData:
			if m.Body != nil || leading[section-SectionHeader].Kind != Null {
				return false
			}
			leading[section-SectionHeader], m.Ordered, previous = v, m.Ordered && section > previous, section
			if section == SectionMessageAnnotations {
				_, value, _ := cut(encoded[1:])
				m.EncodedAnnotations = value[:len(value)-len(rest)]
			}
		case section == SectionData && m.Body == nil:
			m.Data, m.AfterData = v.Bytes, rest
		case section == SectionData && data < maxDataSections:
			data++
		case section != SectionFooter:
			m.Data, m.IsData = nil, false
		}
		if section >= SectionData && m.Body == nil {
			m.Body = encoded
		}
		if section >= SectionProperties && m.Bare == nil {
			m.Bare = encoded
		}
		encoded = rest
	}
	m.Header, m.DeliveryAnnotations, m.MessageAnnotations = leading[0], leading[1], leading[2]
	m.Properties, m.ApplicationProperties = leading[3], leading[4]
	return true
}

// CutSection splits the first section off b. ok is false if b is empty, or the section is malformed.
func CutSection(b []byte) (section uint64, v Value, rest []byte, ok bool) {
	if len(b) == 0 {
		return 0, Value{}, nil, false
	}
	descriptor, rest, ok := cut(b[1:])
	switch descriptor.Kind {
	case Ulong:
		section = descriptor.Uint()
	case Symbol:
		for i := range sectionTypes {
			if sectionTypes[i].name == string(descriptor.Bytes) {
				section = SectionHeader + uint64(i)
			}
		}
	}
	if !ok || b[0] != codeDescribed || section < SectionHeader || section > SectionFooter {
		return 0, Value{}, nil, false
	}
	v, rest, ok = Cut(rest)
	return section, v, rest, ok && (v.Kind == sectionTypes[section-SectionHeader].kind || v.Kind == Null || section == SectionValue)
}

// UnfinishedSection takes the beginning of a message. It returns where the section that is cut off begins, and
// where it will end. Both are equal if the beginning doesn't tell that end.
func UnfinishedSection(beginning []byte) (from, to int) {
	rest := beginning
	for _, after, ok := cut(rest); ok; _, after, ok = cut(rest) {
		rest = after
	}
	from = len(beginning) - len(rest)
	if len(rest) == 0 || rest[0] != codeDescribed {
		return from, from
	}
	const sizeWidth = 4 // Only such a size can be large.
	_, value, ok := cut(rest[1:])
	if !ok || len(value) <= sizeWidth || value[0] < codeBinary || widths[value[0]>>4] != sizeWidth {
		return from, from
	}
	size := min(length(value[1:], sizeWidth), math.MaxInt32/2)
	return from, len(beginning) - len(value) + 1 + sizeWidth + int(size)
}
