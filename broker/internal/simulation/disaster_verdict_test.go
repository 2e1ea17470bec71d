package simulation

import (
	"cmp"
	"errors"
	"math"
	"net/http"
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// promoteAs asks a standby to take over. Before that, it tells the ledger which messages have reached that standby.
func (d *disaster) promoteAs(h *host, request apitypes.PromoteRequest) error {
	trial := request
	trial.DryRun = true
	if err := d.APIAt(h.Broker, http.MethodPost, "cluster/promote", trial, nil); err != nil {
		return err
	}
	v, err := d.status(h)
	if err != nil {
		return err
	}
	// The bodies of an unfinished transfer belong to no queue yet. The groups' times still count then.
	if slices.ContainsFunc(v.Standbys, func(b apitypes.Standby) bool { return b.Name == h.Name && !b.CatchingUp }) {
		disk, _ := h.now()
		mount := disk.Mount()
		d.ledger.noteCrossed(mount, "/data")
		mount.Detach()
		d.wait(50 * time.Millisecond) // The last of them are synced.
	}
	return d.APIAt(h.Broker, http.MethodPost, "cluster/promote", request, &d.takeover)
}

// groupOf returns the group of a queue.
func (d *disaster) groupOf(at *host, queue string) (int, error) {
	var found struct{ Group int }
	err := d.APIAt(at.Broker, http.MethodGet, "queues/%2F/"+queue, nil, &found)
	return found.Group, err
}

// claimsOf returns what the serving site has promised. Without a promotion, that is every confirmed message.
func (d *disaster) claimsOf(h *host) (siteClaims, error) {
	claims := siteClaims{isPromoted: d.takeover.Broker != ""}
	times := make(map[string]time.Time)
	for _, queue := range disasterQueues {
		times[queue] = d.takeover.CompleteUpTo
		switch {
		case !claims.isPromoted || slices.Contains(d.lacksNothing, queue):
			times[queue] = time.Now()
		case queue == "work" || queue == "history": // Their messages stay in one group.
			group, err := d.groupOf(h, queue)
			if err != nil {
				return claims, err
			}
			times[queue] = d.takeover.Groups[group].CompleteUpTo
		}
	}
	claims.completeUpTo = func(queue string) time.Time { return times[queue] }
	if d.storesAcks {
		claims.acksUpTo = d.takeover.CompleteUpTo.Add(-time.Second)
	}
	return claims, nil
}

// judgeAt reads all messages at a broker, without acking any.
func (d *disaster) judgeAt(h *host) error {
	d.wait(8 * time.Second) // The last dead letters and moving messages arrive.
	claims, err := d.claimsOf(h)
	if err != nil {
		return err
	}
	return d.withChannel(h, func(channel *amqp091.Channel) error {
		var found []amqp091.Delivery
		err := channel.Qos(math.MaxUint16, 0, false)
		for _, queue := range disasterQueues {
			var arguments amqp091.Table
			if queue == "history" {
				arguments = amqp091.Table{"x-stream-offset": "first"}
			}
			deliveries, consuming := channel.Consume(queue, "", false, false, false, false, arguments)
			err = errors.Join(err, consuming)
			found = append(found, untilSilent(deliveries)...)
		}
		return cmp.Or(err, d.ledger.judge(found, claims))
	})
}
