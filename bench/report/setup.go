package report

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Setup says what a run has measured.
type Setup struct {
	// Product is the name and the version that the brokers report, or "".
	Product string `json:",omitempty"`
	// Addresses holds HOST:PORT of brokers that were already running. It is empty if the load generator has started them.
	Addresses []string `json:",omitempty"`
	// Brokers is the size of the cluster. Copies is the number of brokers that keep a queue, or 0 if unknown.
	Brokers, Copies int
	// Down names the brokers of a running cluster that were down.
	Down []string `json:",omitempty"`
	// AckQuorum is the quorum of the run's queues, or "" if unknown.
	AckQuorum string
	// Client names the client library.
	Client string
	// Delay is the round-trip time that the load generator has added between the brokers.
	Delay time.Duration `json:",omitempty"`
}

// Describe returns the setup as one line of text.
func (s Setup) Describe() string {
	return fmt.Sprintf("%s, ack quorum %s, client %s", s.cluster(), cmp.Or(s.AckQuorum, "unknown"), cmp.Or(s.Client, "unknown"))
}

// cluster describes the brokers and the copies.
func (s Setup) cluster() string {
	text := base.Plural(max(s.Brokers, 1), "broker")
	if s.Product != "" {
		text += " of " + s.Product
	}
	if len(s.Addresses) > 0 {
		text += " at " + strings.Join(s.Addresses, " ")
	} else {
		text += " started by bench"
	}
	if len(s.Down) > 0 {
		text += ", " + strings.Join(s.Down, " and ") + " down"
	}
	if s.Delay > 0 {
		text += ", " + delayText(s.Delay) + " apart"
	}
	switch s.Copies {
	case 0:
		return text + ", copies unknown"
	case 1:
		return text + ", 1 copy"
	}
	return fmt.Sprintf("%s, %d copies", text, s.Copies)
}

func delayText(d time.Duration) string { return fmt.Sprintf("%g ms", microseconds(d)/1000) }
