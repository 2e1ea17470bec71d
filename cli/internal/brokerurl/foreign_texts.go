package brokerurl

import "bytes"

// asksForHTTPS reports whether a TLS listener has sent this body of a 400 to a plain request. Go's server and nginx
// both name the protocol there.
func asksForHTTPS(body []byte) bool { return bytes.Contains(body, []byte("HTTPS")) }
