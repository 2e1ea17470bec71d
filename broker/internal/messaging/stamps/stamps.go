// Package stamps writes the time of arrival and the broker's name into publishes, as RabbitMQ's interceptors
// set_header_timestamp and set_header_routing_node do.
package stamps

import (
	"encoding/binary"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// RabbitMQ's names of the headers.
const timeHeader, brokerHeader = "timestamp_in_ms", "x-routed-by"

// Mode says which messages get a stamp.
type Mode string

// The modes.
const (
	Never     Mode = ""
	IfMissing Mode = "if-missing" // the publisher's own value stays
	Always    Mode = "always"
)

// IsValid reports whether m is one of the modes.
func (m Mode) IsValid() bool { return m == Never || m == IfMissing || m == Always }

func (m Mode) writes(isPresent bool) bool { return m == Always || (m == IfMissing && !isPresent) }

// Stamper holds a broker's settings. It is safe for concurrent use.
type Stamper struct {
	Time, Broker Mode
	Name         string // of the broker
	Now          func() time.Time
	// MaxProperties is the size in bytes above which consumers could not receive a message's properties.
	MaxProperties int
}

// Apply returns the properties with their stamps. It returns them unchanged if the stamps would make them too large.
// It allocates once for each stamp. REQUIRES: the properties are well-formed.
func (s *Stamper) Apply(properties amqp.RawProperties) amqp.RawProperties {
	stamped := properties
	headers, _ := properties.Headers()
	has := func(name string) bool {
		_, found := headers.Lookup(name)
		return found
	}
	room := func() []byte { return make([]byte, 0, len(stamped)+len(s.Name)+32) }
	if s.Broker.writes(has(brokerHeader)) {
		stamped = stamped.AppendWithText(room(), brokerHeader, s.Name)
	}
	now := s.Now()
	if s.Time.writes(has(timeHeader)) {
		stamped = stamped.AppendWithInteger(room(), timeHeader, now.UnixMilli())
	}
	if s.Time.writes(properties.Flags()&amqp.FlagTimestamp != 0) {
		var view amqp.PropertiesView
		view.Load(stamped)
		view.Set(amqp.FlagTimestamp, binary.BigEndian.AppendUint64(nil, uint64(now.Unix())))
		stamped = view.Append(room())
	}
	if len(stamped) > s.MaxProperties {
		return properties
	}
	return stamped
}
