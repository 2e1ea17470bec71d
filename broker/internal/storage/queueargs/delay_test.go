package queueargs

import (
	"math"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// The values of x-delay follow the README and the source of rabbitmq-delayed-message-exchange 3.10.
func TestDelayHeaders(t *testing.T) {
	now, ms := time.UnixMilli(1_000_000), time.Millisecond
	for _, c := range []struct {
		headers amqp.Table
		want    queue.Delay
		stored  any // the value of x-delay; nil if it is unchanged
	}{
		{amqp.Table{delayKey: int8(5)}, queue.Delay{For: 5 * ms}, int32(-5)},
		{amqp.Table{delayKey: uint8(200)}, queue.Delay{For: 200 * ms}, int32(-200)},
		{amqp.Table{delayKey: int64(5000)}, queue.Delay{For: 5000 * ms}, int32(-5000)},
		{amqp.Table{delayKey: "5000"}, queue.Delay{For: 5000 * ms}, int32(-5000)},
		{amqp.Table{delayKey: 7.9}, queue.Delay{For: 7 * ms}, int32(-7)},
		{amqp.Table{delayKey: int64(1 << 40)}, queue.Delay{For: ms << 40}, int64(-1 << 40)},
		{amqp.Table{delayKey: int64(math.MaxInt64)}, queue.Delay{For: queue.MaxDelay}, int64(-math.MaxInt64)},
		{amqp.Table{delayKey: int32(0)}, queue.Delay{}, nil},
		{amqp.Table{delayKey: int32(-5)}, queue.Delay{}, nil},
		{amqp.Table{delayKey: "soon"}, queue.Delay{}, nil},
		{amqp.Table{delayKey: math.NaN()}, queue.Delay{}, nil},
		{amqp.Table{delayKey: true}, queue.Delay{}, nil},
		{amqp.Table{deliveryTimeKey: int64(1_000_300)}, queue.Delay{For: 300 * ms, Stamp: 1_000_300}, nil},
		{amqp.Table{deliveryTimeKey: time.Unix(1002, 0)}, queue.Delay{For: 2000 * ms, Stamp: 1_002_000}, nil},
		{amqp.Table{deliveryTimeKey: int64(999_999)}, queue.Delay{}, nil},
		{amqp.Table{deliveryTimeKey: int64(1_000_300), delayKey: int32(400)}, queue.Delay{For: 400 * ms}, int32(-400)},
		{amqp.Table{deliveryTimeKey: int64(1_000_300), delayKey: int32(200)}, queue.Delay{For: 300 * ms, Stamp: 1_000_300}, int32(-200)},
	} {
		p := amqp.Properties{Headers: c.headers}
		raw := p.Append(nil)
		got, header := ParseDelay(raw, now)
		var stored any
		if header != 0 {
			if err := p.Parse(AppendNegatedDelay(nil, raw, header)); err != nil {
				t.Fatal(err)
			}
			stored = p.Headers[delayKey]
		}
		if got != c.want || stored != c.stored {
			t.Errorf("%v: got %v and the header %#v, want %v and %#v", c.headers, got, stored, c.want, c.stored)
		}
	}
}
