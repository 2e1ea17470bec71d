package entry

// bccMark is the prefix of the properties field if a Content has BCC keys. A client's properties
// never begin with these bytes. In AMQP, the bytes would mean that a second word of property flags
// follows, and brokers refuse such properties.
const bccMark = "\x00\x01"

// Keys is an encoded list of routing keys, each preceded by its length as a uvarint.
type Keys []byte

// EncodeKeys encodes a list of routing keys.
func EncodeKeys(list []string) (keys Keys) {
	for _, key := range list {
		keys = appendBytes(keys, []byte(key))
	}
	return keys
}

// Strings decodes the keys.
func (k Keys) Strings() (list []string) {
	for key, rest, ok := cutBytes(k); ok; key, rest, ok = cutBytes(rest) {
		list = append(list, string(key))
	}
	return list
}

// WithBCC encodes properties and BCC keys as a content's properties field. If there are no keys, it
// returns the properties unchanged.
func WithBCC(properties []byte, bcc Keys) []byte {
	if len(bcc) == 0 {
		return properties
	}
	return append(appendBytes([]byte(bccMark), bcc), properties...)
}

// CutBCC is the reverse of WithBCC. Its results alias its argument, and are nil if the argument is
// malformed.
func CutBCC(field []byte) (properties []byte, bcc Keys) {
	if !hasBCC(field) {
		return field, nil
	}
	bcc, properties, _ = cutBytes(field[len(bccMark):])
	return properties, bcc
}

func hasBCC(field []byte) bool {
	return len(field) >= len(bccMark) && string(field[:len(bccMark)]) == bccMark
}
