package convert

import (
	"bytes"
	"encoding/hex"
	"math"
	"unicode/utf8"
)

const (
	uuidPrefix = "urn:uuid:"
	uuidSize   = len(uuidPrefix) + 36
)

// appendUUID appends the 16 bytes of id as a URN (RFC 9562).
func appendUUID(dst, id []byte) []byte {
	dst = hex.AppendEncode(append(dst, uuidPrefix...), id[:4])
	for _, group := range [...][]byte{id[4:6], id[6:8], id[8:10], id[10:]} {
		dst = hex.AppendEncode(append(dst, '-'), group)
	}
	return dst
}

// parseUUID accepts only what appendUUID writes, so that the text comes back unchanged.
func parseUUID(text []byte) (id [16]byte, ok bool) {
	if len(text) != uuidSize || string(text[:len(uuidPrefix)]) != uuidPrefix {
		return id, false
	}
	for i, at := range [...]int{0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34} {
		// The comparison below finds bad digits.
		id[i], _ = parseHex(text[len(uuidPrefix)+at:])
	}
	var again [uuidSize]byte
	return id, bytes.Equal(text, appendUUID(again[:0], id[:]))
}

// parseHex returns the byte whose two hexadecimal digits text begins with.
func parseHex(text []byte) (b byte, ok bool) {
	if len(text) < 2 {
		return 0, false
	}
	var decoded [1]byte
	n, _ := hex.Decode(decoded[:], text[:2])
	return decoded[0], n == 1
}

// appendEscaped appends text, with all but the unreserved characters of RFC 3986 percent-encoded.
func appendEscaped(dst, text []byte) []byte {
	const digits = "0123456789ABCDEF"
	for _, c := range text {
		if ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9') || c == '-' || c == '.' || c == '_' || c == '~' {
			dst = append(dst, c)
		} else {
			dst = append(dst, '%', digits[c>>4], digits[c&15])
		}
	}
	return dst
}

// AppendQueueAddress appends the address of a queue.
func AppendQueueAddress(dst, queue []byte) []byte {
	return appendEscaped(append(dst, queuePrefix...), queue)
}

// AppendUnescaped reverses percent-encoding. It keeps a percent sign that no two digits follow.
func AppendUnescaped(dst, text []byte) []byte {
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c == '%' {
			if decoded, ok := parseHex(text[i+1:]); ok {
				c, i = decoded, i+2
			}
		}
		dst = append(dst, c)
	}
	return dst
}

// parseTTL accepts the numbers of 32 bits, without a sign or leading zeros.
func parseTTL(text []byte) (milliseconds uint32, ok bool) {
	if len(text) == 0 || len(text) > 10 || (len(text) > 1 && text[0] == '0') {
		return 0, false
	}
	var n uint64
	for _, c := range text {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = 10*n + uint64(c-'0')
	}
	return uint32(n), n <= math.MaxUint32
}

func isASCII(text []byte) bool {
	for _, c := range text {
		if c >= utf8.RuneSelf {
			return false
		}
	}
	return true
}
