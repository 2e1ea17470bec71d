package testcluster

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	azure "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// This file has the rounds of an upgrade that use the formats of levels 5 and 6. One broker writes each record, and
// another one reads it, also in the next round.

const (
	// annotatedQueue has one message, whose annotation holds the number of the last round.
	annotatedQueue = "annotated"
	// cutStream gets one message in each round, and loses all earlier ones.
	cutStream = "cut"
	// Between the rounds, each of these queues has one message. A policy mirrors the second, which is not durable.
	autoDeleteQueue, mirroredQueue = "auto-delete", "mirrored"
)

// recordsRound plays the rounds of this file.
func (p *protocolLoad) recordsRound(writing, reading *Broker) {
	p.t.Helper()
	p.annotationRound(writing)
	p.cutRound(writing, reading)
	p.eventRound(writing, reading)
	p.storedRound(writing, reading)
}

// storedRound adds a message to the queues that only level 6 stores, and takes that of the previous round.
func (p *protocolLoad) storedRound(writing, reading *Broker) {
	p.t.Helper()
	const policy = `{"pattern":"^` + mirroredQueue + `$","definition":{"ha-mode":"all"}}`
	p.must(writing.api().Call(p.ctx, http.MethodPut, "/api/policies/%2F/"+mirroredQueue, policy, nil))
	for _, name := range []string{autoDeleteQueue, mirroredQueue} {
		p.must(p.withChannel(writing, func(ch *amqp091.Channel) error {
			if _, err := ch.QueueDeclare(name, name == autoDeleteQueue, name == autoDeleteQueue, false, false, nil); err != nil {
				return err
			}
			return p.publishConfirmed(ch, name, amqp091.Table{"round": int64(p.rounds)})
		}))
		if p.rounds == 1 {
			continue
		}
		p.must(p.withChannel(reading, func(ch *amqp091.Channel) error {
			d, _, err := ch.Get(name, false)
			if err != nil || d.Headers["round"] != int64(p.rounds-1) {
				return fmt.Errorf(systemtest.BrokenPromise+"%s has the message of round %v first (error: %v), want that of round %d", name, d.Headers["round"], err, p.rounds-1)
			}
			return d.Ack(false)
		}))
	}
}

// annotationRound expects the annotation of the previous round, and replaces it.
func (p *protocolLoad) annotationRound(b *Broker) {
	p.t.Helper()
	const key = "x-opt-round"
	p.must(p.withSession(b, func(ctx context.Context, session *azure.Session) error {
		receiver, err := session.NewReceiver(ctx, "/queues/"+annotatedQueue, nil)
		if err != nil {
			return err
		}
		for _, want := range []uint64{p.rounds - 1, p.rounds} { // The second delivery proves that the queue has the outcome.
			m, err := receiver.Receive(ctx, nil)
			if err != nil {
				return err
			}
			if got, _ := m.Annotations[key].(int64); got != int64(want) {
				return fmt.Errorf(systemtest.BrokenPromise+"%s delivered the annotation %v, want %d", b.Name, m.Annotations[key], want)
			}
			if err := receiver.ModifyMessage(ctx, m, &azure.ModifyMessageOptions{Annotations: azure.Annotations{key: int64(p.rounds)}}); err != nil {
				return err
			}
		}
		return receiver.Close(ctx)
	}))
}

// cutRound adds a message to a stream, cuts off the earlier one, and sets a reader's offset to the new one.
func (p *protocolLoad) cutRound(writing, reading *Broker) {
	p.t.Helper()
	const path = "/api/queues/%2F/" + cutStream
	expect := func(b *Broker, newest uint64) {
		p.t.Helper()
		var got apitypes.StoredOffsets
		p.await(func() error { return b.get(p.ctx, path+"/offsets", &got) })
		if got.First != newest || got.Next != newest+1 || len(got.Offsets) != 1 || got.Offsets[0].Offset != int64(newest) {
			p.fail(fmt.Errorf(systemtest.BrokenPromise+"%s shows the stream as %+v, want only the message and the offset %d", b.Name, got, newest))
		}
	}
	offset := p.rounds - 1
	if offset > 0 {
		expect(writing, offset-1)
	}
	p.must(p.withChannel(writing, func(ch *amqp091.Channel) error { return p.publishConfirmed(ch, cutStream, nil) }))
	request := map[string]uint64{"offset": offset}
	p.must(writing.post(p.ctx, path+"/cut", request))
	p.must(writing.api().Call(p.ctx, http.MethodPut, path+"/offsets?name=reader", request, nil))
	expect(reading, offset)
}

// eventRound creates a user. The history of changes must then have the users of all rounds, with their author.
func (p *protocolLoad) eventRound(writing, reading *Broker) {
	p.t.Helper()
	userOf := func(round uint64) string { return fmt.Sprint("round-", round) }
	p.must(writing.api().Call(p.ctx, http.MethodPut, "/api/users/"+userOf(p.rounds), `{"password":"secret","tags":""}`, nil))
	p.await(func() error {
		var events apitypes.Events
		if err := reading.get(p.ctx, "/api/events?search=user.created", &events); err != nil {
			return err
		}
		for round := uint64(1); round <= p.rounds; round++ {
			if !slices.ContainsFunc(events.Items, func(e apitypes.Event) bool { return e.Name == userOf(round) && e.User == writing.user }) {
				return fmt.Errorf(systemtest.BrokenPromise+"%s has the events %+v, want the creation of %s", reading.Name, events.Items, userOf(round))
			}
		}
		return nil
	})
}
