package links

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

var (
	// ErrNotFound is returned for a link that does not exist.
	ErrNotFound = errors.New("no such link")
	// ErrNoOwner is returned when a user who is not an administrator restarts a link without an owner.
	ErrNoOwner = errors.New("the link has no owner, so only an administrator can start it")
	// ErrOldBrokers is returned while the cluster's format level is below topology.LinkLevel.
	ErrOldBrokers = errors.New("links run only once all brokers of the cluster have been upgraded")
)

// Engine runs the links that are assigned to this broker.
type Engine struct{ config Config }

// Statuses returns the status of the links on this broker.
func (e *Engine) Statuses() []httpapi.Link { return nil }

// Planned returns all links of the cluster, each with the broker that it is assigned to.
func (e *Engine) Planned() []httpapi.Link { return nil }

// Restart restarts a link, on whichever broker it runs.
func (e *Engine) Restart(ctx context.Context, id topology.LinkID, user string, isAdministrator bool) error {
	return ErrNotFound
}
