package operations

import (
	"cmp"
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

var errClientsStopped = apitypes.WithKind(apitypes.KindClientsStopped,
	errors.New("an operator has stopped the broker's clients: run mirrormq rabbitmqctl start_app"))

// Clients implements httpserver.Control. So do the other exported methods in this file.
func (s *Source) Clients() apitypes.Clients {
	s.clients.Lock()
	defer s.clients.Unlock()
	return cmp.Or(s.clients.state, apitypes.ClientsServed)
}

func (s *Source) CheckNewReplicas() error {
	if err := s.Serving(); err != nil || s.Membership.Alone() {
		return err
	}
	for g := range s.Gateways.All() {
		if s.Layout.HasReplica(s.Name, g) && !s.Membership.Elections.IsVoter(g) {
			return apitypes.NotReady("the new replica of group %d on %s has not caught up yet", g, s.Name)
		}
	}
	return nil
}

func (s *Source) Adjust(ctx context.Context, to apitypes.Settings) error {
	if to.LogLevel != nil && s.SetLogLevel == nil {
		return apitypes.Refused("the program that embeds this broker owns its log")
	}
	if to.Clients != "" {
		if err := s.setClients(to.Clients); err != nil {
			return err
		}
	}
	switch limit := to.MemoryLimit; {
	case limit == nil:
	case limit.Bytes == 0:
		s.Alarms.SetMemoryLimit(bytesOf(limit), limit.OfMemory)
	default:
		s.Alarms.SetMemoryLimit(bytesOf(limit), 0)
	}
	if to.DiskFreeLimit != nil {
		s.Alarms.SetDiskFreeLimit(bytesOf(to.DiskFreeLimit))
	}
	if to.LogLevel != nil {
		s.SetLogLevel(*to.LogLevel)
	}
	return s.Alarms.CheckNow(ctx)
}

// bytesOf returns at least 1, because a memory limit of 0 would mean no limit. Scripts that set the
// limit to 0 expect the opposite: they want to block all publishers.
func bytesOf(size *apitypes.Size) int64 {
	return int64(min(max(float64(size.Bytes)+size.OfMemory*float64(machine.Memory()), 1), 1<<60))
}

func (s *Source) setClients(state apitypes.Clients) error {
	if !s.hasServer.Load() {
		return errStarting
	}
	s.clients.Lock()
	defer s.clients.Unlock()
	if err := s.Listeners.Suspend(state != apitypes.ClientsServed || s.Life.Paused()); err != nil {
		return apitypes.Refused("%w", err)
	}
	s.clients.state = state
	if state == apitypes.ClientsStopped {
		s.servers.Transport.Disconnect("broker forced connection closure with reason 'shutdown'")
	}
	return nil
}

// PluginSwitch makes the listeners and the event exchange follow the enabled plugins. It doesn't wait for other brokers,
// but leaves that to finish, which may be nil. Calls must not overlap with each other, or with a suspension of the listeners.
type PluginSwitch func() (warnings []string, finish func(context.Context) error, err error)

func (s *Source) ApplyPlugins(ctx context.Context) (apitypes.PluginChange, error) {
	if !s.hasServer.Load() {
		return apitypes.PluginChange{}, apitypes.NotReady("%w", errStarting)
	}
	s.clients.Lock()
	warnings, finish, err := s.plugins()
	if cmp.Or(s.clients.state, apitypes.ClientsServed) != apitypes.ClientsServed || s.Life.Paused() {
		err = errors.Join(err, s.Listeners.Suspend(true)) // The new ports wait with the others.
	}
	s.clients.Unlock()
	if finish != nil {
		if err := finish(ctx); err != nil {
			return apitypes.PluginChange{}, err
		}
	}
	if err != nil && !errors.Is(err, apitypes.ErrNotReady) {
		err = apitypes.Refused("%w", err)
	}
	return apitypes.PluginChange{Running: s.Node().Plugins, Warnings: warnings}, err
}

func (s *Source) Stop() error {
	if s.OnStopRequest == nil {
		return apitypes.Refused("only the program that embeds this broker can stop it")
	}
	s.OnStopRequest()
	return nil
}

func (s *Source) PurgeQueue(ctx context.Context, vhost, name string) error {
	q, err := s.access.readable(ctx, nil, vhost, name)
	if err == nil {
		_, err = s.Metadata.Contents.PurgeQueue(ctx, q)
	}
	return err
}

func (s *Source) DeleteQueue(ctx context.Context, vhost, name string, ifUnused, ifEmpty bool) error {
	q, err := s.access.readable(ctx, nil, vhost, name)
	if err == nil {
		_, err = s.Metadata.Deleter.DeleteQueue(ctx, q, ifUnused, ifEmpty)
	}
	var refusal *amqp.Error
	if errors.As(err, &refusal) {
		return apitypes.WithKind(refusal.Kind, apitypes.Invalid("%s", refusal.Text))
	}
	return err
}
