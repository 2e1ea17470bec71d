package testlogin

import "strings"

// Respellings returns texts that differ from a text in base64url only at its end. A lenient decoder
// returns the same bytes for some of them.
func Respellings(text string) []string {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	last := len(text) - 1
	flipped := alphabet[strings.IndexByte(alphabet, text[last])^1] // The lowest bit may be unused.
	return []string{text + "x", text + "=", text + "!", text[:last] + string(flipped)}
}
