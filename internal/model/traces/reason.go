package traces

import "github.com/mirrormq/mirrormq/internal/model/figures"

// ReasonOf returns the reason for a step in which a queue removes a message, or turns it away.
func ReasonOf(why figures.Removal) Reason {
	if why == figures.Refused {
		return QueueFull
	}
	return Reason(why.String())
}
