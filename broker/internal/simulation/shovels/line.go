package shovels

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// The users of the links. Each has its name as its password.
const guest, courier = "guest", "courier"

// startTimeout is how long a link may take to start in a healthy cluster.
const startTimeout = 30 * time.Second

// line is a source, a destination, and the links between them, in one run. Its kind says which links it has.
type line struct {
	*stage.Actor
	*kind
}

// request is a change through the HTTP API.
type request struct {
	method, path string
	body         any
}

func put(path string, body stage.Object) request { return request{http.MethodPut, path, body} }
func remove(path string) request                 { return request{http.MethodDelete, path, nil} }

// lay sets the line up. It declares the queues, lets all troupes publish to the source and consume from the
// destination, and starts the links.
func (l line) lay() error {
	destination := &ledger.Queue{Name: l.to()}
	// Tell the ledger that a link feeds this queue, and whether that link may repeat messages.
	l.Ledger.Link(destination, l.repeats)
	if err := l.Declare(l.to(), stage.Object{"x-overflow": "reject-publish"}); err != nil {
		return err
	}
	l.Share(destination)
	// A route tells the troupes how to publish: to amq.topic with Key, or straight to the queue Direct. The ledger
	// expects those messages in Queues.
	route := &ledger.Route{Key: l.key(), Stream: l.isStream(), Queues: []*ledger.Queue{destination}}
	var bound []string // the queues that AddRoute binds to amq.topic
	if l.source != nil {
		if err := l.Declare(l.from(), l.source); err != nil {
			return err
		}
		route.Direct = l.from()
		bound = []string{l.from()}
	}
	if err := l.AddRoute(route, bound...); err != nil {
		return err
	}
	return l.start()
}

// start creates the line's links. A line without a source queue is a federated exchange, and start waits until its
// links run.
func (l line) start() error {
	var requests []request
	if l.before != nil {
		requests = l.before(l)
	}
	if l.shovel != nil {
		requests = append(requests, l.define(l.definition()))
	}
	for _, r := range requests {
		if err := l.Prepare(r.method, r.path, r.body); err != nil {
			return err
		}
	}
	if l.source != nil {
		return nil
	}
	// A federated exchange misses the messages that are published before its link has first run.
	for end := l.World.Now() + startTimeout; ; l.Rest(100*time.Millisecond, 100*time.Millisecond) {
		links, err := l.links(l.Brokers[0])
		if err != nil {
			return err
		}
		if l.allRunning(links) {
			return nil
		}
		if l.World.Now() > end {
			return fmt.Errorf("its links don't run: %+v", links)
		}
	}
}

// definition draws a random definition of the line's shovel. The name, the destination and the user never change,
// because the destination recognizes a repeated message by them.
func (l line) definition() stage.Object {
	definition := stage.Object{
		"src-uri": l.anyEnd("%2F"), "src-queue": l.from(), "src-predeclared": l.Chance(2),
		"dest-uri": l.anyEnd("%2F"), "dest-queue": l.to(), "dest-add-forward-headers": l.Chance(4),
		"src-prefetch-count": l.prefetch(), "reconnect-delay": stage.Pick(l.Actor, []float64{0.1, 1}),
	}
	l.shovel(l, definition) // The line's kind adapts the definition.
	return definition
}

func (l line) define(definition stage.Object) request {
	return put("parameters/shovel/%2F/"+l.name, stage.Object{"value": definition})
}

func (l line) prefetch() int { return stage.Pick(l.Actor, []int{8, 30, 1000}) }

// anyEnd returns the URIs for a link's source or destination. Half of the time the URI has no host, so the link
// connects within its broker. Otherwise it connects to the same cluster over the network. The vhost is
// percent-encoded.
func (l line) anyEnd(vhost string) []string {
	if l.Chance(2) {
		return []string{"amqp:///" + vhost}
	}
	return l.remote(guest, vhost)
}

// remote returns a URI for each broker. One URI would not do, because any broker may leave the cluster.
func (l line) remote(user, vhost string) (uris []string) {
	for _, b := range l.Brokers {
		uris = append(uris, fmt.Sprintf("amqp://%s:%[1]s@%s/%s?heartbeat=2&connection_timeout=2000", user, b.Address(stage.AMQP), vhost))
	}
	return uris
}

// links returns the status of the line's shovel and federation link.
func (l line) links(at stage.Broker) (links []apitypes.Link, err error) {
	err = l.APIAt(at, http.MethodGet, "links", nil, &links)
	return slices.DeleteFunc(links, func(link apitypes.Link) bool { return link.Name != l.name }), err
}

// allRunning reports whether all of the line's links run, and none of them waits.
func (l line) allRunning(links []apitypes.Link) bool {
	wanted := 1
	if l.federation != "" {
		wanted++
	}
	waits := func(link apitypes.Link) bool { return link.State != apitypes.LinkRunning || link.Reason != "" }
	return len(links) == wanted && !slices.ContainsFunc(links, waits)
}
