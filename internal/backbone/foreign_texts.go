package backbone

import "strings"

// foreignEvent is an event that nats-server or crypto/tls reports only in words.
type foreignEvent int

const (
	loginFailed  foreignEvent = iota // in an error line of the embedded server
	routeClosed                      // in any line of the embedded server
	wrongSecret                      // in the -ERR of another broker's server
	refusedByTLS                     // in the error of a handshake; the type of that error is private
)

// foreignTexts has the words that announce each event. The tests run the real server, and fail if another
// version changes them.
var foreignTexts = map[foreignEvent][]string{
	loginFailed:  {"authentication error", "TLS"},
	routeClosed:  {"Router connection closed"},
	wrongSecret:  {"Authorization"},
	refusedByTLS: {"remote error: tls"},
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

// withoutConnection returns a line of the embedded server without the address and the connection id at its start.
func withoutConnection(line string) string { return line[strings.LastIndex(line, " - ")+1:] }

// remoteName returns the server that a line about a closed route names, or "" if that server had not logged in.
func remoteName(line string) string {
	_, name, _ := strings.Cut(line, " - Remote: ")
	return name
}
