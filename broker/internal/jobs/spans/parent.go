package spans

import (
	"encoding/hex"
	"strings"
)

// parent is the span that a message's header traceparent names.
type parent struct {
	traceID [16]byte
	spanID  [8]byte
}

// sampledParent reads a traceparent (W3C Trace Context, 3.2), and reports whether it is valid and sampled.
// OpenTelemetry's propagator would link a dozen packages for this. A test compares the two.
func sampledParent(header string) (p parent, ok bool) {
	const sampled, knownFlags, invalidVersion = 0x01, 0x03, 0xff
	var version, flags [1]byte
	rest := header
	for _, part := range [][]byte{version[:], p.traceID[:], p.spanID[:], flags[:]} {
		var digits string
		digits, rest, _ = strings.Cut(rest, "-")
		decoded, err := hex.DecodeString(digits)
		if err != nil || len(decoded) != len(part) || digits != strings.ToLower(digits) {
			return parent{}, false
		}
		copy(part, decoded)
	}
	hasAdditions := rest != "" || flags[0]&^knownFlags != 0 // Only a later version may have them.
	if version[0] == invalidVersion || (version[0] == 0 && hasAdditions) {
		return parent{}, false
	}
	return p, flags[0]&sampled != 0 && p.traceID != [16]byte{} && p.spanID != [8]byte{}
}
