// Package streamclients has the simulated clients of RabbitMQ's stream protocol. They check the brokers
// against docs/messaging/stream-protocol.md.
//
//	a connection, requests and their answers        conn.go
//	the login, and the choice of a broker           connect.go
//	entries, sub-batches and chunks                 entry.go
//	producers, with and without a name              producer.go
//	one subscription, its credit and its turns      subscription.go
//	a lone reader, and single active consumers      readers.go
//	stored offsets                                  bookmark.go
//	the other features, and refusals                tourist.go, visitor.go, scenes_*.go
package streamclients

import (
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// The rare events.
const (
	foundNoLeader    stage.Event = "a stream client's broker knows no leader"
	turnedAway       stage.Event = "a stream client is told to try again"
	droppedByBroker  stage.Event = "a metadata update ends a stream's publisher or subscription"
	publishRefused   stage.Event = "an unnamed stream producer gets an error"
	repeatedByName   stage.Event = "a named stream producer repeats entries after a fault"
	foundStored      stage.Event = "a stream's sequence covers entries without a confirm"
	reusedIDs        stage.Event = "a restarted stream producer reuses ids that were in flight"
	resumedAtStored  stage.Event = "a stream's reader continues after its stored offset"
	handedOver       stage.Event = "a stream's single active consumer is told to stop"
	replacedUnawares stage.Event = "a stream's single active consumer is replaced without its knowledge"
)

// Troupe has two producers, a reader, a group of two single active consumers, and a tourist.
var Troupe = stage.Troupe{
	Name: "stream",
	Events: append([]stage.Event{
		foundNoLeader, turnedAway, droppedByBroker, publishRefused, repeatedByName, foundStored, reusedIDs,
		resumedAtStored, handedOver, replacedUnawares,
	}, sceneEvents()...),
	Prepare: func(a *stage.Actor) error { return errors.Join(prepareSuperStream(a), prepareUsers(a)) },
	Cast:    cast,
}

func cast(a *stage.Actor) {
	routes := slices.DeleteFunc(slices.Clone(a.Routes), func(r *ledger.Route) bool { return !r.Stream })
	a.Play("stream-producer", func(a *stage.Actor) { produce(a, stage.Pick(a, routes), "") })
	a.Play("stream-named", func(a *stage.Actor) { produce(a, stage.Pick(a, routes), a.Name) })
	a.Play("stream-reader", readAlone)
	g := newGroup(a)
	a.Play("stream-member", g.join)
	a.Play("stream-member", g.join)
	a.Play("stream-tourist", tour)
}
