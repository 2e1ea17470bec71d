package traces

import "strings"

// The topology stores a trace as a hidden parameter, and its steps in a hidden stream. The broker's package tracing
// gives both their meaning. Neither is part of definitions or of a backup.
const (
	// Component marks a trace's parameter. Users can't set such a parameter.
	Component = "mirrormq-trace"
	// StreamPrefix begins the name of a trace's stream. Clients can't declare names that begin with "amq.".
	StreamPrefix = "amq.mirrormq.trace."
)

// IsStream reports whether the named queue is a trace's stream.
func IsStream(queue string) bool { return strings.HasPrefix(queue, StreamPrefix) }
