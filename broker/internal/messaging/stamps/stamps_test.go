package stamps

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestStampsFollowTheirModes(t *testing.T) {
	bare := amqp.Properties{AppID: "shop"}
	own := amqp.Properties{AppID: "shop", Timestamp: time.Unix(5, 0), Headers: amqp.Table{timeHeader: int64(5000), brokerHeader: "old"}}
	for _, c := range []struct {
		time, broker Mode
		room         int
		given        amqp.Properties
		want         string
	}{
		{IfMissing, IfMissing, 200, bare, "9 map[timestamp_in_ms:9123 x-routed-by:b1]"},
		{IfMissing, IfMissing, 200, own, "5 map[timestamp_in_ms:5000 x-routed-by:old]"},
		{IfMissing, Never, 200, amqp.Properties{AppID: "shop", Timestamp: time.Unix(5, 0)}, "5 map[timestamp_in_ms:9123]"},
		{Always, Never, 200, own, "9 map[timestamp_in_ms:9123 x-routed-by:old]"},
		{Never, Always, 200, own, "5 map[timestamp_in_ms:5000 x-routed-by:b1]"},
		{Never, Always, 200, bare, "0 map[x-routed-by:b1]"},
		{Always, Always, 20, bare, "0 map[]"},
	} {
		s := Stamper{Time: c.time, Broker: c.broker, Name: "b1", MaxProperties: c.room, Now: func() time.Time { return time.UnixMilli(9123) }}
		stamped := s.Apply(c.given.Append(nil))
		var p amqp.Properties
		testsupport.Must(t, p.Parse(stamped))
		seconds, _ := stamped.Timestamp()
		if got := fmt.Sprint(seconds, p.Headers); got != c.want || p.AppID != "shop" {
			t.Errorf("with %q and %q, %v gets %s and the app %q, want %s and shop", c.time, c.broker, c.given.Headers, got, p.AppID, c.want)
		}
	}
}
