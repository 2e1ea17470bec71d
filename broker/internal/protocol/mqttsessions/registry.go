// Package mqttsessions reads and changes the MQTT sessions that all brokers hold. It has all that a client's
// connection (package mqttserver) and the cluster's steward (package mqttsteward) both do to a session.
//
//	reading and changing a session          registry.go
//	the holders that this broker runs       holders.go
//	when a will is due, and a session ends  deadlines.go
//	the end of a session's queues           queues.go
//
// Each change names the holder that the session must have, and package mqttstate refuses it otherwise. So a
// connection and the steward need no lock between them: the one that has replaced the holder last wins.
package mqttsessions

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// Store is this broker's replica of the topology, with MQTT's state. metadata.Store documents the methods.
type Store interface {
	View(func(*topology.State))
	RecordWithin(ctx context.Context, limits mqttstate.Limits, ops []byte) ([]topology.OpResult, error)
}

// Config configures a Registry.
type Config struct {
	Store  Store
	Queues Queues
	// CallContext bounds a wait for other brokers.
	CallContext func(context.Context) (context.Context, context.CancelFunc)
}

// Registry is one broker's access to the sessions. It is safe for concurrent use.
type Registry struct {
	config  Config
	changed chan struct{} // see Changed
	mu      struct {
		sync.Mutex
		running map[uint64]bool // see NewHolder
		news    News
	}
}

// New returns a registry. A broker must have only one, or its steward would disconnect the holders of the other.
func New(config Config) *Registry {
	r := &Registry{config: config, changed: make(chan struct{}, 1)}
	r.mu.running = map[uint64]bool{}
	return r
}

// Session returns a client's session as far as this broker knows it, or nil.
func (r *Registry) Session(vhost, client string) (found *mqttstate.Session) {
	r.config.Store.View(func(t *topology.State) { found = t.MQTT().Of(vhost).Session(client) })
	return found
}

// Holds reports whether a session has the given holder, as far as this broker knows.
func (r *Registry) Holds(vhost, client string, holder uint64) bool {
	now := r.Session(vhost, client)
	return now != nil && now.ID == holder
}

// Usage counts the sessions and the retained messages of all vhosts.
func (r *Registry) Usage() (u mqttstate.Usage) {
	r.config.Store.View(func(t *topology.State) { u = t.MQTT().Usage() })
	return u
}

// Record commits ops, even if ctx ends because their client has left. After an error they may still be applied.
func (r *Registry) Record(ctx context.Context, ops []byte) error {
	_, err := r.RecordWithin(ctx, mqttstate.Limits{}, ops)
	return err
}

// RecordWithin is like Record, for ops that must keep to limits. If IsRefusal holds for the error, only the
// given number of ops was applied, and the others never will be.
func (r *Registry) RecordWithin(ctx context.Context, limits mqttstate.Limits, ops []byte) (accepted int, err error) {
	ctx, cancel := r.config.CallContext(context.WithoutCancel(ctx))
	defer cancel()
	results, err := r.config.Store.RecordWithin(ctx, limits, ops)
	if err != nil {
		return 0, mqtt.Errorf(mqtt.Unavailable, "the cluster has not stored a change: %v", cmp.Or(context.Cause(ctx), err))
	}
	for i, result := range results {
		if refusal := RefusalOf(result); refusal != nil {
			return i, refusal
		}
	}
	return len(results), nil
}

// RefusalOf returns an error if a limit has refused an op.
func RefusalOf(result topology.OpResult) error {
	if result.Code != topology.Full {
		return nil
	}
	return mqtt.Errorf(mqtt.QuotaExceeded, "%s", result.Name)
}

// IsRefusal reports whether an error says that a limit is reached.
func IsRefusal(err error) bool {
	e, is := errors.AsType[*mqtt.Error](err)
	return is && e.Reason == mqtt.QuotaExceeded
}

// Change commits a change, which has no effect unless the session has the holder c.IfHolder.
func (r *Registry) Change(ctx context.Context, vhost string, c *mqttstate.Change) error {
	return r.Record(ctx, topology.AppendChangeSession(nil, vhost, c))
}

// ChangeWithin is like Change, for a change that must keep to limits.
func (r *Registry) ChangeWithin(ctx context.Context, limits mqttstate.Limits, vhost string, c *mqttstate.Change) error {
	_, err := r.RecordWithin(ctx, limits, topology.AppendChangeSession(nil, vhost, c))
	return err
}

// Take is like ChangeWithin, for a change that sets a new holder. It returns the session, or nil if another
// holder has it.
func (r *Registry) Take(ctx context.Context, limits mqttstate.Limits, vhost string, c *mqttstate.Change) (*mqttstate.Session, error) {
	if err := r.ChangeWithin(ctx, limits, vhost, c); err != nil {
		return nil, err
	}
	if now := r.Session(vhost, c.Client); now != nil && now.ID == c.ID {
		return now, nil
	}
	return nil, nil
}
