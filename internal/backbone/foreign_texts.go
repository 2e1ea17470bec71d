package backbone

import "strings"

// foreignEvent is an event that nats-server or crypto/tls reports only in words.
type foreignEvent int

const (
	loginFailed    foreignEvent = iota // in an error line of the embedded server
	handshakeError                     // in an error line of the embedded server, which has the error among its arguments
	routeClosed                        // in any line of the embedded server
	wrongSecret                        // in the -ERR of another broker's server
	refusedByTLS                       // in the error of a handshake; the type of that error is private
	unknownKey                         // in the error of a handshake, at either end: the server has no certificate for the name
)

// foreignTexts has the words that announce each event. The tests run the real server, and fail if another
// version changes them.
var foreignTexts = map[foreignEvent][]string{
	loginFailed:    {"authentication error"},
	handshakeError: {"TLS route handshake error"},
	routeClosed:    {"Router connection closed"},
	wrongSecret:    {"Authorization"},
	refusedByTLS:   {"remote error: tls"},
	unknownKey:     {"tls: unrecognized name", "tls: no certificates configured"},
}

// isIn reports whether a text announces the event.
func (e foreignEvent) isIn(text string) bool {
	for _, words := range foreignTexts[e] {
		if strings.Contains(text, words) {
			return true
		}
	}
	return false
}

// remoteAddress returns the address at the start of a line of the embedded server.
func remoteAddress(line string) string {
	address, _, _ := strings.Cut(line, " - ")
	return address
}

// remoteName returns the server that a line about a closed route names, or "" if that server had not logged in.
func remoteName(line string) string {
	_, name, _ := strings.Cut(line, " - Remote: ")
	return name
}
