package mqtt

import (
	"encoding/binary"
	"iter"
)

// Property identifies a property of version 5.
type Property uint8

// The properties (2.2.2.2).
const (
	PayloadFormat   Property = 0x01
	MessageExpiry   Property = 0x02
	ContentType     Property = 0x03
	ResponseTopic   Property = 0x08
	CorrelationData Property = 0x09
	SubscriptionID  Property = 0x0B
	SessionExpiry   Property = 0x11
	AssignedID      Property = 0x12
	AuthMethod      Property = 0x15
	authData        Property = 0x16
	wantsProblems   Property = 0x17
	WillDelay       Property = 0x18
	wantsResponse   Property = 0x19
	serverReference Property = 0x1C
	ReasonString    Property = 0x1F
	ReceiveMaximum  Property = 0x21
	AliasMaximum    Property = 0x22
	TopicAlias      Property = 0x23
	UserProperty    Property = 0x26
	MaximumSize     Property = 0x27
)

// The sets of properties that the packets of clients may have. Bit n stands for the property n.
const (
	ofAll       = 1 << UserProperty
	ofContent   = ofAll | 1<<PayloadFormat | 1<<ContentType | 1<<ResponseTopic | 1<<CorrelationData
	ofPublish   = ofContent | 1<<MessageExpiry | 1<<TopicAlias
	ofWill      = ofContent | 1<<MessageExpiry | 1<<WillDelay
	ofSubscribe = ofAll | 1<<SubscriptionID
	ofAck       = ofAll | 1<<ReasonString
	ofClose     = ofAck | 1<<SessionExpiry | 1<<serverReference
	ofConnect   = ofAll | 1<<SessionExpiry | 1<<AuthMethod | 1<<authData | 1<<wantsProblems | 1<<wantsResponse |
		1<<ReceiveMaximum | 1<<AliasMaximum | 1<<MaximumSize

	neverZero = 1<<SubscriptionID | 1<<ReceiveMaximum | 1<<MaximumSize
)

// numberSize returns the bytes of a property's number, or 0 if it has no number of a fixed size.
func (id Property) numberSize() int {
	switch id {
	case PayloadFormat, wantsProblems, wantsResponse:
		return 1
	case ReceiveMaximum, AliasMaximum, TopicAlias:
		return 2
	case MessageExpiry, SessionExpiry, WillDelay, MaximumSize:
		return 4
	}
	return 0
}

func (id Property) isIn(set uint64) bool { return set>>id&1 == 1 }

// Properties is a well-formed list of encoded properties, without its length.
type Properties []byte

// Value is the value of a property.
type Value struct {
	Number     uint32
	Name, Data []byte // only a user property has a name
	encoded    []byte // the whole property
}

func (d *decoder) property() (id Property, v Value) {
	from := d.rest
	switch id = Property(d.number(1)); {
	case id.numberSize() > 0:
		v.Number = d.number(id.numberSize())
	case id == SubscriptionID:
		v.Number = d.varint()
	case id == CorrelationData || id == authData:
		v.Data = d.bytes()
	case id == UserProperty:
		v.Name, v.Data = d.text(), d.text()
	default:
		v.Data = d.text()
	}
	v.encoded = from[:len(from)-len(d.rest)]
	return id, v
}

// properties reads a list that may have the given set of properties. Only version 5 has such lists.
func (d *decoder) properties(v Version, allowed uint64) Properties {
	if v < V5 {
		return nil
	}
	list := d.take(int(d.varint()))
	if err := checkProperties(list, allowed); err != nil {
		d.fail(err.Reason, "%s", err.Text)
		return nil
	}
	return list
}

func checkProperties(list []byte, allowed uint64) *Error {
	d := decoder{rest: list}
	for len(d.rest) > 0 {
		if !Property(d.rest[0]).isIn(allowed) {
			return Errorf(ProtocolError, "the property 0x%02X is repeated, or has no place here", d.rest[0])
		}
		id, v := d.property()
		if (id.isIn(neverZero) && v.Number == 0) || (id.numberSize() == 1 && v.Number > 1) || (id == ResponseTopic && !IsTopic(v.Data)) {
			d.fail(ProtocolError, "the property 0x%02X has a value that MQTT forbids", byte(id))
		}
		allowed &^= 1 << id &^ ofAll
	}
	return d.err
}

// IsContent reports whether b is a list that Content could have returned.
func IsContent(b []byte) bool { return checkProperties(b, ofContent) == nil }

// All returns the properties in their order.
func (p Properties) All() iter.Seq2[Property, Value] {
	return func(yield func(Property, Value) bool) {
		for d := (decoder{rest: p}); len(d.rest) > 0 && yield(d.property()); {
		}
	}
}

// Get returns a property's value.
func (p Properties) Get(id Property) (v Value, found bool) {
	for has, v := range p.All() {
		if has == id {
			return v, true
		}
	}
	return v, false
}

// Number returns a property's number, or the second argument if the list lacks the property.
func (p Properties) Number(id Property, missing uint32) uint32 {
	if v, found := p.Get(id); found {
		return v.Number
	}
	return missing
}

// Content returns a copy of those properties that a broker passes on unchanged.
func (p Properties) Content() (kept Properties) {
	for id, v := range p.All() {
		if id.isIn(ofContent) {
			kept = append(kept, v.encoded...)
		}
	}
	return kept
}

// WithNumber appends a property that is a number.
func (p Properties) WithNumber(id Property, n uint32) Properties {
	p = append(p, byte(id))
	if id == SubscriptionID {
		return binary.AppendUvarint(p, uint64(n))
	}
	for i := id.numberSize() - 1; i >= 0; i-- {
		p = append(p, byte(n>>(8*i)))
	}
	return p
}

// With appends a property that is a text, binary data, or a name and a text. REQUIRES: MQTT allows them.
func (p Properties) With(id Property, fields ...[]byte) Properties {
	p = append(p, byte(id))
	for _, field := range fields {
		p = appendBytes(p, field)
	}
	return p
}

func appendBytes(dst, b []byte) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(b))), b...)
}
