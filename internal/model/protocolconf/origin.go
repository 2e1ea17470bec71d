package protocolconf

import (
	"errors"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/setting"
)

var origin = base.LazyRegexp(`^[a-z][a-z0-9+.-]*://([a-z0-9._-]+|\[[0-9a-f:.]+\])(:\d+)?$`)

// CheckOrigin returns an error unless a text is "*", or has the form of a browser's header Origin (RFC 6454, 6.2).
func CheckOrigin(text string) error {
	if text != "*" && !origin().MatchString(text) {
		return errors.New("want * or an origin such as https://ops.example.com:8443, in lower case and without a path")
	}
	return nil
}

// readOrigins reads a WebSocket's list of origins.
func readOrigins(r *setting.Reader, key string) (origins []string) {
	for _, word := range r.Below(key + ".") {
		if !r.Has(key + "." + word) {
			continue
		}
		written := r.Checked(key+"."+word, "", checkWebOrigin)
		origins = append(origins, written) // A program may send it like this, such as with the default port.
		if sent := asBrowsersSend(written); sent != written {
			origins = append(origins, sent)
		}
	}
	return origins
}

// asBrowsersSend returns an origin in lower case, without a final slash and without its scheme's default port.
func asBrowsersSend(text string) string {
	scheme, host, found := strings.Cut(strings.ToLower(text), "://")
	if !found {
		return text
	}
	host = strings.TrimSuffix(host, "/")
	switch scheme {
	case "http":
		host = strings.TrimSuffix(host, ":80")
	case "https":
		host = strings.TrimSuffix(host, ":443")
	}
	return scheme + "://" + host
}

// checkWebOrigin also accepts the two origins that browsers send for a page from a local file.
func checkWebOrigin(text string) error {
	sent := asBrowsersSend(text)
	if sent != "null" && sent != "file://" && CheckOrigin(sent) != nil {
		return errors.New("want * or one origin such as https://shop.example.com:8443, without a path or a pattern")
	}
	return nil
}
