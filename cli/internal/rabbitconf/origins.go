package rabbitconf

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// corsOrigins is the key of the origins whose pages may use the HTTP API.
const corsOrigins = "management.cors.allow_origins"

// corsOrigin adds an origin to the flag cors-origins. An origin that is left out only loses its access.
func corsOrigin(t *translator, s Setting) {
	if t.values[corsOrigins] == "none" {
		t.leave(s, corsOrigins+" = none takes precedence")
		return
	}
	if err := protocolconf.CheckOrigin(s.Value); err != nil {
		t.warn(s, "no browser sends this origin: "+err.Error())
		return
	}
	earlier, _ := t.take("cors-origins")
	t.set("cors-origins", strings.TrimPrefix(earlier.Value+","+s.Value, ","), cmp.Or(earlier.From, s), "")
}

// noCORSOrigins handles the key without a number, whose only value is the default, "none".
func noCORSOrigins(t *translator, s Setting) {
	if s.Value != "none" {
		t.warn(s, "write each origin in a key of its own, such as "+corsOrigins+".1")
	}
}

// corsMaxAge translates seconds. In advanced.config, "undefined" lets browsers remember nothing.
func corsMaxAge(value string) (string, string) {
	if value == "undefined" {
		return "0s", ""
	}
	if _, err := strconv.ParseUint(value, 10, 32); err != nil {
		return "", "the value is not a number of seconds, so the default applies"
	}
	return value + "s", ""
}

// replacesOrigins reports whether a key belongs to a WebSocket's list of origins, and the given value of
// ProtocolsFlag has no such list for that WebSocket.
func replacesOrigins(given, key string) bool {
	plugin, _, isOrigin := strings.Cut(key, ".allow_origins.")
	return isOrigin && !strings.Contains(given, plugin+".allow_origins")
}
