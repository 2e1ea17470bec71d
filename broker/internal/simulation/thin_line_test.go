package simulation

import (
	"errors"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// The line is never up for long enough to carry the whole backlog.
func TestAStandbysCatchUpKeepsItsLimitAndResumes(t *testing.T) {
	const messages, rate, uptime = 2000, 128 << 10, 8 * time.Second // The bodies have 2 MB.
	playScene(t, 1, sitesPlan(1), func(r *run) {
		d := &disaster{sites: newSites(r, 1, 0)}
		limit := func() error { return d.order("standby-limit", stage.Object{"rate": rate}) }
		flap := func() error {
			for round := range 6 {
				d.eachLine(d.World.Heal)
				d.wait(uptime)
				v, err := d.status(d.standby[0])
				switch isComplete := err == nil && !v.Standbys[0].Lags(time.Second); {
				case isComplete && round == 0:
					return errors.New("BROKEN PROMISE: the catch-up was faster than its limit")
				case isComplete:
					return nil
				}
				d.eachLine(d.World.Cut)
				d.wait(4 * time.Second)
			}
			return errors.New("BROKEN PROMISE: the catch-up begins anew after each cut")
		}
		fill := func() error {
			d.eachLine(d.World.Cut)
			return d.fill("moving", messages)
		}
		r.playPhases(r.prepare, d.declare, limit, d.startStandbys, fill, flap, d.loseSite, d.promote, d.judge)
	})
}

func (d *disaster) fill(queue string, messages int) error {
	return d.withChannel(d.active[0], func(channel *amqp091.Channel) error {
		for range messages {
			if err := d.publishOne(channel, queue); err != nil {
				return err
			}
		}
		return nil
	})
}
