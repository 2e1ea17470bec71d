package brokerurl

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// greetTime is how long one listener may take to answer.
const greetTime = 3 * time.Second

// conventionOffset is the distance from the AMQP port to the HTTP port in RabbitMQ's convention.
const conventionOffset = 10000

// notFoundError is returned when the wanted listener of a broker can't be found.
type notFoundError struct {
	From  Address
	Want  Protocol
	Tried []string // each step, and how it ended
	// Reached is set if the listener that the user named has answered.
	Reached bool
	// Silent is set if the last listener that was tried did not answer in time.
	Silent bool
	// Plain is the wanted listener if it exists only without TLS, although From has TLS.
	Plain *Address
}

func (e *notFoundError) Error() string {
	what := "the HTTP API"
	if e.Want == AMQP {
		what = "the AMQP port"
	}
	return fmt.Sprintf("cannot find %s of %s: %s", what, e.From.HostPort(), strings.Join(e.Tried, "; "))
}

func (e *notFoundError) note(at Address, err error) {
	var failed *net.OpError
	e.Silent = errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.Canceled)
	switch {
	case e.Silent:
		err = errors.New("no answer")
	case errors.As(err, &failed) && failed.Op == "dial": // This error would repeat the address.
		err = failed.Err
	}
	e.Tried = append(e.Tried, fmt.Sprintf("tried %s (%v)", at, err))
}

// find returns the listener for a protocol of the broker at an address.
func find(ctx context.Context, a Address, want Protocol) (Address, error) {
	failure := &notFoundError{From: a, Want: want}
	if a.Protocol == "" {
		is, err := within(ctx, a.identify)
		if err != nil {
			failure.note(a, err)
			if a.guess() == "" || a.guess() == want {
				return a, failure
			}
			return firstOf(ctx, a.at(a.guess(), is.TLS, a.port).byConvention(want), "", failure)
		}
		a = is
	}
	if a.Protocol == want {
		return a, nil
	}
	g, err := within(ctx, a.greet)
	if err != nil {
		failure.note(a, err)
		// A broker that is starting, or has no majority, does not serve AMQP, but does serve HTTP.
		return firstOf(ctx, a.byConvention(want), "", failure)
	}
	failure.Reached = true
	ports := g.Ports.Ports
	if len(ports) == 0 && a.Protocol == HTTP {
		ports, _ = within(ctx, a.listedPorts) // Without the list, the convention remains.
	}
	return firstOf(ctx, a.candidates(want, ports, failure), g.Cluster, failure)
}

// within calls ask with a deadline of greetTime.
func within[T any](ctx context.Context, ask func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, greetTime)
	defer cancel()
	return ask(ctx)
}

// identify completes an address without a scheme. If the address asks for TLS, only TLS is tried.
func (a Address) identify(ctx context.Context) (Address, error) {
	if !a.TLS {
		return Identify(ctx, a)
	}
	g, err := a.sniff(ctx)
	return a.at(g.protocol, true, a.port), err
}

// guess returns the protocol that the port has by convention, or "".
func (a Address) guess() Protocol {
	switch a.port / 100 {
	case 56:
		return AMQP
	case 156:
		return HTTP
	}
	return ""
}

// byConvention pairs 5672 with 15672, 5673 with 15673, and so on. It guesses no other port, because an
// unrelated server might listen there, and would get the password.
func (a Address) byConvention(want Protocol) []Address {
	switch {
	case a.guess() != a.Protocol:
		return nil
	case want == HTTP:
		return []Address{a.at(want, a.TLS, a.port+conventionOffset)}
	}
	return []Address{a.at(want, a.TLS, a.port-conventionOffset)}
}

// candidates returns the listeners to try, given the ports that the broker has told. It notes in
// failure why there are no others.
func (a Address) candidates(want Protocol, ports map[string]int, failure *notFoundError) (list []Address) {
	if len(ports) == 0 {
		failure.Tried = append(failure.Tried, "the broker does not tell its ports")
		return a.byConvention(want)
	}
	// If the broker has bound another port than the user named, a container or a proxy maps the ports.
	if ports[a.Protocol.Scheme(a.TLS)] != a.port {
		list = a.byConvention(want)
	}
	plain, secure := ports[want.Scheme(false)], ports[want.Scheme(true)]
	if plain != 0 && !a.TLS {
		list = append(list, a.at(want, false, plain))
	}
	switch {
	case secure != 0:
		list = append(list, a.at(want, true, secure))
	case plain == 0:
		failure.Tried = append(failure.Tried, "the broker has no such listener")
	case a.TLS:
		unsafe := a.at(want, false, plain)
		failure.Plain = &unsafe
		failure.Tried = append(failure.Tried, "the broker serves it only without TLS")
	}
	return slices.CompactFunc(list, func(a, b Address) bool { return a.String() == b.String() })
}

// listedPorts reads the ports from the overview of RabbitMQ. It returns nothing if
// the ports are mapped, because RabbitMQ can't prove that another port is its own.
func (a Address) listedPorts(ctx context.Context) (map[string]int, error) {
	var overview struct {
		Node      string              `json:"node"`
		Listeners []apitypes.Listener `json:"listeners"`
	}
	err := a.get(ctx, "/api/overview", true, &overview)
	ports := map[string]int{}
	for _, l := range overview.Listeners {
		if l.Node == overview.Node {
			ports[strings.Replace(l.Protocol, "/ssl", "s", 1)] = l.Port
		}
	}
	if ports[a.Protocol.Scheme(a.TLS)] != a.port {
		return nil, err
	}
	return ports, err
}

// firstOf returns the first candidate that answers. If the cluster's id is known, the candidate must
// tell the same id.
func firstOf(ctx context.Context, candidates []Address, cluster string, failure *notFoundError) (Address, error) {
	for _, a := range candidates {
		g, err := within(ctx, a.greet)
		if err == nil && cluster != "" && g.Cluster != cluster {
			err = errors.New("it does not belong to the same cluster")
		}
		if err == nil {
			return a, nil
		}
		failure.note(a, err)
	}
	return failure.From, failure
}
