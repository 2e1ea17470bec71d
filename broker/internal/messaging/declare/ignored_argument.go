package declare

import (
	"fmt"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// maxIgnoredArguments bounds the warnings about ignored arguments, and the memory for them.
const maxIgnoredArguments = 1000

// ignoredArgument is an argument that a client tried to add to an existing object, or to change. The kind is "queue"
// or "exchange".
type ignoredArgument struct{ kind, vhost, name, argument string }

// ignoredArguments holds the arguments that the broker has warned about. It warns only once about
// each, because many programs repeat their declarations for each message.
type ignoredArguments struct {
	sync.Mutex
	logged map[ignoredArgument]bool
}

// add reports whether the argument needs a warning.
func (s *ignoredArguments) add(a ignoredArgument) bool {
	s.Lock()
	defer s.Unlock()
	if s.logged[a] || len(s.logged) >= maxIgnoredArguments {
		return false
	}
	if s.logged == nil {
		s.logged = make(map[ignoredArgument]bool)
	}
	s.logged[a] = true
	return true
}

// checkIgnored logs the arguments that have no effect in the declaration of an existing queue or exchange. Without
// the warning, nobody would notice that the feature which the client asked for is off. A client that has asked for
// strict declarations gets an error instead. So does one that asks for an order by key, because no program for
// RabbitMQ sends that argument.
func (d *Declarer) checkIgnored(kind, name string, existing, wanted amqp.Table) *amqp.Error {
	c := d.Client
	for _, argument := range topology.IgnoredArguments(existing, wanted) {
		if c.IsStrict || argument == "x-group-header" {
			return topology.CheckArgument(argument, fmt.Sprintf("%s '%s' in vhost '%s'", kind, name, c.Vhost), existing, wanted)
		}
		if c.Broker.ignored.add(ignoredArgument{kind, c.Vhost, name, argument}) {
			c.Log.Warn("a declare can't add or change an argument: the existing "+kind+" keeps its arguments",
				kind, name, "vhost", c.Vhost, "argument", argument)
		}
	}
	return nil
}
