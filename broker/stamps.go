package broker

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/stamps"
)

func (c Config) validateStamps(refuse func(flag, format string, args ...any)) {
	for _, stamp := range []struct{ flag, mode string }{{"stamp-time", c.StampTime}, {"stamp-broker", c.StampBroker}} {
		if !stamps.Mode(stamp.mode).IsValid() {
			refuse(stamp.flag, "%s %q: want %s or %s", stamp.flag, stamp.mode, stamps.IfMissing, stamps.Always)
		}
	}
}

// newStamper returns nil if publishes get no stamps.
func (c Config) newStamper(maxProperties int, date func() time.Time) *stamps.Stamper {
	if c.StampTime == "" && c.StampBroker == "" {
		return nil
	}
	return &stamps.Stamper{
		Time: stamps.Mode(c.StampTime), Broker: stamps.Mode(c.StampBroker), Name: c.Name, Now: date, MaxProperties: maxProperties,
	}
}
