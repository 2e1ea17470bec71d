package streamclients

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

const (
	guest    = "guest"
	noLeader = ^uint16(0)
)

var (
	errNoLeader = errors.New("the stream has no leader")
	errCrashed  = errors.New("the program has crashed")
)

// attend calls use again and again, until the actor stops working. After an error it takes a new connection,
// and sometimes also without one.
func attend(a *stage.Actor, stream string, use func(*conn) error) {
	for ; a.Working(); a.Rest(0, 100*time.Millisecond) {
		c, err := connectFor(a, stream)
		if err != nil {
			continue
		}
		err = use(c)
		for err == nil && a.Working() && a.Chance(2) {
			err = use(c)
		}
		c.end(err)
	}
}

// connectFor connects to a broker that the stream's metadata names, or to any broker, as behind a load balancer.
func connectFor(a *stage.Actor, stream string) (*conn, error) {
	c, err := connect(a, stage.Pick(a, a.Brokers), guest)
	if err != nil || a.Chance(2) {
		return c, err
	}
	brokers, err := c.locate(proto.OK, stream)
	c.end(err)
	if err != nil {
		return nil, err
	}
	return connect(a, stage.Pick(a, brokers), guest)
}

// connect opens a connection for a user whose password is its name.
func connect(a *stage.Actor, b stage.Broker, user string) (*conn, error) {
	c, err := dial(a, b)
	if err != nil {
		return nil, err
	}
	err = c.login(user)
	if err == nil {
		err = c.open()
	}
	if err != nil {
		c.end(err)
		return nil, err
	}
	return c, nil
}

// login runs the handshake up to Open.
func (c *conn) login(user string) error {
	if _, err := c.call(proto.OK, proto.PeerProperties, map[string]string{"connection_name": c.a.Name}); err != nil {
		return err
	}
	if _, err := c.call(proto.OK, proto.SASLAuthenticate, "PLAIN", streamtest.Plain(user, user)); err != nil {
		return err
	}
	f, err := c.await(nil)
	if err != nil {
		return err
	}
	var offered uint32
	if f.Key != proto.Tune || proto.Scan(f.Fields, &offered) != nil || offered != frameMax {
		return c.unexpected(f)
	}
	return c.send(proto.Tune, offered, uint32(heartbeat/time.Second))
}

func (c *conn) open() error {
	answer, err := c.call(proto.OK, proto.Open, "/")
	if err != nil {
		return err
	}
	var properties map[string]string
	if proto.Scan(answer, &properties) != nil || properties["advertised_host"] != c.broker.Host {
		return c.violation("the answer to Open has %q, want the host %s", answer, c.broker.Host)
	}
	c.running.Go(c.sendHeartbeats)
	if c.a.Chance(2) {
		_, err = c.call(proto.OK, proto.CommandVersions, []proto.Versions{{Key: proto.Deliver, Min: 1, Max: 2}})
	}
	return err
}

// locate asks for a stream's metadata, and demands a code. It returns the leader and the other copies.
func (c *conn) locate(want proto.Code, stream string) ([]stage.Broker, error) {
	rest, err := c.exchange(proto.Metadata, []string{stream})
	if err != nil {
		return nil, err
	}
	known, rest, err := c.scanBrokers(rest)
	var name string
	var code proto.Code
	var leader uint16
	var replicas uint32
	err = cmp.Or(err, c.scan(rest, new(uint32), &name, &code, &leader, &replicas, &rest))
	lacksMajority := code == proto.StreamUnavailable || (code == proto.OK && leader == noLeader)
	switch {
	case err != nil:
		return nil, err
	case lacksMajority && replicas == 0 && c.a.Faults() > 0:
		c.a.Reach(foundNoLeader)
		return nil, errNoLeader
	case name != stream || code != want || len(rest) != 2*int(replicas):
		return nil, c.violation("the metadata of %s has %v for %q, want %v", stream, code, name, want)
	case code != proto.OK:
		return nil, nil
	}
	var brokers []stage.Broker
	for reference := range slices.Chunk(proto.Append(nil, leader, rest), 2) {
		b, listed := known[string(reference)]
		if !listed || slices.Contains(brokers, b) {
			return nil, c.violation("the metadata of %s names the brokers %d and %x, of %v", stream, leader, rest, known)
		}
		brokers = append(brokers, b)
	}
	return brokers, nil
}

// scanBrokers reads the list of brokers in an answer to Metadata. It returns them by their encoded references.
func (c *conn) scanBrokers(fields proto.Raw) (known map[string]stage.Broker, rest proto.Raw, err error) {
	known = map[string]stage.Broker{}
	var count uint32
	if err := c.scan(fields, &count, &rest); err != nil {
		return nil, nil, err
	}
	for range count {
		var reference uint16
		var host string
		var port uint32
		if err := c.scan(rest, &reference, &host, &port, &rest); err != nil {
			return nil, nil, err
		}
		i := slices.IndexFunc(c.a.Brokers, func(b stage.Broker) bool { return b.Host == host })
		if i < 0 || port != stage.Stream {
			return nil, nil, c.violation("the metadata names the address %s:%d, which no broker has", host, port)
		}
		known[string(proto.Append(nil, reference))] = c.a.Brokers[i]
	}
	return known, rest, nil
}
