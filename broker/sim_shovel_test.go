package broker

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// simShovels gives each broker a real links.Engine. The shovels move no messages. A shovel counts as
// running while it has a connection.
type simShovels struct {
	s       *simulation
	running map[string]*simProcess // by the shovel's name
	starts  int
}

// simShovel defines a shovel whose connection timeout is longer than a simulation run. The shovel
// therefore keeps waiting for the handshake of its first connection.
const simShovel = `{"src-uri":"amqp://","src-queue":"q","dest-uri":"amqp://?connection_timeout=3600000"}`

func (v *simShovels) startEngine(p *simProcess) *links.Engine {
	b := p.broker
	connect := func(client net.Addr, _ string) (net.Conn, error) {
		return v.connect(p, strings.TrimPrefix(client.String(), "Shovel ")), nil
	}
	return links.Start(b.life.Context(), link.Config{Name: p.of.name, Metadata: b.metadata, Connect: connect, Owner: b.logins.Owner, Logger: b.logger},
		links.HostConfig{Replica: b.metadata, Serves: func() bool { return p.ready }})
}

// connect fails the simulation if another broker runs the shovel, even for an instant.
func (v *simShovels) connect(p *simProcess, name string) net.Conn {
	v.s.posted.post("shovel "+name, func() {
		v.s.tell("%s starts shovel %s", p.of.name, name)
		if other := v.running[name]; other != nil {
			v.s.fatalf("%s starts shovel %s while %s runs it, want one broker at a time", p.of.name, name, other.of.name)
		}
		v.running[name] = p
		v.starts++
	})
	conn, _ := net.Pipe()
	return simShovelConn{conn, sync.OnceFunc(func() {
		v.s.posted.post("shovel "+name, func() {
			v.s.tell("%s stops shovel %s", p.of.name, name)
			delete(v.running, name)
		})
	})}
}

// simShovelConn is a connection whose peer never answers.
type simShovelConn struct {
	net.Conn
	closed func()
}

func (c simShovelConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// put stores a shovel through the given broker, or deletes it if the value is "". It does not wait.
func (v *simShovels) put(by *simProcess, name, value string) {
	p := parameters.Parameter{Vhost: "/", Component: parameters.ShovelComponent, Name: name, Value: value, Owner: users.Guest}
	go func() {
		ctx, cancel := context.WithTimeout(by.broker.life.Context(), 2*time.Second)
		defer cancel()
		_, _ = by.broker.metadata.Change(ctx, topology.AppendPutOwnedParameter(nil, p))
	}()
}

// on returns how many shovels a broker runs.
func (v *simShovels) on(b *simBroker) (n int) {
	for _, p := range v.running {
		if p.of == b {
			n++
		}
	}
	return n
}

// spreadOver returns "" if exactly the stored shovels run, spread evenly over the given brokers.
func (v *simShovels) spreadOver(brokers []*simBroker) string {
	var stored []parameters.Parameter
	brokers[0].process.broker.metadata.View(func(s *topology.State) { stored = s.Parameters().All() })
	for _, p := range stored {
		if at := v.running[p.Name]; at == nil || !slices.Contains(brokers, at.of) {
			return "none of the expected brokers runs shovel " + p.Name
		}
	}
	for _, b := range brokers {
		if share := len(stored) / len(brokers); v.on(b) < share || v.on(b) > share+1 || len(v.running) != len(stored) {
			return fmt.Sprintf("%s runs %d of %d running shovels, and %d are stored", b.name, v.on(b), len(v.running), len(stored))
		}
	}
	return ""
}
