package migration

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// This file holds the requests of administrators. Any broker can serve them. Their errors wrap those of
// package apitypes.

const (
	// changeTimeout limits a change of the record.
	changeTimeout = 5 * time.Second
	// cancelWait is how long Cancel waits for the link.
	cancelWait = 8 * time.Second
)

var errNoMigration = apitypes.NotFound("this cluster has no migration")

func refused(format string, args ...any) error {
	return apitypes.Refused(format, args...)
}

// atOldBroker classifies an error of reading the old broker. It is no failure of this cluster, so a
// client must not take it for one and try the next broker.
func atOldBroker(err error) error {
	if err == nil || errors.Is(err, apitypes.ErrInvalid) || errors.Is(err, apitypes.ErrRefused) {
		return err
	}
	return apitypes.Invalid("%w", err)
}

// Look reports what a migration would do. It changes nothing.
func (m *Service) Look(ctx context.Context, user string, source apitypes.MigrationSource) (report apitypes.MigrationReport, err error) {
	if n := source.QuietMillis; n != 0 && (n < minQuietMillis || n > maxQuietMillis) {
		return report, apitypes.Invalid("quiet_ms must be from %d to %d", minQuietMillis, maxQuietMillis)
	}
	s, err := m.newSession(m.attemptOf(user), source)
	if err != nil {
		return report, err
	}
	defer s.old.Close()
	report, err = look(ctx, s)
	return report, atOldBroker(err)
}

// current returns the latest committed record, or nil.
func (m *Service) current(ctx context.Context) (*record, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := m.config.CatchUp(ctx); err != nil {
		return nil, fmt.Errorf("the topology has no leader that a majority follows: %w", err)
	}
	return readRecord(m.config.Links.Metadata), nil
}

// Start starts a migration. If one from the same old broker exists, Start only renews its credentials.
// A migration that is done gives way to a new one.
func (m *Service) Start(ctx context.Context, user string, source apitypes.MigrationSource) error {
	before, err := m.current(ctx)
	switch {
	case err != nil:
		return err
	case before != nil && before.Step != apitypes.StepDone:
		return m.renew(ctx, user, before, source)
	}
	report, err := m.Look(ctx, user, source)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(report.Findings, func(f apitypes.Finding) bool { return f.Level == apitypes.FindingBlocker }); i >= 0 {
		f := report.Findings[i]
		if len(f.Objects) > 0 {
			f.Text = fmt.Sprintf("%s: %q.", strings.TrimSuffix(f.Text, "."), f.Objects)
		}
		return refused("%s %s", f.Text, f.Advice)
	}
	r := &record{Source: source, OldBroker: report.OldBroker, Vhosts: report.Vhosts, Started: time.Now().UTC()}
	r.advanceTo(position{Step: apitypes.StepMake})
	r.Source.Definitions, r.Source.Queues = nil, nil
	if err := checkSize(r); err != nil {
		return err
	}
	var ops []byte
	if before != nil {
		ops = topology.AppendSwapMigration(ops, before.fence, before.stored.Value, "", "")
	}
	fence := migrationstate.Fence(strings.ToLower(rand.Text()[:12]))
	ops = topology.AppendSwapMigration(ops, fence, "", encode(r), user)
	if len(source.Definitions)+len(source.Queues) > 0 {
		supplied := apitypes.MigrationSource{Definitions: source.Definitions, Queues: source.Queues}
		ops = appendValues(ops, fence, notePieces(suppliedNote, encode(supplied)))
	}
	limited, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := commit(limited, m.config.Links.Metadata, ops); err != nil {
		return err
	}
	if now := readRecord(m.config.Links.Metadata); now == nil || (now.fence != fence && !isSameBroker(now.Source, source)) {
		return refused("another request has changed the migration at the same time")
	}
	return nil
}

func checkSize(r *record) error {
	if len(encode(r.Source))+len(encode(r.Vhosts))+len(encode(r.OldBroker)) > maxSourceBytes {
		return apitypes.Invalid("the URIs, the vhosts and the ordered queues must fit into %d KiB", maxSourceBytes>>10)
	}
	return nil
}

// isSameBroker reports whether two sources have an address in common.
func isSameBroker(a, b apitypes.MigrationSource) bool {
	known := addressesOf(a)
	return slices.ContainsFunc(addressesOf(b), func(address string) bool { return slices.Contains(known, address) })
}

func addressesOf(source apitypes.MigrationSource) (addresses []string) {
	for _, uri := range source.URIs {
		if remote, err := pumps.ParseRemote(uri); err == nil {
			host, port, _ := remote.Address()
			addresses = append(addresses, strings.ToLower(host)+" "+port)
		}
	}
	if len(source.URIs) == 0 {
		for _, api := range oldbroker.SplitAPIs(source.API) {
			_, rest, _ := strings.Cut(api, "://")
			addresses = append(addresses, strings.TrimRight(rest[strings.LastIndex(rest, "@")+1:], "/"))
		}
	}
	return addresses
}

// renew replaces the addresses and the credentials of the old broker, after it has tried them.
func (m *Service) renew(ctx context.Context, user string, r *record, source apitypes.MigrationSource) error {
	switch {
	case r.Step == apitypes.StepCancel:
		return refused("the last migration is still being cancelled: try again in a moment")
	case !isSameBroker(r.Source, source):
		return refused("this cluster already migrates from %s: finish or cancel that migration first", cmp.Or(r.OldBroker.URI, r.OldBroker.API))
	}
	uris, api := source.URIs, cmp.Or(source.API, r.Source.API)
	differs := func(r *record) bool { return !slices.Equal(r.Source.URIs, uris) || r.Source.API != api }
	if differs(r) {
		r.Source.URIs, r.Source.API = uris, api
		if err := cmp.Or(checkSize(r), m.tryCredentials(ctx, user, r)); err != nil {
			return atOldBroker(err)
		}
	}
	return m.change(ctx, user, r, func(r *record) error {
		if differs(r) && r.Step != apitypes.StepDone {
			r.Source.URIs, r.Source.API, r.Renewals = uris, api, r.Renewals+1
		}
		return nil
	})
}

func (m *Service) tryCredentials(ctx context.Context, user string, r *record) error {
	s, err := m.sessionOf(m.attemptOf(user), r)
	if err != nil {
		return err
	}
	defer s.old.Close()
	if _, err := s.old.Identify(ctx); err != nil || !r.bridgesMessages() || len(r.Vhosts) == 0 || r.isLockingOut() {
		return err
	}
	end, err := s.dialOld(ctx, r.Vhosts[0])
	if err == nil {
		end.Close()
	}
	return err
}

func (m *Service) change(ctx context.Context, user string, r *record, change func(*record) error) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	err := changeRecord(ctx, m.config.Links.Metadata, r.fence, user, change)
	if errors.Is(err, errReplaced) {
		return errNoMigration
	}
	return err
}

// Request carries out "drain", "finish", "back" or "forward". With force, a finish ignores the
// clients that have not moved, and the nodes and queues that are down.
func (m *Service) Request(ctx context.Context, user, request string, force bool) error {
	r, err := m.current(ctx)
	if err != nil || r == nil {
		return cmp.Or(err, errNoMigration)
	}
	if request == requestFinish && !force && !r.isEnding() && r.Step != apitypes.StepMake {
		if err := m.checkFinish(ctx, user, r); err != nil {
			return err
		}
	}
	return m.change(ctx, user, r, func(now *record) error {
		if request == requestFinish && now.Back != r.Back {
			return refused("another request has just changed the direction of the migration")
		}
		next, err := now.after(request, force)
		if err != nil {
			return refused("%w", err)
		}
		if next.Step == apitypes.StepFinish && now.Step != next.Step { // A link may be down just now, so always look for links.
			next.Links = now.locksOut()
		}
		now.advanceTo(next)
		return nil
	})
}

// checkFinish refuses a finish that would lock the users out, and then wait for an operator. The last drain
// waits for the messages that remain, and proves the end.
func (m *Service) checkFinish(ctx context.Context, user string, r *record) error {
	s, err := m.sessionOf(m.attemptOf(user), r)
	if err != nil {
		return err
	}
	defer s.old.Close()
	v := &survey{mode: r.mode()}
	if !r.Back && s.old.HasAPI() {
		v.readNodes(ctx, s.old)
		if v.down == "" {
			if err := v.readOld(ctx, s.old); err != nil {
				return refused("the queues of the old broker are unknown: %w", err)
			}
		}
		if v.down != "" {
			return refused("%s. A forced finish leaves those messages behind", v.down)
		}
	}
	v.readClients(ctx, s)
	switch clients := v.clients; {
	case v.err != nil:
		return refused("the clients of %s are unknown: %w", leavingSide(r.Back), v.err)
	case len(clients) > 0 && !r.Back && !slices.ContainsFunc(clients, func(c apitypes.MigrationClient) bool { return c.Address != "" }):
		return refused("%w", errOwnLinks)
	case len(clients) > 0:
		first := clients[0]
		return refused("%s, such as %s (%s): move them first, or force the finish", clientsRemain(len(clients), r.Back), cmp.Or(first.Name, first.User), first.Address)
	case !v.hasClients && !r.DrainRequested && r.bridgesMessages():
		return refused("the clients of %s are unknown: request the drain when they have moved, or force the finish", leavingSide(r.Back))
	case r.Step == apitypes.StepBridge && r.locksOut(): // RabbitMQ lists a new connection only after several seconds.
		return refused("the old broker must stay without clients for %v: wait for the drain, or request it", s.timing.Quiet)
	case r.Links || v.links:
		if err := s.checkHandover(ctx); err != nil {
			return refused("%w", err)
		}
	}
	return nil
}

// Cancel stops the migration, and leaves all messages where they are. It reports whether the migration
// is gone. If not, the link is still undoing the lock-out, or removing the helper objects.
func (m *Service) Cancel(ctx context.Context, user string) (gone bool, err error) {
	r, err := m.current(ctx)
	if err != nil || r == nil {
		return false, cmp.Or(err, errNoMigration)
	}
	isDone, isRepeated := false, r.Step == apitypes.StepCancel
	err = m.change(ctx, user, r, func(r *record) error {
		if isDone = r.Step == apitypes.StepDone; !isDone {
			r.advanceTo(position{Step: apitypes.StepCancel, Back: r.Back, Forced: isRepeated})
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, cancelWait)
	defer cancel()
	if isDone {
		return true, forget(ctx, m.config.Links.Metadata, r.fence)
	}
	isGone := func(s *topology.State) bool { return s.Migration().Fence() != r.fence }
	return m.config.Copier.Metadata.Await(ctx, isGone) == nil, nil
}
