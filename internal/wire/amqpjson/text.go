package amqpjson

import (
	"strings"
	"unicode/utf8"
)

// AMQP's strings and names are bytes, and JSON's are Unicode. So a byte that is not UTF-8 is written as the
// private-use character standIns + byte. Lone surrogates would be the usual choice, but jq replaces them.
const standIns = 0x10FE00

// standInPrefix begins the UTF-8 of every stand-in.
const standInPrefix = "\xf4\x8f"

func isStandIn(r rune) bool { return r >= standIns+utf8.RuneSelf && r <= standIns+0xFF }

// Escape returns s as valid UTF-8, from which Unescape restores every byte. Ordinary text stays as it is.
func Escape(s string) string {
	if utf8.ValidString(s) && !strings.Contains(s, standInPrefix) {
		return s
	}
	var escaped []byte
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		if isStandIn(r) || (r == utf8.RuneError && size == 1) { // A real stand-in is escaped byte by byte.
			r, size = standIns+rune(s[0]), 1
		}
		escaped = utf8.AppendRune(escaped, r)
		s = s[size:]
	}
	return string(escaped)
}

// Unescape is the inverse of Escape.
func Unescape(s string) string {
	if !strings.Contains(s, standInPrefix) {
		return s
	}
	var raw []byte
	for _, r := range s {
		if isStandIn(r) {
			raw = append(raw, byte(r-standIns))
		} else {
			raw = utf8.AppendRune(raw, r)
		}
	}
	return string(raw)
}

// appendText appends a string of any bytes as a JSON string.
func appendText(dst []byte, s string) []byte { return appendQuoted(dst, Escape(s)) }

// appendQuoted appends a JSON string. Unlike json.Marshal, it doesn't allocate. REQUIRES: s is UTF-8.
func appendQuoted[Text string | []byte](dst []byte, s Text) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	copied := 0
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' && c != 0xe2 {
			continue
		}
		dst = append(dst, s[copied:i]...)
		switch {
		case c == '"', c == '\\':
			dst = append(dst, '\\', c)
		case c == '\n':
			dst = append(dst, `\n`...)
		case c == '\r':
			dst = append(dst, `\r`...)
		case c == '\t':
			dst = append(dst, `\t`...)
		case c < ' ':
			dst = append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&0xf])
		case s[i+1] == 0x80 && s[i+2]&^1 == 0xa8: // Some readers end a line at U+2028 and U+2029.
			dst = append(dst, '\\', 'u', '2', '0', '2', hex[s[i+2]&0xf])
			i += 2
		default:
			dst = append(dst, c)
		}
		copied = i + 1
	}
	return append(append(dst, s[copied:]...), '"')
}
