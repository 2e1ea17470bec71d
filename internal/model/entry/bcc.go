package entry

import (
	"bytes"
	"encoding/binary"
)

// bccMark is the prefix of the properties field if a Content has BCC keys. A client's properties
// never begin with these bytes. In AMQP, the bytes would mean that a second word of property flags
// follows, and brokers refuse such properties.
const bccMark = "\x00\x01"

// Keys is an encoded list of routing keys, each preceded by its length as a uvarint. One element may be a
// Served record instead of a key.
type Keys []byte

// EncodeKeys encodes a list of routing keys.
func EncodeKeys(list []string) (keys Keys) {
	for _, key := range list {
		keys = appendBytes(keys, []byte(key))
	}
	return keys
}

// Strings decodes the routing keys.
func (k Keys) Strings() (list []string) {
	for key, rest, ok := cutBytes(k); ok; key, rest, ok = cutBytes(rest) {
		if !bytes.HasPrefix(key, []byte(servedMark)) {
			list = append(list, string(key))
		}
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

// servedMark begins an encoded Served. It is not valid UTF-8, as routing keys are.
const servedMark = "\x00\xffserved"

// Served tells an exchange's delay queue which other queues got a message at its publish. It is stored among the BCC
// keys from format level 8 on, because clients never see those, and backups and relocations keep them.
//
//	servedMark | Chance | Queues (8 bytes each, little-endian)
type Served struct {
	Chance uint64   // the seed of the route's random choices
	Queues []uint64 // the hashes of the queues' names; a restore would change their ids
}

// Key encodes s as an element for EncodeKeys.
func (s Served) Key() string {
	key := binary.LittleEndian.AppendUint64([]byte(servedMark), s.Chance)
	for _, q := range s.Queues {
		key = binary.LittleEndian.AppendUint64(key, q)
	}
	return string(key)
}

// Served returns the last such record among the keys. It has no queues if there is none.
func (k Keys) Served() (s Served) {
	for key, rest, ok := cutBytes(k); ok; key, rest, ok = cutBytes(rest) {
		numbers, isRecord := bytes.CutPrefix(key, []byte(servedMark))
		if !isRecord || len(numbers) < 8 {
			continue
		}
		s = Served{Chance: binary.LittleEndian.Uint64(numbers)}
		for numbers = numbers[8:]; len(numbers) >= 8; numbers = numbers[8:] {
			s.Queues = append(s.Queues, binary.LittleEndian.Uint64(numbers))
		}
	}
	return s
}
