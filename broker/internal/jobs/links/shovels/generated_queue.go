package shovels

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// RabbitMQ's shovels read an exchange through a server-named queue, so many users have rights only on "amq.gen-…". No
// client may choose such a name. So the shovel lets the source generate one for a durable queue, and stores it in the
// topology before it binds that queue.
//
// Those rights allow no lock at the source (see package pumps). The topology decides instead whether a shovel or a
// clean-up gets the queue:
//
//	shovel:   change the record, then use a queue that is not retired
//	clean-up: read the record, see that no shovel needs the queue, retire it unless the record has changed, then delete it

const (
	// generatedPrefix begins the names of the records. They have no vhost, because a clean-up needs them after the
	// shovel's vhost is deleted.
	generatedPrefix = "mirrormq-queues-"
	// maxGenerated bounds a record's queues. The name of a queue that somebody else has deleted is only pushed out.
	maxGenerated = 16
)

var errRecordChanged = errors.New("the record of the shovel's queues has changed meanwhile")

// generatedQueues is the record of a shovel's generated queues, one for each broker that has been its source. Its JSON
// is a stored format.
type generatedQueues struct {
	Queues []*generatedQueue `json:"queues"` // the newest first
	// Claims rises whenever a shovel starts, so that the record changes.
	Claims uint64 `json:"claims"`

	metadata link.Metadata
	stored   parameters.Parameter // the record in the topology, as last read or written
}

type generatedQueue struct {
	Name string `json:"name"`
	// Bindings lists all bindings that the queue may have.
	Bindings  []binding `json:"bindings"`
	IsRetired bool      `json:"retired,omitempty"`
}

func readGenerated(a *link.Attempt) *generatedQueues {
	g := &generatedQueues{metadata: a.Config.Metadata}
	name := fmt.Sprintf("%s%x", generatedPrefix, sha256.Sum256(fmt.Appendf(nil, "%q %q", a.ID.Vhost, a.ID.Name)))
	g.metadata.View(func(s *topology.State) { g.stored = s.Parameters().Record("", name) })
	_ = json.Unmarshal([]byte(g.stored.Value), g) // The text is empty for most shovels.
	return g
}

// store writes the record, or deletes it if it has no queues. It fails if the topology has a newer record.
func (g *generatedQueues) store(ctx context.Context) error {
	next := g.stored
	next.Value = ""
	if len(g.Queues) > 0 {
		text, _ := json.Marshal(g) // Strings and numbers can't fail.
		next.Value = string(text)
	}
	ops := topology.AppendSwapRecord(nil, g.stored, next.Value)
	if g.stored.Value == "" { // Only the shovel creates the record, and its assignment is a fence.
		ops = topology.AppendPutParameter(nil, next)
	}
	ctx, cancel := context.WithTimeout(ctx, link.RequestTimeout)
	defer cancel()
	results, err := g.metadata.Change(ctx, ops)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(results, func(r topology.OpResult) bool { return r.Code == topology.Missing }) {
		return errRecordChanged
	}
	g.stored = next
	return nil
}

// findInUse returns the queue that a source has, unless it is retired. It returns nil if there is none.
func (g *generatedQueues) findInUse(at *pumps.End) (*generatedQueue, error) {
	for _, q := range g.Queues {
		if q.IsRetired {
			continue
		}
		if exists, err := at.HasQueue(q.Name); exists || err != nil {
			return q, err
		}
	}
	return nil, nil
}

// generateQueue declares and binds a new queue, and returns its name.
func (s *shovelRun) generateQueue(ctx context.Context, g *generatedQueues, at *pumps.End) (string, error) {
	name, err := declareOwnQueue(at, "")
	if err != nil {
		return "", fmt.Errorf("the user needs all permissions on names that begin with 'mirrormq.shovel.' or with 'amq.gen-': %v", err)
	}
	q := &generatedQueue{Name: name, Bindings: []binding{s.from.binding()}}
	g.Queues = slices.Insert(g.Queues[:min(len(g.Queues), maxGenerated-1)], 0, q)
	if err := g.store(ctx); err != nil {
		_, _ = at.Channel.QueueDelete(name, true, true, false) // It is unbound, so it does no harm if it stays.
		return "", err
	}
	s.hasClaimed = true
	return name, s.from.binding().add(at, name)
}

// bindGenerated gives an existing queue the binding of the shovel's definition, and only then removes the others.
func (s *shovelRun) bindGenerated(ctx context.Context, g *generatedQueues, q *generatedQueue, at *pumps.End) error {
	wanted := s.from.binding()
	former := slices.DeleteFunc(slices.Clone(q.Bindings), func(b binding) bool { return b == wanted })
	if !s.hasClaimed || !slices.Contains(q.Bindings, wanted) {
		g.Claims++
		q.Bindings = append(slices.Clone(former), wanted)
		if err := g.store(ctx); err != nil {
			return err
		}
		s.hasClaimed = true
	}
	if err := wanted.add(at, q.Name); err != nil || len(former) == 0 {
		return err
	}
	if err := unbind(at, q.Name, former...); err != nil {
		return err
	}
	q.Bindings = []binding{wanted}
	return g.store(ctx)
}

// cleanUpGenerated retires the generated queues at a former source, unless the shovel still reads there.
func cleanUpGenerated(ctx context.Context, a *link.Attempt, at *pumps.End) error {
	g := readGenerated(a) // The record must be older than the look at the shovel.
	next := currentSource(a)
	for _, q := range slices.Clone(g.Queues) {
		exists, err := at.HasQueue(q.Name)
		if err != nil {
			return at.Explain(err)
		}
		if !exists {
			continue
		}
		isInherited, err := next.inherits(ctx, a, q)
		if err == nil && !isInherited {
			err = g.retire(ctx, a, at, q)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inherits reports whether a source, which may be nil, uses a queue. Different URIs may lead to the same broker, so it
// connects to find out.
func (e *shovelEnd) inherits(ctx context.Context, a *link.Attempt, q *generatedQueue) (bool, error) {
	if e == nil || e.exchange == nil || q.IsRetired {
		return false, nil
	}
	at, err := e.dialToCleanUp(ctx, a)
	if err != nil {
		return false, err
	}
	defer at.Close()
	exists, err := at.HasQueue(q.Name)
	return exists, at.Explain(err)
}

// retire takes a queue away from the shovel, ends it at the source, and forgets it.
func (g *generatedQueues) retire(ctx context.Context, a *link.Attempt, at *pumps.End, q *generatedQueue) error {
	q.IsRetired = true
	if err := g.store(ctx); err != nil {
		return err
	}
	if err := retireQueue(a, at, q.Name, q.Bindings...); err != nil {
		return at.Explain(err)
	}
	g.Queues = slices.DeleteFunc(g.Queues, func(other *generatedQueue) bool { return other == q })
	return g.store(ctx)
}
